/** The search indexes of Redis 8 arrive by import and by REPLICAOF. The source is a mock that sends what Redis 8 sends. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { SHARD_PORTS } from '../shards/support.ts';
import { isSettled } from '../support/cluster-process.ts';
import { freePorts } from '../support/machine-process.ts';
import {
  AREA_SHAPE,
  BIKE_KEY,
  BIKES,
  bytes,
  KIND_TAG,
  moduleId,
  moduleParts,
  plainIndex,
  rdbFile,
  searchData,
} from '../support/redis-modules.ts';
import { kvorum } from '../support/run-tool.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { commands, mockSource } from './mock-source.ts';
import { ask, askAll, type At, follow, infoOf, owned } from './replication-support.ts';
import { expectLogErrors } from '../support/log-errors.ts';

expectLogErrors(/GEOSHAPE is not supported/);

const root = mkdtempSync(join(tmpdir(), 'kvorum-indexes-'));
after(() => rmSync(root, { recursive: true, force: true }));

const DICTIONARY = bytes(
  [247],
  moduleId('scdtype00', 1),
  [2, 2],
  moduleParts([1, 'words', 1, 'zero', { double: 1 }]),
  [0],
);
const SNAPSHOT = rdbFile(15, searchData(27, BIKES, plainIndex('areas', AREA_SHAPE)), BIKE_KEY, DICTIONARY);
const FOUND = [1, 'bike:1'];

function search(server: At, index: string, query: string): Promise<unknown> {
  return ask(server, 'FT.SEARCH', index, query, 'NOCONTENT');
}

async function indexesOf(server: At): Promise<string[]> {
  return ((await ask(server, 'FT._LIST')) as string[]).toSorted();
}

for (const [shape, flags] of [
  ['one node', []],
  ['two shards', ['--shards', '2', '--request-timeout', '30000']],
] as const) {
  test(`REPLICAOF copies the indexes of the snapshot and of the stream, and keeps its own, on ${shape}`, async (t) => {
    const node = await owned(t, startKvorum({ flags, port: await freePorts(2) }));
    if (flags.length > 0) await until('the shards are ready', () => isSettled({ port: node.port }, 2));
    const source = await mockSource(t, SNAPSHOT);
    await ask(node, 'FT.CREATE', 'before', 'SCHEMA', 'kind', 'TAG');
    await ask(node, 'FT.ALIASADD', 'earlier', 'before');
    await ask(node, 'FT.CREATE', 'bikes', 'SCHEMA', 'other', 'TAG');
    // One shard may serve the new copy a moment before the other learns that it is complete.
    const untilServed = async (): Promise<void> => {
      for (const port of flags.length === 0 ? [node.port] : [0, 1].map((i) => node.port + SHARD_PORTS + i))
        await until('the copy is served', async () => typeof (await ask({ port }, 'DBSIZE')) === 'number');
    };
    await follow(node, source);
    await untilServed();
    assert.deepEqual(await indexesOf(node), ['before', 'bikes']);
    assert.deepEqual(await search(node, 'earlier', '@kind:{road}'), FOUND);
    assert.deepEqual(await search(node, 'cycles', 'quick @kind:{road}'), FOUND);
    await until('INFO reports the index that was refused', async () =>
      /"areas".*GEOSHAPE/.test((await infoOf(node))['last_index_error'] ?? ''),
    );
    assert.equal(await ask(node, 'FT.CREATE', 'areas', 'SCHEMA', 'kind', 'TAG'), 'OK');
    assert.match(String(await ask(node, 'FT.DROPINDEX', 'areas', 'DD')), /^READONLY/);

    source.send(
      commands(
        '_FT._CREATEIFNX prices PREFIX 1 TEMPORARY TEMPORARY 60 SKIPINITIALSCAN SCHEMA price NUMERIC',
        '_FT._ALTERIFNX prices SKIPINITIALSCAN SCHEMA ADD name TEXT',
        '_FT._ALIASADDIFNX costs prices',
        '_FT.SYNUPDATE prices g big large',
        '_FT.DICTADD words one',
        'HSET TEMPORARY:1 price 5 name big',
        ['_FT._RESTOREIFNX', 'SCHEMA', 27, moduleParts(plainIndex('moved', KIND_TAG))],
        // Redis 7.0 accepts an id below a deleted one, so a follower must too.
        'XADD s 1-1 f v',
        'XDEL s 1-1',
        'XSETID s 1-0',
        'MULTI',
        '_FT._DROPINDEXIFX bikes _FORCEKEEPDOCS',
        'SET done 1',
        'EXEC',
      ),
    );
    await until('the stream is applied', async () => (await ask(node, 'GET', 'done')) === '1');
    assert.deepEqual(await indexesOf(node), ['areas', 'before', 'moved', 'prices']);
    assert.deepEqual(await search(node, 'costs', 'large @price:[5 5]'), [1, 'TEMPORARY:1']);
    assert.deepEqual(await search(node, 'moved', '@kind:{road}'), FOUND);
    assert.deepEqual(await ask(node, 'FT.DICTDUMP', 'words'), ['one', 'zero']);

    source.disconnect();
    await until('a new copy is loaded', async () => (await ask(node, 'EXISTS', 'done', 'bike:1')) === 1);
    await untilServed();
    assert.deepEqual(await search(node, 'areas', '@kind:{road}'), FOUND);
    assert.deepEqual(await search(node, 'cycles', 'quick'), FOUND);
    // Connections take turns among the shards, so the one after this reaches a shard that does not follow.
    await until('the follower is found', async () => (await infoOf(node))['master_link_status'] === 'up');
    assert.deepEqual(
      await askAll(node, [
        ['REPLICAOF', 'NO', 'ONE'],
        ['SET', 'own', 1],
      ]),
      ['OK', 'OK'],
    );
  });
}

test('a source without PSYNC is asked for its indexes, and a comparison finds a missing one', async (t) => {
  const [source, node] = await Promise.all([owned(t, startKvorum()), owned(t, startKvorum())]);
  const schema =
    'about TEXT WEIGHT 2 NOSTEM kind AS k TAG SEPARATOR ; SORTABLE v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC IP';
  const lines = [
    `FT.CREATE bikes PREFIX 1 bike: LANGUAGE german NOFREQS STOPWORDS 1 red SCHEMA ${schema}`,
    'FT.CREATE gone SCHEMA a TAG',
    'FT.ALIASADD cycles bikes',
    'FT.SYNUPDATE bikes speed fast quick',
  ];
  await askAll(
    source,
    lines.map((line) => line.split(' ')),
  );
  const compared = await kvorum('compare', `127.0.0.1:${source.port}`, `127.0.0.1:${node.port}`);
  assert.equal(compared.code, 1);
  assert.match(compared.stdout, /the index "bikes" is missing in the target/);
  await follow(node, source);
  const described = async (server: At): Promise<unknown> => [
    ((await ask(server, 'FT.INFO', 'cycles')) as unknown[]).slice(0, 8),
    await ask(server, 'FT.SYNDUMP', 'bikes'),
  ];
  assert.deepEqual(await described(node), await described(source));
  await ask(source, 'FT.DROPINDEX', 'gone');
  await until('the dropped index is gone', async () => (await indexesOf(node)).length === 1);
});

test('an import creates the indexes of an RDB file, and lists the one that it cannot create', async (t) => {
  const [file, directory] = [join(root, 'dump.rdb'), join(root, 'imported')];
  writeFileSync(file, SNAPSHOT);
  for (const where of [['--dry-run'], ['--dir', directory]]) {
    const { code, stdout } = await kvorum('import', file, ...where);
    assert.equal(code, 1);
    assert.match(stdout, /the index "areas" .*GEOSHAPE.*\n1 search indexes/s);
  }
  const node = await owned(t, startKvorum({ directory }));
  assert.deepEqual(await search(node, 'cycles', 'quick @kind:{road}'), FOUND);
  assert.deepEqual(await ask(node, 'FT.DICTDUMP', 'words'), ['zero']);
  const again = await kvorum('import', file, '--to', `127.0.0.1:${node.port}`);
  assert.match(again.stdout, /the index "bikes" was refused: Index already exists; see --replace/);
});

test('an import into a server applies the index commands of an append-only file', async (t) => {
  const file = join(root, 'appendonly.aof');
  const later = commands('_FT._ALTERIFNX bikes SCHEMA ADD price NUMERIC', 'HSET bike:1 price 5');
  writeFileSync(file, bytes(rdbFile(15, searchData(27, BIKES), BIKE_KEY), later));
  const node = await owned(t, startKvorum());
  await ask(node, 'FT.CREATE', 'bikes', 'SCHEMA', 'other', 'TAG');
  const { code, stdout } = await kvorum('import', file, '--to', `127.0.0.1:${node.port}`, '--replace');
  assert.equal(code, 0, stdout);
  assert.deepEqual(await search(node, 'cycles', 'quick @price:[5 5]'), FOUND);
});
