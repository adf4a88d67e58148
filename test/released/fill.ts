/** Lets a release write one of everything that it can store. A release with a new format needs an entry in `ADDITIONS`. */

import assert from 'node:assert/strict';
import { times } from '../bench/patterns/pattern.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { until } from '../support/until.ts';
import { ITEMS, readContents, WIDE_TIMESTAMP } from './contents.ts';
import { releasesFrom } from './release.ts';

/** A string is split at its spaces. */
type Command = string | readonly Word[];

/** In the year 2096. */
const FAR_MS = 4_000_000_000_000;

/** The first releases give a replica one second for a write, however large it is and however busy the machine. */
const ELEMENTS_AT_ONCE = 100;

function* collections(size: number): Generator<Command> {
  for (let from = 0; from < size; from += ELEMENTS_AT_ONCE) {
    const many = (words: (i: number) => string): string =>
      times(Math.min(ELEMENTS_AT_ONCE, size - from), (i) => words(from + i)).join(' ');
    yield `HSET hash:${size} ${many((i) => `f${i} v${i}`)}`;
    yield `RPUSH list:${size} ${many((i) => `e${i}`)}`;
    yield `SADD set:${size} ${many((i) => `m${i}`)}`;
    yield `SADD ints:${size} ${many((i) => String(i * 7))}`;
    yield `ZADD zset:${size} ${many((i) => `${i / 3} m${i}`)}`;
  }
  yield* times(size, (i) => `XADD stream:${size} ${i + 1}-1 n ${i} text t${i}`);
  yield `XGROUP CREATE stream:${size} workers 0`;
  yield `XREADGROUP GROUP workers ann COUNT 2 STREAMS stream:${size} >`;
  yield `XACK stream:${size} workers 1-1`;
}

