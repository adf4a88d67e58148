/** Filters, sketches and series arrive by REPLICAOF. A mock replays the snapshot and the commands of another node. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { startNodes } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { RespError } from '../support/resp-decoder.ts';
import { succeeds } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';
import { commands, mockSource } from './mock-source.ts';
import { askAll, type At, follow, owned } from './replication-support.ts';

const IN_SNAPSHOT = [
  'TS.CREATE heat LABELS room a',
  'TS.CREATE heat:sum LABELS room a',
  'TS.CREATERULE heat heat:sum AGGREGATION sum 10',
  'TS.MADD heat 1 5 heat 12 7',
  'BF.ADD bloom a',
  'CF.ADD cuckoo a',
  'CMS.INITBYDIM counts 100 3',
  'TOPK.RESERVE top 2',
  'TDIGEST.CREATE digest',
];
const IN_STREAM = [
  'TS.ADD heat 13 1',
  'TS.INCRBY heat 2 TIMESTAMP 25',
  'TS.ADD cold 1 1 LABELS room a',
  'TS.MADD heat 31 1 cold 2 2',
  'TS.DEL cold 1 1',
  'BF.MADD bloom b c',
  'CF.DEL cuckoo a',
  'CMS.INCRBY counts a 4',
  'TOPK.ADD top a a b',
  'TDIGEST.ADD digest 1 2 3',
];
const QUERIES = [
  'TS.MRANGE - + FILTER room=a',
  'BF.MEXISTS bloom a b d',
  'CF.INFO cuckoo',
  'CMS.QUERY counts a',
  'TOPK.LIST top WITHCOUNT',
  'TDIGEST.MAX digest',
];

async function repliesTo(server: At, lines: readonly string[]): Promise<unknown> {
  const replies = await askAll(
    server,
    lines.map((line) => line.split(' ')),
  );
  assert.deepEqual(
    replies.filter((reply) => reply instanceof RespError),
    [],
  );
  return replies;
}

for (const nodes of [1, 3]) {
  void test(
    `REPLICAOF copies and follows each type, on ${nodes === 1 ? 'one node' : 'three nodes'}`,
    long(nodes === 1),
    async (t) => {
      const original = await owned(t, startKvorum());
      const cluster = await startNodes({ nodes, flags: ['--request-timeout', '20000'] });
      t.after(() => cluster.stop());
      const file = join(original.directory, 'snapshot.rdb');
      await repliesTo(original, IN_SNAPSHOT);
      await succeeds('export', file, '--server', original.address);
      const source = await mockSource(t, readFileSync(file));
      await follow(cluster.node(0), source);
      source.send(commands('SELECT 0', ...IN_STREAM));
      await repliesTo(original, IN_STREAM);
      const expected = await repliesTo(original, QUERIES);
      await eventually(async () => assert.deepEqual(await repliesTo(cluster.node(nodes - 1), QUERIES), expected));
    },
  );
}
