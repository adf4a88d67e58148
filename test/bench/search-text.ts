/** The part `text` of the search benchmark: indexing, text queries and aggregations, beside RediSearch 1.2. */

import { existsSync } from 'node:fs';

import { Prng } from '../sim/prng.ts';
import { startRedis } from '../support/redis-process.ts';
import type { RespValue } from '../support/resp-decoder.ts';
import { type Command, SearchPeer } from './search-peer.ts';
import { fixed } from './statistics.ts';

const MODULE = process.env['REDISEARCH'] ?? '/usr/lib/redis/modules/redisearch.so';

export const REDISEARCH_HELP =
  "RediSearch is the module in $REDISEARCH, or that of Debian's redis-redisearch. It is left out if it is missing.";

export function hasRediSearch(): boolean {
  return existsSync(MODULE);
}

/** It logs its writes, as Kvorum does. Without a timeout its answers are complete, and without threads it needs the least CPU. */
export async function startRediSearch(): Promise<SearchPeer> {
  const flags = [
    '--appendonly',
    'yes',
    '--auto-aof-rewrite-percentage',
    '0',
    '--loadmodule',
    MODULE,
    'TIMEOUT',
    '0',
    'NOGC',
    'SAFEMODE',
  ];
  return await SearchPeer.over([await startRedis({ flags })], false);
}

const SCHEMA = 'SCHEMA title TEXT WEIGHT 2 body TEXT category TAG SORTABLE price NUMERIC SORTABLE';
const VOCABULARY = 50_000;
const CATEGORIES = 100;

/**
 * V8 optimises the code that runs once per query only after thousands of them. These use words that no row searches
 * for.
 */
const WARM_UP_QUERIES = 8_000;

/** Distinct words of two to four syllables. Some have an English ending, so that they have stems. */
function vocabularyOf(random: Prng): string[] {
  const letter = (letters: string): string => letters.charAt(random.below(letters.length));
  const syllable = (): string => letter('bcdfghjklmnprstvwz') + letter('aeiou');
  const words = new Set<string>();
  while (words.size < VOCABULARY) {
    words.add(
      Array.from({ length: 2 + random.below(3) }, syllable).join('') + random.pick(['', '', 'n', 'r', 's', 'ting']),
    );
  }
  return [...words];
}

/** `word` returns the word of a rank. */
function commandsOf(word: (rank: number) => string): Record<string, (i: number) => Command> {
  const search = (query: string, ...options: string[]): Command => ['FT.SEARCH', 'texts', query, ...options];
  const aggregate = (steps: string): Command => ['FT.AGGREGATE', 'texts', '*', ...steps.split(' ')];
  const rare = (i: number): string => word(1_000 + (i % 200));
  const common = (i: number): string => word(27 + (i % 5));
  return {
    'rare word': (i) => search(rare(i)),
    'common word': (i) => search(common(i)),
    'two common words': (i) => search(`${common(i)} ${word(10)}`),
    phrase: (i) => search(`"${common(i)} ${word(10)}"`),
    prefix: (i) => search(`${common(i).slice(0, 3)}*`),
    // No word repeats, because Kvorum caches the terms of a fuzzy one.
    fuzzy: (i) => search(`%${word(1_000 + i)}%`),
    'five words, OR': () => search([0, 1, 2, 3, 4].map(common).join('|')),
    'common word, SORTBY': (i) => search(common(i), 'SORTBY', 'price'),
    'GROUPBY of all': () => aggregate('GROUPBY 1 @category REDUCE COUNT 0 REDUCE AVG 1 @price'),
    'FT.TAGVALS': () => ['FT.TAGVALS', 'texts', 'category'],
  };
}

/** A document has a title of 5 words and a body of about 40, whose frequencies follow Zipf's law. */
export async function text(
  peer: SearchPeer,
  report: (row: string, figure: string) => void,
  documents: number,
): Promise<void> {
  const random = new Prng(1);
  const vocabulary = vocabularyOf(random);
  const word = (rank: number): string => vocabulary[rank] as string;
  const words = (length: number): string =>
    Array.from({ length }, () => word(Math.floor(VOCABULARY ** random.next()))).join(' ');
  await peer.createIndex('texts', peer.isKvorum ? `PREFIX 1 text: ${SCHEMA}` : SCHEMA);
  const us = await peer.cost(documents, (i) => {
    const fields = {
      title: words(5),
      body: words(30 + (i % 21)),
      category: `c${random.below(CATEGORIES)}`,
      price: random.below(10_000),
    };
    const command = peer.isKvorum ? ['HSET', `text:${i}`] : ['FT.ADD', 'texts', `text:${i}`, 1, 'FIELDS'];
    return [...command, ...Object.entries(fields).flat()];
  });
  const laterUs = (await peer.untilSettled()) / documents;
  report(`TEXT, ${documents} documents: indexing, CPU µs per document`, fixed(us + laterUs, 0));
  for (let i = 1; i <= WARM_UP_QUERIES; i++) await peer.call('FT.SEARCH', 'texts', word(VOCABULARY - i));
  for (const [name, commandOf] of Object.entries(commandsOf(word))) {
    const reply = (await peer.call(...commandOf(0))) as readonly RespValue[];
    const results = typeof reply[0] === 'number' ? reply[0] : reply.length;
    if (results === 0) throw new Error(`the query '${name}' has no result`);
    const { cpuMs, p50Ms } = await peer.latency(commandOf);
    report(`TEXT, ${name}: CPU / p50 ms (results)`, `${fixed(cpuMs, 2)} / ${fixed(p50Ms, 2)} (${results})`);
  }
  report('TEXT, memory after the queries, MiB', fixed(peer.residentBytes() / 2 ** 20, 0));
}
