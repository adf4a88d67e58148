/** Looks up the rows of entries that cannot be trusted, without reading values from blob files. */

import type { Records } from '../rows/reading.ts';
import type { FlushMarks } from '../rows/deadline-index.ts';
import { Head, isAbsentType, readHead } from '../rows/head.ts';
import { Miss } from '../rows/miss.ts';
import { databaseOfHead, slotOfHead } from '../rows/row-key.ts';

/** The most lookups in one tick, and so also the most disk reads that one reader has in flight. */
const LOOKUPS_AT_ONCE = 128;

const head = new Head();

/** Returns the head in `value` unless its row is deleted or flushed. It is valid until the next call. */
export function liveHead(marks: FlushMarks, key: Uint8Array, value: Uint8Array): Head | undefined {
  readHead(head, value, 0, value.length);
  if (isAbsentType(head.type)) return undefined;
  return marks.isFlushed(databaseOfHead(key), slotOfHead(key), head.stamp, head.actor) ? undefined : head;
}

/**
 * Looks up some of these head keys, passes each to `found` with its `liveHead`, and removes it from the set. Returns a
 * `Miss` if others need the disk, which reads their blocks in parallel. Throws `EngineError`.
 */
export function lookUpSome(
  records: Records,
  marks: FlushMarks,
  keys: Set<Uint8Array>,
  found: (key: Uint8Array, head: Head | undefined) => void,
): Miss | undefined {
  const misses: Miss[] = [];
  let left = LOOKUPS_AT_ONCE;
  for (const key of keys) {
    if (left-- === 0) break;
    try {
      const value = records.get(key, key.length, true);
      found(key, value && liveHead(marks, key, value));
      keys.delete(key);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      misses.push(thrown);
    }
  }
  if (misses.length === 0) return undefined;
  return new Miss(async () => {
    await Promise.all(misses.map((miss) => miss.load()));
  });
}
