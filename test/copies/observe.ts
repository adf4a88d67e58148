/** Reads all that a client can observe of a server. It avoids DUMP, which is one of the things under test. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { itemsOf, pairsOf } from '../../src/client/replies.ts';
import { RespError } from '../support/resp-decoder.ts';
import { until } from '../support/until.ts';
import { DATABASES, SCRIPT } from './samples.ts';
import type { Session } from './session.ts';
import type { Aspect } from './table.ts';

export interface Fact {
  readonly aspect: Aspect;
  readonly question: string;
  readonly answer: unknown;
}

/** In the command, `%` stands for the key. `shape` removes what depends on the node or on the layout in its store. */
type Probe = readonly [aspect: Aspect, command: string, shape?: (reply: unknown) => unknown];

const sorted = (reply: unknown): unknown =>
  itemsOf(reply)
    .map((item) => JSON.stringify(item))
    .sort();
const only = (names: RegExp) => (reply: unknown) => pairsOf(reply).filter(([name]) => names.test(String(name)));
const without = (names: RegExp) => (reply: unknown) => pairsOf(reply).filter(([name]) => !names.test(String(name)));
const others = (...commands: string[]): Probe[] => commands.map((command) => ['otherValues', command]);

const ITEMS = 'a b absent 1 2 8 150 300';

/** By the reply of TYPE. */
const KEY_PROBES: Readonly<Record<string, readonly Probe[]>> = {
  string: [
    ['values', 'GET %'],
    ['siblings', 'KV.GET %', only(/values/)],
  ],
  hash: [
    ['values', 'HGETALL %', (reply) => sorted(pairsOf(reply))],
    ['fieldExpiry', 'HPEXPIRETIME % FIELDS 2 a b'],
  ],
  list: [['values', 'LRANGE % 0 -1']],
  set: [['values', 'SMEMBERS %', sorted]],
  zset: [['values', 'ZRANGE % 0 -1 WITHSCORES']],
  stream: [
    ['values', 'XRANGE % - +'],
    ['groups', 'XINFO STREAM % FULL COUNT 0', without(/^radix|^entries$/)],
  ],
  'ReJSON-RL': [['values', 'JSON.GET %']],
  vectorset: others(
    'VINFO %',
    'VRANGE % - +',
    'VEMB % a RAW',
    'VSIM % VALUES 3 3 1 2 WITHSCORES WITHATTRIBS COUNT 100 TRUTH',
  ),
  'MBbloom--': others('BF.INFO %', `BF.MEXISTS % ${ITEMS}`, 'BF.DEBUG %'),
  MBbloomCF: others('CF.INFO %', `CF.MEXISTS % ${ITEMS}`, 'CF.COUNT % a'),
  'CMSk-TYPE': others('CMS.INFO %', `CMS.QUERY % ${ITEMS}`),
  'TopK-TYPE': others('TOPK.INFO %', 'TOPK.LIST % WITHCOUNT', `TOPK.COUNT % ${ITEMS}`),
  'TDIS-TYPE': [
    ['otherValues', 'TDIGEST.INFO %', only(/Compression|Capacity|Observations/)],
    ['otherValues', 'TDIGEST.QUANTILE % 0 0.1 0.5 0.99 1'],
  ],
  'TSDB-TYPE': [
    ['otherValues', 'TS.RANGE % - +'],
    ['otherValues', 'TS.INFO %', without(/rules|sourceKey|memoryUsage|chunkCount/)],
    ['rules', 'TS.INFO %', only(/rules|sourceKey/)],
    ['rules', 'TS.GET % LATEST'],
  ],
  array: others('ARSCAN % 0 9000000000', 'ARNEXT %', 'ARLEN %', 'ARCOUNT %'),
};

const definition = only(/^index_|attributes|stopwords|num_docs|failures/);

