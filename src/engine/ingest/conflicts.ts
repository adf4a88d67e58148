/** Finds the keys of a sorted run for which the store has, or gets, a record of its own, which would hide the run's. */

import { tickEnd } from '../../env/env.ts';
import type { CursorState } from '../cursor/cursor-state.ts';
import { kind, recordAt } from '../log/record.ts';
import type { WriteBatch } from '../log/write-batch.ts';
import type { Version } from '../manifest/version.ts';
import { lookup } from '../store.ts';
import type { SortedRun } from './sorted-run.ts';

const KEYS_PER_TICK = 512;

export class Conflicts {
  /** The indexes of these keys in the run, in the order in which they were found. */
  readonly indexes = new Set<number>();
  readonly #run: SortedRun;

  constructor(run: SortedRun) {
    this.#run = run;
  }

  /** Returns false if the store has so much in the run's range that ingesting it would save nothing. */
  async scan(state: CursorState, version: Version): Promise<boolean> {
    const run = this.#run;
    const { lower, upper } = run.bounds;
    for (const level of version.levels.keys()) {
      for (const { rangeTombstones } of version.overlapping(level, lower, upper)) {
        for (const { start, end } of rangeTombstones.clip(lower, upper).fragments) this.#addRange(start, end);
      }
    }
    const merged = state.merge(lower, upper, false);
    try {
      merged.walk(lower, upper);
      for (let seen = 0, step = merged.step(); step !== lookup.ABSENT; step = merged.step()) {
        if (step === lookup.MISS) {
          await merged.load();
          continue;
        }
        const { keyBytes, keyStart, keyEnd } = merged.current;
        this.#add(keyBytes, keyStart, keyEnd);
        if (++seen % KEYS_PER_TICK !== 0) continue;
        if (seen > run.count) return false;
        await tickEnd(state.timers);
      }
    } finally {
      merged.close();
    }
    this.#addHidden(state);
    return 2 * this.indexes.size <= run.count;
  }

  wrote({ bytes, words, byteLength }: WriteBatch): void {
    for (let at = 0; at < byteLength;) {
      const { kind: recordKind, keyStart, keyEnd, valueEnd, end } = recordAt(words, at);
      if (recordKind !== kind.DELETE_RANGE) this.#add(bytes, keyStart, keyEnd);
      else this.#addRange(bytes.subarray(keyStart, keyEnd), bytes.subarray(keyEnd, valueEnd));
      at = end;
    }
  }

  /** A merge does not show all deletions of a memtable. */
  #addHidden({ memtables, limit }: CursorState): void {
    const run = this.#run;
    const record = { keyBytes: run.bytes, keyStart: 0, keyEnd: 0, sequence: 0 };
    for (const memtable of memtables) {
      for (let index = 0; index < run.count; index++) {
        record.keyStart = run.keyStart(index);
        record.keyEnd = run.valueStart(index);
        if (memtable.hides(record, limit)) this.indexes.add(index);
      }
    }
  }

  #add(key: Uint8Array, start: number, end: number): void {
    const index = this.#run.indexOf(key, start, end);
    if (index >= 0) this.indexes.add(index);
  }

  #addRange(from: Uint8Array, to: Uint8Array): void {
    const end = this.#run.rankOf(to, 0, to.length);
    for (let index = this.#run.rankOf(from, 0, from.length); index < end; index++) this.indexes.add(index);
  }
}
