import assert from 'node:assert/strict';
import { test } from 'node:test';
import { METHOD_BUSY, METHOD_FAILED } from '../../src/cluster/bus-method.ts';
import { OWN_CAPABILITIES } from '../../src/schema/capabilities.ts';
import { allSupport, type ClusterView } from '../../src/cluster/cluster-view.ts';
import { RELEASE_PROBE } from '../../src/cluster/release-probe.ts';
import { EMPTY, utf8 } from '../../src/util/bytes.ts';
import { Town, type TownNode, type TownNodeOptions } from './bus-town.ts';

/** Starts node b and connects it to a. `prepare` may register handlers first. */
async function connect(town: Town, a: TownNode, options: TownNodeOptions, prepare?: (b: TownNode) => void) {
  const b = await town.start('b', options);
  prepare?.(b);
  town.introduce(a, b);
  await town.pass(3_000);
  return b;
}

function namesAt(node: TownNode, peer: string): string[] | undefined {
  const capabilities = node.bus.capabilitiesOf(peer);
  return capabilities && [...capabilities];
}

void test('the announced set is known as soon as the peer is healthy, without a probe', async () => {
  const town = new Town(1);
  const a = await town.start('a');
  const seen: unknown[] = [];
  a.bus.onHealth((peer) => seen.push(namesAt(a, peer)));
  const b = await connect(town, a, { capabilities: ['leases', 'of-a-later-release'] }, ({ bus }) =>
    bus.onRequest(RELEASE_PROBE, () => seen.push('probed')),
  );
  assert.deepEqual(seen, [['leases', 'of-a-later-release']]);
  assert.deepEqual(b.bus.capabilitiesOf('a'), OWN_CAPABILITIES);
});

void test('a set ends with its process, and the two releases that announce nothing are told apart', async () => {
  const town = new Town(2);
  const a = await town.start('a');
  let b = await connect(town, a, {});
  assert.deepEqual(a.bus.capabilitiesOf('b'), OWN_CAPABILITIES);

  await b.bus.close();
  await town.pass(100);
  assert.equal(namesAt(a, 'b'), undefined);

  let probes = 0;
  b = await connect(town, a, { capabilities: [] }, ({ bus }) =>
    bus.onRequest(RELEASE_PROBE, (_arrival, answer) => {
      probes++;
      answer(EMPTY);
    }),
  );
  assert.deepEqual(namesAt(a, 'b'), ['fast-path', 'leases'], 'f7e18b6');
  assert.equal(probes, 1);

  await b.bus.close();
  await connect(town, a, { capabilities: [] });
  assert.deepEqual(namesAt(a, 'b'), [], '967697f');
});

void test('a probe that proves nothing is repeated', async () => {
  const town = new Town(3);
  const a = await town.start('a');
  const meanwhile: unknown[] = [];
  await connect(town, a, { capabilities: [] }, ({ bus }) =>
    bus.onRequest(RELEASE_PROBE, (_arrival, answer) => {
      meanwhile.push(namesAt(a, 'b'));
      if (meanwhile.length === 1) answer(EMPTY, METHOD_BUSY);
      else if (meanwhile.length === 2) answer(utf8('this node belongs to another cluster'), METHOD_FAILED);
      else answer(EMPTY);
    }),
  );
  assert.deepEqual(meanwhile, [undefined, undefined, undefined]);
  assert.deepEqual(namesAt(a, 'b'), ['fast-path', 'leases']);
});

void test('allSupport is false if any member lacks the capability or is unreachable', () => {
  const viewWith = (lacking: number, unreachable: number) =>
    ({
      topology: { members: [{ id: 1 }, { id: 2 }, { id: 3 }] },
      supports: (id: number) => id !== lacking,
      isHealthy: (id: number) => id !== unreachable,
    }) as unknown as ClusterView;
  assert.equal(allSupport(viewWith(0, 0), 'leases'), true);
  assert.equal(allSupport(viewWith(3, 0), 'leases'), false);
  assert.equal(allSupport(viewWith(0, 3), 'leases'), false);
  assert.equal(allSupport(viewWith(3, 3), 'leases', [1, 2]), true);
  assert.equal(allSupport({ ...viewWith(0, 0), topology: undefined }, 'leases'), false, 'before it has joined');
});
