import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OK } from '../../../src/commands/reply.ts';
import { modifiedOf } from '../../../src/keyspace/state/given-rows.ts';
import { slotOfRow, type RowName } from '../../../src/keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../../src/keyspace/versions/version.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';

const ROUND_TRIP_MS = 1;
const LONG_MS = 10 * 60_000;

void test('a ballot that was promised long ago saves a round trip, and the row’s age is that of its last change', async () => {
  const cluster = new FakeCluster({ nodes: 3, replicas: 3 });
  await cluster.run(1, 'SET', 'key', '0');
  const [row] = [...cluster.node(1).replica.rows.keys()] as [RowName];
  const coordinator = cluster.node(1).forwarder.coordinatorOf(slotOfRow(row));
  const { replica } = cluster.node(coordinator);
  const modified = (): Version => modifiedOf(replica.held(row).value);
  await cluster.loop.advance(LONG_MS);
  const startUs = cluster.loop.nowUs;
  assert.equal(await cluster.run(coordinator, 'SET', 'key', '1'), OK);
  assert.equal((cluster.loop.nowUs - startUs) / 1000, ROUND_TRIP_MS);
  assert.equal(await cluster.run(coordinator, 'OBJECT', 'IDLETIME', 'key'), 0);
  // The next change is later than this one, whatever its ballot.
  const before = modified();
  assert.equal(await cluster.run(coordinator, 'SET', 'key', '2'), OK);
  assert.ok(compareVersions(modified(), before) > 0);
});
