/**
 * Deadlines of hash fields. They are stored as separate elements, so a field without a deadline costs no extra byte or
 * lookup.
 *
 * ```
 * tag      key of the element                value
 * ELEMENT  the field's key                   the field's value
 * DEADLINE the field's key                   u64 BE: its deadline, in ms since 1970
 * DUE      u64 BE deadline | the field's key    (empty)
 * meta     u64 BE: no later than the earliest deadline; empty: no field has one
 * ```
 *
 * Invariants: DEADLINE and DUE elements come in pairs, and each pair belongs to an existing field. `meta` is set if
 * there is any pair. A hash with `meta` has an entry at that time in the index of deadline-index.ts.
 *
 * Readers never see a field that is past its deadline. It is still counted until the sweeper, or the next write to the
 * hash, removes it.
 */

import { type Elements, ELEMENT } from '../cells/elements.ts';
import { EMPTY } from '../../util/bytes.ts';
import { readStamp, writeStamp } from './row-key.ts';

export const DEADLINE = 0x20;
export const DUE = 0x21;

const STAMP_BYTES = 8;

/**
 * Finding the earliest deadline scans all staged changes. Beyond this many, `meta` is left too early for the sweeper to
 * correct, so that a command on many fields does not take quadratic time.
 */
const MAX_TIDIED_CHANGES = 64;

/** Returns a time no later than the earliest deadline of any field, or 0 if no field has one. */
export function earliestDeadline(meta: Uint8Array): number {
  return meta.length < STAMP_BYTES ? 0 : readStamp(meta, 0);
}

/** Returns the deadline of a field, or 0 if it has none. Throws `Miss`. */
export function fieldDeadline(elements: Elements, key: Uint8Array): number {
  const value = elements.get(DEADLINE, key);
  return value === undefined ? 0 : readStamp(value, 0);
}

/** Sets the deadline of an existing field; 0 removes it. Returns true if the field had one before. Throws `Miss`. */
export function setFieldDeadline(elements: Elements, key: Uint8Array, deadlineMs: number): boolean {
  const { meta } = elements;
  const old = meta.length === 0 ? 0 : fieldDeadline(elements, key);
  if (old === deadlineMs) return old !== 0;
  if (old !== 0) elements.drop(DUE, dueKey(old, key));
  if (deadlineMs === 0) elements.drop(DEADLINE, key);
  else {
    const value = stampBytes(deadlineMs);
    if (old === 0) elements.add(DEADLINE, key, value);
    else elements.replace(DEADLINE, key, value);
    elements.add(DUE, dueKey(deadlineMs, key), EMPTY);
  }
  const earliest = earliestDeadline(meta);
  if (deadlineMs !== 0 && (earliest === 0 || deadlineMs < earliest)) elements.meta = stampBytes(deadlineMs);
  else if (old === earliest && elements.staged.length <= MAX_TIDIED_CHANGES) tidyDeadlines(elements);
  return old !== 0;
}

/** Removes up to `most` fields past their deadline, the earliest first; returns their keys. Throws `Miss`. */
export function removeDueFields(elements: Elements, nowMs: number, most: number): Uint8Array[] {
  const due: Uint8Array[] = [];
  elements.each(DUE, { upper: stampBytes(nowMs + 1) }, (key) => due.push(key.slice()) < most);
  for (const key of due) {
    const field = key.subarray(STAMP_BYTES);
    elements.drop(DUE, key);
    elements.drop(DEADLINE, field);
    elements.drop(ELEMENT, field);
  }
  if (due.length > 0) tidyDeadlines(elements);
  return due.map((key) => key.subarray(STAMP_BYTES));
}

/** Sets meta to the earliest deadline. Throws `Miss`. */
export function tidyDeadlines(elements: Elements): void {
  let earliest = EMPTY;
  elements.each(DUE, {}, (key) => {
    earliest = key.slice(0, STAMP_BYTES);
    return false;
  });
  elements.meta = earliest;
}

function dueKey(deadlineMs: number, field: Uint8Array): Uint8Array {
  const key = new Uint8Array(STAMP_BYTES + field.length);
  writeStamp(key, 0, deadlineMs);
  key.set(field, STAMP_BYTES);
  return key;
}

function stampBytes(ms: number): Uint8Array {
  const bytes = new Uint8Array(STAMP_BYTES);
  writeStamp(bytes, 0, ms);
  return bytes;
}
