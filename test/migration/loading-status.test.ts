/** What operators see of a cluster while REPLICAOF loads its first copy. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../support/cluster-process.ts';
import { needs } from '../support/programs.ts';
import { kvorum } from '../support/run-tool.ts';
import { until } from '../support/until.ts';
import { ask, owned, startSource } from './replication-support.ts';

void test('kvorum status shows a loading cluster as a cluster', needs('redis-server'), async (context) => {
  // Without PSYNC the keys are copied in batches, so the copy cannot end once the source stands still.
  const flags = ['--rename-command', 'PSYNC', '', '--rename-command', 'SYNC', ''];
  const source = await owned(context, startSource({ flags }));
  const cluster = await startCluster({ nodes: 2 });
  context.after(() => cluster.destroy());
  await ask(source, 'DEBUG', 'POPULATE', 300_000);
  await ask(cluster.node(0), 'REPLICAOF', '127.0.0.1', source.port);
  for (const node of cluster.nodes) {
    await until('the node refuses clients', async () => String(await ask(node, 'GET', 'a')).startsWith('LOADING'));
    source.signal('SIGSTOP');
    assert.match((await kvorum('status', node.address)).stdout, /^cluster \w+: 2 nodes/);
    assert.match(String(await ask(node, 'CLUSTER', 'COUNTKEYSINSLOT', 1)), /^LOADING/);
  }
});
