import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberId } from '../../src/cluster/member.ts';
import { applyChanges, foundTopology, type Topology } from '../../src/cluster/topology.ts';
import type { ClusterFacade } from '../../src/dispatch/cluster/cluster-facade.ts';
import {
  asksEveryNode,
  coverageOf,
  flushCoverageOf,
  followLayouts,
  movedText,
  noteNodesAsked,
} from '../../src/dispatch/cluster/shard.ts';
import type { Client } from '../../src/dispatch/client.ts';

function entryOf(number: number) {
  const identity = number.toString(16).padStart(40, '0');
  return { identity, host: `10.0.0.${number}`, port: 6379, busPort: 16379, weight: 1, rack: '', dataCentre: '' };
}

/** A topology in which slots below 100 have the first replicas, and the others the second. */
function topologyOf(low: readonly MemberId[], high: readonly MemberId[]): Topology {
  let topology = foundTopology('0'.repeat(32), entryOf(1), 3);
  for (const i of [2, 3]) topology = applyChanges(topology, [{ kind: 'add-member', member: entryOf(i) }]);
  const replicas = [low, high].map((current) => ({ current, incoming: [] }));
  const slots = topology.slots.map((_, slot) => ({ replicas: replicas[slot < 100 ? 0 : 1]!, since: 1 }));
  return { ...topology, slots };
}

/** What shard.ts sees of node 1. */
class Node {
  nowMs = 0;
  topology: Topology;
  readonly lost = new Set<MemberId>();
  readonly facade: ClusterFacade;
  private readonly listeners: ((topology: Topology) => void)[] = [];

  constructor(topology: Topology) {
    this.topology = topology;
    const present = (): Topology => this.topology;
    this.facade = {
      self: 1,
      isShared: true,
      get topology() {
        return present();
      },
      nowMs: () => this.nowMs,
      isShown: (id: MemberId) => !this.lost.has(id),
      isHealthy: (id: MemberId) => !this.lost.has(id),
      portFor: () => 11379,
      onTopology: (listener: (topology: Topology) => void) => this.listeners.push(listener),
    } as unknown as ClusterFacade;
    followLayouts(this.facade);
    this.become(topology);
  }

  become(topology: Topology): void {
    this.topology = topology;
    for (const listener of this.listeners) listener(topology);
  }

  /** Whether node 1 covers slots 0 and 100 for this client: when it counts, and when it flushes. */
  covers(client: Client): readonly (boolean | undefined)[] {
    const [counts, flushes] = [coverageOf(client, this.facade), flushCoverageOf(client, this.facade)];
    return [counts?.(0), counts?.(100), flushes?.(0), flushes?.(100)];
  }
}

function clientAt(isShard: boolean): Client {
  const cluster = { toolUntil: 0, infoAt: 0 };
  return {
    connection: { portKind: { isShard, isTls: false } },
    cluster,
    commandsRun: 1,
    libraryName: '',
  } as unknown as Client;
}

void test('a node speaks for the slots whose master it is, and for all at its client port', () => {
  const node = new Node(topologyOf([1, 2, 3], [2, 1, 3]));
  assert.deepEqual(node.covers(clientAt(true)), [true, false, true, false]);
  assert.deepEqual(node.covers(clientAt(false)), [undefined, undefined, undefined, undefined]);
  // It stands in for a node that is lost.
  node.lost.add(2);
  assert.deepEqual(node.covers(clientAt(true)), [true, true, true, true]);
});

void test('a flush reaches slots that have got another master a moment ago', () => {
  const node = new Node(topologyOf([1, 2, 3], [2, 1, 3]));
  node.nowMs = 50_000;
  node.become(topologyOf([3, 1, 2], [2, 1, 3]));
  assert.deepEqual(node.covers(clientAt(true)), [false, false, true, false]);
  node.nowMs += 10_001;
  assert.deepEqual(node.covers(clientAt(true)), [false, false, false, false]);
});

void test('MOVED, once the slot has had its master for a while and while that is in reach', () => {
  const node = new Node(topologyOf([1, 2, 3], [2, 1, 3]));
  const moved = (slot: number): string | undefined => movedText(clientAt(true), slot, node.facade);
  assert.deepEqual([moved(0), moved(100)], [undefined, undefined]);
  node.nowMs = 4_000;
  assert.deepEqual([moved(0), moved(100)], [undefined, 'MOVED 100 10.0.0.2:11379']);
  // One slot that moves does not keep clients of the others here.
  node.become(topologyOf([3, 1, 2], [2, 1, 3]));
  assert.deepEqual([moved(0), moved(100)], [undefined, 'MOVED 100 10.0.0.2:11379']);
  node.nowMs = 8_000;
  assert.equal(moved(0), 'MOVED 0 10.0.0.3:11379');
  node.lost.add(3);
  node.nowMs = 9_000;
  assert.equal(moved(0), undefined);
});

void test('redis-cli --cluster is known by its first two commands', () => {
  const opening = (infoAt: number, nodesAt: number, libraryName = ''): boolean => {
    const client = clientAt(false);
    client.cluster.infoAt = infoAt;
    client.commandsRun = nodesAt;
    client.libraryName = libraryName;
    noteNodesAsked(client);
    client.commandsRun++;
    const asksAll = asksEveryNode(client);
    // Only for the few commands of such a call.
    client.commandsRun += 10;
    assert.equal(asksEveryNode(client), false);
    return asksAll;
  };
  assert.deepEqual([opening(1, 2), opening(2, 3)], [true, true]);
  // Somebody at a prompt, or a library.
  assert.deepEqual(
    [opening(0, 2), opening(3, 4), opening(1, 3), opening(1, 2, 'ioredis')],
    [false, false, false, false],
  );
});
