/** The types of the command families are ordinary keys to the change feed, to backups and to eviction. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { Redis } from 'ioredis-5';
import { withKvorum } from '../../src/client/index.ts';
import { FAMILIES } from '../../src/commands/families.ts';
import { typeName } from '../../src/commands/key-row.ts';
import { long } from '../support/long-tests.ts';
import { succeeds } from '../support/run-tool.ts';
import { scratch } from '../support/scratch.ts';
import { type StartOptions, startKvorum } from '../support/server-process.ts';
import { eventually } from '../support/until.ts';

const CREATIONS = [
  'BF.RESERVE bloom 0.01 9000',
  'CF.RESERVE cuckoo 9000',
  'CMS.INITBYDIM counts 900 3',
  'TOPK.RESERVE top 5 300 3 0.9',
  'TDIGEST.CREATE digest',
];
const WRITES = [
  'BF.ADD bloom #',
  'CF.ADD cuckoo #',
  'CMS.INCRBY counts # 1',
  'TOPK.ADD top #',
  'TDIGEST.ADD digest #',
  'TS.ADD series # #.37',
  'ARSET array # #',
  'VADD vectors VALUES 2 1 # #',
];
const KEYS = WRITES.map((line) => line.split(' ')[1] as string);

async function serve(t: TestContext, options: StartOptions = {}) {
  const server = await startKvorum(options);
  const client = withKvorum(new Redis({ host: '127.0.0.1', port: server.port, retryStrategy: () => null }));
  t.after(async () => {
    client.disconnect();
    await server.stop();
  });
  return { server, client };
}

void test('a key of each type is fed, backed up and evicted', long(), async (t) => {
  const { server, client } = await serve(t);
  const send = (lines: readonly string[], number = 0): Promise<unknown> =>
    Promise.all(
      lines
        .map((line) => line.replaceAll('#', String(number)).split(' '))
        .map(([name = '', ...words]) => client.call(name, words)),
    );
  await send(CREATIONS);
  for (let i = 1; i < 400; i++) await send(WRITES, i);
  await client.call('KV.POLICY', 'SET', '', 'CHANGES');
  const pages = client.kv.changes({ values: true });
  const nextChanges = async (): Promise<unknown> =>
    (await pages.next()).value?.changes.map((change) => ('type' in change ? change.type : change.kind)).sort();
  await nextChanges();
  await send(WRITES, 400);
  assert.deepEqual(
    await nextChanges(),
    FAMILIES.flatMap(({ types }) => types.map(({ type }) => typeName(type))).sort(),
  );

  const [place, directory] = [scratch(), join(scratch(), 'restored')];
  await succeeds('backup', '--server', server.address, place);
  await succeeds('restore', place, '--dir', directory);
  const restored = (await serve(t, { directory })).client;
  for (const key of KEYS) assert.deepEqual(await restored.dumpBuffer(key), await client.dumpBuffer(key), key);
  await eventually(() => restored.call('KV.CHANGES', 'START'));

  await client.config('SET', 'eviction', 'yes', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', '1');
  await eventually(async () => assert.equal(await client.dbsize(), 0));
  assert.deepEqual(
    await nextChanges(),
    KEYS.map(() => 'evicted'),
  );
});
