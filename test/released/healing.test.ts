/** A node that has lost its disk replaces its former self among members of release 0.5. */

import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { call, checkKeys, OK, storedKeys, writeKeys } from '../shards/support.ts';
import { startCluster } from '../support/cluster-process.ts';
import { freePort } from '../support/free-port.ts';
import { needs } from '../support/programs.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { releasedMain } from './release.ts';

const RELEASE = 'c29f7863';
const KEYS = 300;

void test('an empty node takes its own place in a cluster of release 0.5', needs('git history'), async (t) => {
  const main = releasedMain(RELEASE);
  const cluster = await startCluster({ nodes: 3, main });
  t.after(() => cluster.destroy());
  await writeKeys(cluster.node(0).port, KEYS);
  const { port, directory } = cluster.node(2);
  const id = String(await call(port, 'CLUSTER', 'MYID'));
  const metricsPort = await freePort();
  await cluster.node(2).kill();
  for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
  const flags = [...cluster.joining(0), '--metrics-port', String(metricsPort)];
  const node = await cluster.restart(2, { main: KVORUM_MAIN, flags });
  await until('it is ready', async () => (await fetch(`http://127.0.0.1:${metricsPort}/ready`)).ok);
  assert.equal(await storedKeys(node), KEYS);
  await until('the old member is gone', async () => node.output.includes('replaced a dead member'));
  await cluster.settle(3);
  assert.deepEqual(await call(port, 'CLUSTER', 'FORGET', id), OK);

  // Nothing that it has stored keeps it from going back.
  await cluster.restart(2, { main, flags: [] });
  await cluster.settle(3);
  await cluster.node(1).stop();
  await checkKeys(port, KEYS);
});