function* basicTypes(isCluster: boolean): Generator<Command> {
  yield* ['SET string:short hello', 'SET counter 41', 'INCR counter', 'SETBIT bits 100 1', 'SET gone 1', 'DEL gone'];
  yield ['SET', 'string:empty', ''];
  yield ['SET', 'string:binary', Buffer.from(times(256, (i) => i))];
  yield `SET string:long ${'x'.repeat(70_000)} PXAT ${FAR_MS}`;
  yield `SET string:2MB ${'ab'.repeat(2 ** 20)}`;
  yield ['SET', Buffer.from('kéy with späce\r\n', 'latin1'), 'v'];
  yield ['PFADD', 'hll', ...times(300, (i) => `e${i}`)];
  yield* collections(3);
  yield* collections(3_000);
  yield 'ZADD zset:inf -inf low +inf high 1e-9 tiny';
  yield* [`HPEXPIREAT hash:3 ${FAR_MS} FIELDS 1 f1`, `PEXPIREAT list:3 ${FAR_MS}`];
  yield 'GEOADD geo 13.361389 38.115556 Palermo 15.087269 37.502669 Catania';
  yield ['FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('twice', function(k, a) return a[1] * 2 end)"];
  yield 'ACL SETUSER reader on >secret ~string:* +@read';
  yield* ['SELECT 5', ['SET', 'in five', 'yes'], 'SELECT 0'];
  if (!isCluster) return;
  yield* ['KV.POLICY SET sib: conflict siblings', 'KV.POLICY SET fast: level one', 'SET sib:a one', 'SET fast:a two'];
}

function* piecesAndDocuments(isCluster: boolean): Generator<Command> {
  yield* ['SETBIT pieces:sparse 40000000 1', 'SETBIT pieces:sparse 9 1'];
  yield* times(300, (i) => ['APPEND', 'pieces:log', `line ${i} of the log\n`]);
  yield (
    'FT.CREATE people ON JSON PREFIX 1 person: SCHEMA $.city AS city TAG $.age AS age NUMERIC SORTABLE ' +
    '$.about AS about TEXT $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2'
  );
  for (let age = 0; age < 60; age++) {
    const about = age % 7 === 0 ? 'running quickly' : 'walks slowly';
    const person = { city: `c${age % 5}`, age, about, v: [age, 1], more: { list: [1.5, null, true] } };
    yield ['JSON.SET', `person:${age}`, '$', JSON.stringify(person)];
  }
  yield `JSON.SET json:large $ ${JSON.stringify({ rows: times(5_000, (i) => ({ i })) })}`;
  if (!isCluster) return;
  yield* ['KV.POLICY SET linked: conflict crdt', 'INCRBY linked:count 5', 'SADD linked:set a b c', 'SREM linked:set b'];
  yield `HSET linked:hash ${times(200, (i) => `f${i} ${i}`).join(' ')}`;
}

/** There is enough data for blob files and index segments. */
function* moduleTypesAndPrefixes(): Generator<Command> {
  yield* times(600, (i) => ['SET', `blob:${i}`, `value ${i} `.repeat(1_000)]);
  yield* ['KV.POLICY SET order: ORDERED', 'KV.POLICY SET fed: CHANGES'];
  yield ['BF.MADD', 'bloom', ...ITEMS];
  yield ['CF.INSERT', 'cuckoo', 'ITEMS', ...ITEMS.slice(0, 100)];
  yield* ['CMS.INITBYDIM counts 500 4', ['CMS.INCRBY', 'counts', ...ITEMS.flatMap((item, i) => [item, i + 1])]];
  yield* ['TOPK.RESERVE top 3 500 4 0.9', 'TOPK.INCRBY top a 30 b 20 c 10'];
  yield* ['TDIGEST.CREATE digest', ['TDIGEST.ADD', 'digest', ...ITEMS.keys()]];
  yield* ['TS.CREATE series LABELS room hall', 'TS.CREATE series:sums'];
  yield 'TS.CREATERULE series series:sums AGGREGATION sum 100000';
  yield `TS.MADD ${times(3_000, (i) => `series ${1_000 * (i + 1)} ${i / 4}`).join(' ')}`;
  yield ['ARSET', 'array', 100, ...ITEMS];
  for (let i = 0; i < 50; i++)
    yield* [`VADD vectors VALUES 2 ${i} 7 v${i} NOQUANT`, `SET order:${100 + i} ${i}`, `SET fed:${i} ${i}`];
  yield 'FT.CREATE notes PREFIX 1 note: SCHEMA text TEXT n NUMERIC SORTABLE';
  for (let i = 0; i < 1_500; i++)
    yield ['HSET', `note:${i}`, 'n', i, 'text', times(60, (j) => `w${(i * 7 + j * j) % 9_000}`).join(' ')];
  yield* ['SET dropped:1 1', 'KV.DELPREFIX START dropped:'];
}

/** What each release can store that the one before it cannot. */
const ADDITIONS: Readonly<Record<string, (isCluster: boolean) => Iterable<Command>>> = {
  '967697f': basicTypes,
  '9acbb08': piecesAndDocuments,
  '53a3ffc2': moduleTypesAndPrefixes,
  c29f7863: () => [`TS.ADD series:nanoseconds ${WIDE_TIMESTAMP} 1`],
};

/**
 * The first releases answer UNCERTAIN if a busy machine stalls a replica. The command is then repeated, and may take effect twice
 * or be refused as a duplicate. Neither matters, because the expected contents are read afterwards.
 */
async function write(client: RawClient, command: Command): Promise<void> {
  const words = typeof command === 'string' ? command.split(' ') : command;
  let attempts = 0;
  await until(`the release has run ${String(words[0])}`, async () => {
    const [reply] = await client.pipeline([words]);
    attempts++;
    if (!(reply instanceof RespError)) return true;
    if (reply.message.startsWith('UNCERTAIN')) return false;
    assert.ok(attempts > 1 && /exists|equal or smaller/.test(reply.message), `${String(words[0])}: ${reply.message}`);
    return true;
  });
}

/** Fills the empty server of this release at `port`, and returns its contents as the release itself reads them. */
export async function fill(release: string, port: number, isCluster: boolean): Promise<string[]> {
  const client = await RawClient.connect({ port });
  try {
    for (const [first, commandsFor] of Object.entries(ADDITIONS)) {
      if (!releasesFrom(first).includes(release)) continue;
      for (const command of commandsFor(isCluster)) await write(client, command);
    }
    await until('the prefix is deleted', async () => (await client.call('EXISTS', 'dropped:1')) === 0);
  } finally {
    await client.close();
  }
  const contents = await readContents(port, isCluster);
  assert.ok(
    contents.includes(JSON.stringify([0, 'string:short', 'string', -1, '"hello"'])),
    'the contents list the keys',
  );
  return contents;
}
