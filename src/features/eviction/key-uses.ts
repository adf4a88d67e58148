/**
 * When each key was last used, and how often it is used. Redis keeps both with the key. Here that would turn every read
 * into a disk write, so they are kept in a set-associative table of fixed size, under a 32-bit hash of the key.
 *
 * A full bucket drops the entry that eviction values least. A key without an entry, as after a restart, counts as last
 * used when it was last written, with the frequency of a new key. So the table needs room only for the keys that are
 * worth keeping.
 *
 * The frequency is Redis's logarithmic counter: from 0 to 255, it rises more slowly the higher it is, and falls while
 * the key is idle.
 */

import type { Bytes } from '../../util/bytes.ts';
import { hashKey } from '../../engine/table/bloom-filter.ts';
import type { Random } from '../../env/env.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';

/** The entries of a bucket. Their hashes and times fill one cache line. */
const WAYS = 8;
const ENTRY_BYTES = 9;

/** The unit of stored times. They have 32 bits, so an idle time wraps around after 497 days. */
const TIME_UNIT_MS = 10;

/** The counter of a new key, as in Redis. It keeps the key from being evicted before it can be used again. */
const NEW_COUNTER = 5;
const MAX_COUNTER = 255;

export interface LfuSettings {
  /** Whether the policy evicts by frequency. Otherwise the table keeps the most recently used keys. */
  readonly isLfu: boolean;
  /** `lfu-log-factor`. */
  readonly logFactor: number;
  /** `lfu-decay-time`. */
  readonly decayMinutes: number;
}

/** Returns the hash of the key bytes[start, end) in a physical database. It is never 0, which marks a free entry. */
export function hashOfKey(database: number, bytes: Bytes, start: number, end: number): number {
  return (hashKey(bytes, start, end) + Math.imul(database, 0x9e3779b1)) | 0 || 1;
}

/** Like `hashOfKey`, for the head key head[start, end). */
export function hashOfHead(head: Bytes, start: number, end: number): number {
  const database = head[start + 2] as number;
  if (head.indexOf(0, start + 3) === end - 1) return hashOfKey(database, head, start + 3, end - 1);
  const key = keyOfHead(head.subarray(start, end));
  return hashOfKey(database, key, 0, key.length);
}

/** All times are in milliseconds on the monotonic clock. Requires: `nowMs` is not before the key's last use. */
export class KeyUses {
  settings: LfuSettings;
  readonly bytes: number;
  private readonly random: Pick<Random, 'next'>;
  private readonly buckets: number;
  /** For each entry, its hash and then the time of its last use. */
  private readonly words: Int32Array;
  private readonly counters: Uint8Array;

  constructor(bytes: number, settings: LfuSettings, random: Pick<Random, 'next'>) {
    this.settings = settings;
    this.bytes = bytes;
    this.random = random;
    this.buckets = Math.floor(bytes / (WAYS * ENTRY_BYTES));
    this.words = new Int32Array(this.buckets * WAYS * 2);
    this.counters = new Uint8Array(this.buckets * WAYS);
  }

  use(hash: number, nowMs: number): void {
    let entry = this.find(hash);
    let counter = NEW_COUNTER;
    if (entry < 0) entry = this.leastValued(hash, nowMs);
    else if (this.settings.isLfu) counter = this.raised(this.counterAt(entry, nowMs));
    this.words[2 * entry] = hash;
    this.words[2 * entry + 1] = Math.floor(nowMs / TIME_UNIT_MS);
    this.counters[entry] = counter;
  }

  /** Called when a key is created or deleted, since a new key does not inherit the uses of an earlier one. */
  forget(hash: number): void {
    const entry = this.find(hash);
    if (entry >= 0) this.words[2 * entry] = 0;
  }

  /** Returns the time since the key was used. `writtenAgoMs` is the time since it was written. */
  idleMs(hash: number, writtenAgoMs: number, nowMs: number): number {
    const entry = this.find(hash);
    return entry < 0 ? writtenAgoMs : Math.min(writtenAgoMs, this.idleMsAt(entry, nowMs));
  }

  isUsedSince(hash: number, sinceMs: number, nowMs: number): boolean {
    return this.idleMs(hash, Infinity, nowMs) + TIME_UNIT_MS <= nowMs - sinceMs;
  }

  /** Returns the key's counter. The arguments are those of `idleMs`. */
  frequency(hash: number, writtenAgoMs: number, nowMs: number): number {
    const entry = this.find(hash);
    return entry < 0 ? this.decayed(NEW_COUNTER, Math.max(0, writtenAgoMs)) : this.counterAt(entry, nowMs);
  }

  private firstOf(hash: number): number {
    return ((hash >>> 1) % this.buckets) * WAYS;
  }

  /** Returns the index of the entry with this hash, or -1. */
  private find(hash: number): number {
    const first = this.firstOf(hash);
    for (let entry = first; entry < first + WAYS; entry++) if (this.words[2 * entry] === hash) return entry;
    return -1;
  }

  /** Returns a free entry of the hash's bucket, or else the one to drop. */
  private leastValued(hash: number, nowMs: number): number {
    const first = this.firstOf(hash);
    let chosen = first;
    let highest = -Infinity;
    for (let entry = first; entry < first + WAYS; entry++) {
      if (this.words[2 * entry] === 0) return entry;
      const idleMs = this.idleMsAt(entry, nowMs);
      const rank = this.settings.isLfu ? lfuRank(this.counterAt(entry, nowMs), idleMs) : idleMs;
      if (rank <= highest) continue;
      highest = rank;
      chosen = entry;
    }
    return chosen;
  }

  private idleMsAt(entry: number, nowMs: number): number {
    return ((Math.floor(nowMs / TIME_UNIT_MS) - (this.words[2 * entry + 1] as number)) >>> 0) * TIME_UNIT_MS;
  }

  private counterAt(entry: number, nowMs: number): number {
    return this.decayed(this.counters[entry] as number, this.idleMsAt(entry, nowMs), nowMs);
  }

  /** As in Redis, whole minutes of the clock count, so the counter of a key that is still in use falls too. */
  private decayed(counter: number, idleMs: number, nowMs = idleMs): number {
    const { decayMinutes } = this.settings;
    if (decayMinutes === 0) return counter;
    const minutes = Math.floor(nowMs / 60_000) - Math.floor((nowMs - idleMs) / 60_000);
    return Math.max(0, counter - Math.floor(minutes / decayMinutes));
  }

  private raised(counter: number): number {
    const odds = Math.max(0, counter - NEW_COUNTER) * this.settings.logFactor + 1;
    return counter < MAX_COUNTER && this.random.next() * odds < 1 ? counter + 1 : counter;
  }
}

/** Orders keys for LFU, the first to evict highest: by their counter, and those with equal counters by idle time. */
export function lfuRank(counter: number, idleMs: number): number {
  return (MAX_COUNTER - counter) * 2 ** 40 + idleMs;
}