const SERVER_PROBES: readonly Probe[] = [
  ['indexes', 'FT._LIST', sorted],
  ['indexes', 'FT.INFO bikes', definition],
  ['indexes', 'FT.INFO documents', definition],
  ['indexes', 'FT.SYNDUMP bikes', (reply) => sorted(pairsOf(reply))],
  ...['quick', '@kind:{Road}', 'ismissing(@kind)', '@price>6', '*'].map((query): Probe => [
    'indexes',
    `FT.SEARCH cycles ${query} NOCONTENT SORTBY price DIALECT 2`,
  ]),
  ['indexes', 'FT.SEARCH bikes *=>[KNN\t1\t@shape\t$v] PARAMS 2 v aaaabbbb NOCONTENT DIALECT 2'],
  ['indexes', 'FT.SEARCH documents @z==1 NOCONTENT DIALECT 2'],
  ['phonetic', 'FT.SEARCH sounds @owner:Jon NOCONTENT'],
  ['skipping', 'FT.SEARCH recent * NOCONTENT SORTBY price'],
  ['skipping', 'FT.SEARCH recent @owner:{Ann} NOCONTENT SORTBY price'],
  ['functions', 'FUNCTION LIST WITHCODE', sorted],
  ['functions', 'FCALL_RO one 0'],
  ['policies', 'KV.POLICY LIST', sorted],
  ['policies', 'KV.RANGE - +'],
  ['users', 'ACL LIST'],
  ['users', 'ACL DRYRUN reader GET cart:1'],
  ['scripts', `SCRIPT EXISTS ${createHash('sha1').update(SCRIPT).digest('hex')}`],
];

async function factOf({ attempt }: Session, [aspect, command, shape]: Probe, database = 0, key = ''): Promise<Fact> {
  const words = command.split(' ').map((word) => (word === '%' ? key : word));
  const reply = await attempt(words);
  const answer = shape === undefined || reply instanceof RespError ? reply : shape(reply);
  return { aspect, question: `${words.join(' ')} in database ${database}`, answer };
}

/** Selects each database of the samples, moved up by `offset`, and yields its keys. */
export async function* allKeys({ run }: Session, offset = 0): AsyncGenerator<{ database: number; key: string }> {
  for (const database of DATABASES) {
    await run(`SELECT ${database + offset}`);
    for (const key of itemsOf(await run('KEYS *'))) yield { database, key: String(key) };
  }
}

export async function observeKeys(session: Session, offset = 0): Promise<Fact[]> {
  const facts: Fact[] = [];
  for await (const { database, key } of allKeys(session, offset)) {
    const type = String(await session.run(['TYPE', key]));
    const probes = KEY_PROBES[type] ?? assert.fail(`the type ${type} has no probes`);
    const expiry: Probe = [probes[0]?.[0] === 'values' ? 'expiry' : 'otherValues', 'PEXPIRETIME %'];
    for (const probe of [...probes, expiry]) facts.push(await factOf(session, probe, database, key));
  }
  for (const database of DATABASES) {
    await session.run(`SELECT ${database + offset}`);
    for (const probe of others('DBSIZE', 'TS.QUERYINDEX kind=heat')) facts.push(await factOf(session, probe, database));
  }
  return facts;
}

export async function observe(session: Session): Promise<Fact[]> {
  for (const name of itemsOf(await session.run('FT._LIST')).map(String)) {
    await until(
      `${name} is built`,
      async () => new Map(pairsOf(await session.run(['FT.INFO', name]))).get('indexing') === 0,
    );
  }
  const facts: Fact[] = [];
  for (const probe of SERVER_PROBES) facts.push(await factOf(session, probe));
  return facts.concat(await observeKeys(session));
}

/** Describes each fact of an aspect that differs, or that only one side has. */
export function differences(aspect: Aspect, original: readonly Fact[], copy: readonly Fact[]): string[] {
  const answers = (facts: readonly Fact[]): Map<string, string> =>
    new Map(
      facts.filter((fact) => fact.aspect === aspect).map(({ question, answer }) => [question, JSON.stringify(answer)]),
    );
  const [ours, theirs] = [answers(original), answers(copy)];
  return [...new Set([...ours.keys(), ...theirs.keys()])].flatMap((question) => {
    const [a = 'nothing', b = 'nothing'] = [ours.get(question), theirs.get(question)];
    if (a === b) return [];
    let at = 0;
    while (a[at] === b[at]) at++;
    const near = (text: string): string => text.slice(Math.max(0, at - 60), at + 100);
    return `${question}: ${near(a)} has become ${near(b)}`;
  });
}
