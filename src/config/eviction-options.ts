/** Cache use: a part of the option table (`option-table.ts`). All names but the first and the last are Redis's. */

import { choice, integer, memory, type Option, yesNo } from './option.ts';

const POLICIES = [
  'volatile-lru',
  'volatile-lfu',
  'volatile-random',
  'volatile-ttl',
  'allkeys-lru',
  'allkeys-lfu',
  'allkeys-random',
  'noeviction',
] as const;

const INT_MAX = 2 ** 31 - 1;
const MIB = 1024 * 1024;

/** Earlier releases ignored these directives, so they must not begin to delete data until the operator asks for it. */
function needsEviction<T>(option: Option<T>): Option<T> {
  const instead =
    'data lives on disk, and keys stay until they expire or are deleted; set "eviction yes" to make maxmemory bound ' +
    'the stored data';
  return { ...option, instead, initialHolds: true, effectiveWith: 'eviction' };
}

export const evictionOptions = {
  eviction: yesNo({ initial: false, summary: 'make maxmemory bound the stored data, as maxmemory-policy says' }),
  maxmemory: needsEviction(
    memory({ initial: 0, summary: 'with eviction yes: bytes of keys and values that this node stores; 0: no limit' }),
  ),
  'maxmemory-policy': needsEviction(
    choice({
      initial: 'noeviction',
      choices: POLICIES,
      newer: ['allkeys-lrm', 'volatile-lrm'],
      summary: 'with eviction yes: which keys are deleted at maxmemory; noeviction: none, and writes get OOM',
    }),
  ),
  'maxmemory-samples': needsEviction(
    integer({ initial: 5, min: 1, max: INT_MAX, summary: 'keys that are examined for each evicted one, at most 64' }),
  ),
  'lfu-log-factor': needsEviction(
    integer({ initial: 10, min: 0, max: INT_MAX, summary: "the higher it is, the slower a key's LFU counter rises" }),
  ),
  'lfu-decay-time': needsEviction(
    integer({ initial: 1, min: 0, max: INT_MAX, summary: 'idle minutes that lower an LFU counter by one; 0: never' }),
  ),
  'eviction-table-size': memory({
    initial: 16 * MIB,
    min: 64 * 1024,
    max: 8192 * MIB,
    change: 'start',
    summary: 'with eviction yes: memory for the recency and frequency of keys, 9 bytes for each',
  }),
} as const;

export const evictionOptionNames = Object.keys(evictionOptions) as readonly (keyof typeof evictionOptions)[];

/** How far below `maxmemory` a node begins to evict: a hundredth, but at most 16 MiB. */
export function evictionHeadroomBytes(maxmemory: number): number {
  return Math.min(Math.ceil(maxmemory / 100), 16 * 2 ** 20);
}
