/**
 * The terms record of a key lists the entries that the key has in one index. A write compares the old record with the
 * new one to find the entries that it must delete and add, so it never needs the key's old value.
 *
 * ```
 * header (../record-header.ts)
 * each term, ascending:  term (index-keys.ts) | u8 length of the payload | payload
 * ```
 *
 * The payload is the value of the term's entry:
 *
 * ```
 * word, stem   varint occurrences | varint length of the document's text; empty if the score depends on more than that
 * vector       the attribute's vectors, as little-endian floats. They are in the entry only, not in the record
 * otherwise    empty
 * ```
 */

import { type Bytes, compareRanges, copyInto, Viewer, writeLatin1 } from '../../../util/bytes.ts';
import { readU16 } from '../../../util/big-endian.ts';
import type { Batch } from '../../../engine/store.ts';
import { writeVarint } from '../../../engine/varint.ts';
import { type ByteText, compareText } from '../../../util/byte-text.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { type Document, IndexingFailure } from '../../query/document.ts';
import { termsOf } from '../../query/document-terms.ts';
import type { Term } from '../../query/term.ts';
import { lengthOf } from '../../query/words.ts';
import {
  DUE,
  dueValue,
  EVERY_DOCUMENT,
  maxTermLength,
  TERM_AT,
  termEnd,
  timeOfDueValue,
  valueOfTerm,
  writeEntryPrefix,
  writeTerm,
} from '../index-keys.ts';
import type { Read } from '../document-job.ts';
import { budget } from '../../../util/budget.ts';
import { ALWAYS_DUE_MS, HEADER_BYTES, termCountOf, termsKind, writeHeader } from '../record-header.ts';

/** Two varints, and the byte that holds their length. */
const MAX_PAYLOAD_BYTES = 17;

/** What an entry takes in a batch besides its key and its term's value. */
const ENTRY_OVERHEAD_BYTES = 32;

/**
 * A document whose entries would take more than this gets none, so that its batch stays small. It is due from the start
 * instead, which makes every search read it.
 */
const MAX_ENTRIES_BYTES = 4 << 20;

/** The work to sort one entry and to store it. */
const ENTRY_WORK = 1_500;

const SCRATCH_BYTES = 16 * 1024;

const NO_TERMS: Term[] = [];

/** Records are built here unless they are large. */
const scratch = new Uint8Array(SCRATCH_BYTES);
const viewer = new Viewer();

function roomFor(bytes: number): Uint8Array {
  return bytes <= scratch.length ? scratch : new Uint8Array(bytes);
}

/** The room for the header, and for the terms under EVERY_DOCUMENT and DUE. */
const FIXED_BYTES = HEADER_BYTES + 32;

/**
 * Returns the record of a key, or undefined if it needs none. It is valid until the next call. `dueMs` is the row's first
 * deadline, or 0.
 */
export function encodeTerms(definition: IndexDefinition, key: ByteText, read: Read, dueMs: number): Bytes | undefined {
  if (read === undefined && dueMs === 0) return undefined;
  const document = read instanceof IndexingFailure ? undefined : read;
  let terms = document === undefined ? NO_TERMS : termsOf(definition, document);
  let room = FIXED_BYTES;
  for (const { value } of terms) room += maxTermLength(value) + MAX_PAYLOAD_BYTES;
  const isTooLarge = room + terms.length * (key.length + ENTRY_OVERHEAD_BYTES) > MAX_ENTRIES_BYTES;
  if (isTooLarge) terms = NO_TERMS;
  budget.spend(terms.length * ENTRY_WORK);
  const bytes = roomFor(isTooLarge ? FIXED_BYTES : room);
  const length = document === undefined ? 0 : lengthOf(definition, document);
  const kind = document !== undefined ? termsKind.DOCUMENT : read === undefined ? termsKind.OTHER : termsKind.FAILURE;
  writeHeader(bytes, kind, terms.length, length);
  let at = HEADER_BYTES;
  if (document !== undefined) {
    const isUsual =
      Number.isSafeInteger(length) && document.score === definition.score && document.language === definition.language;
    for (const { attribute, value, occurrences } of ascending(terms)) {
      const lengthAt = writeTerm(bytes, at, attribute, value);
      at = lengthAt + 1;
      if (occurrences !== undefined && isUsual) at = writeVarint(bytes, writeVarint(bytes, at, occurrences), length);
      bytes[lengthAt] = at - lengthAt - 1;
    }
    at = writeBareTerm(bytes, at, EVERY_DOCUMENT, '');
  }
  return viewer.view(bytes, 0, writeDue(bytes, at, isTooLarge ? ALWAYS_DUE_MS : dueMs));
}

/** Returns the record of the same document with another deadline, like `encodeTerms`. */
export function withDeadline(record: Bytes, dueMs: number): Bytes | undefined {
  if (termCountOf(record) === 0 && isAlwaysDue(record)) return record;
  if (record[0] === termsKind.OTHER && dueMs === 0) return undefined;
  const end = dueAt(record);
  const bytes = roomFor(end + FIXED_BYTES);
  return bytes.subarray(0, writeDue(bytes, copyInto(bytes, 0, record, 0, end), dueMs));
}

function isAlwaysDue(record: Bytes): boolean {
  const at = dueAt(record);
  return at < record.length && valueOfTerm(record, at, termEnd(record, at)) === dueValue(ALWAYS_DUE_MS);
}

/** Where the term under DUE begins, or else the end of the record. */
function dueAt(record: Bytes): number {
  let at = HEADER_BYTES;
  while (at < record.length && readU16(record, at) !== DUE) at = payloadEnd(record, termEnd(record, at));
  return at;
}

function writeDue(bytes: Uint8Array, at: number, dueMs: number): number {
  return dueMs === 0 ? at : writeBareTerm(bytes, at, DUE, dueValue(dueMs));
}

function writeBareTerm(bytes: Uint8Array, at: number, attribute: number, value: ByteText): number {
  const end = writeTerm(bytes, at, attribute, value);
  bytes[end] = 0;
  return end + 1;
}

function payloadEnd(record: Bytes, lengthAt: number): number {
  return lengthAt + 1 + (record[lengthAt] as number);
}

function compareTerms(a: Term, b: Term): number {
  return a.attribute - b.attribute || compareText(a.value, b.value);
}

/** With one value for each attribute the terms ascend already, and checking that is cheaper than a sort. */
function ascending(terms: Term[]): readonly Term[] {
  for (let i = 1; i < terms.length; i++) {
    if (compareTerms(terms[i - 1] as Term, terms[i] as Term) > 0) return terms.toSorted(compareTerms);
  }
  return terms;
}

/** The index whose entries change. */
export interface EntryOwner {
  readonly number: number;
  noteSeveralValues(attribute: number): void;
  noteDue(dueMs: number): void;
}

export interface TermsChange {
  readonly key: ByteText;
  readonly before: Bytes | undefined;
  readonly after: Bytes | undefined;
  /** The document of `after`. It is absent if only the deadline has changed. */
  readonly document: Document | undefined;
}

const NO_RECORD = new Uint8Array(HEADER_BYTES);

/** Adds the deletions and puts that turn the entries of one record into those of another. */
export function putEntryChanges(batch: Batch, index: EntryOwner, change: TermsChange): void {
  const { key, before = NO_RECORD, after = NO_RECORD, document } = change;
  let old = HEADER_BYTES;
  let at = HEADER_BYTES;
  let lastAttribute = -1;
  while (old < before.length || at < after.length) {
    const oldEnd = termEnd(before, old);
    const end = termEnd(after, at);
    const order =
      at >= after.length ? -1 : old >= before.length ? 1 : compareRanges(before, old, oldEnd, after, at, end);
    if (order < 0) {
      const offset = batch.reserveDelete(TERM_AT + oldEnd - old + key.length);
      writeEntryKey(batch.bytes, offset, index.number, before, old, oldEnd, key);
      old = payloadEnd(before, oldEnd);
      continue;
    }
    const next = payloadEnd(after, end);
    const attribute = readU16(after, at);
    if (attribute === lastAttribute) index.noteSeveralValues(attribute);
    lastAttribute = attribute;
    if (attribute === DUE) index.noteDue(timeOfDueValue(valueOfTerm(after, at, end)));
    if (order === 0) old = payloadEnd(before, oldEnd);
    const vectors = attribute < EVERY_DOCUMENT ? vectorPayload(document, attribute) : undefined;
    if (vectors !== undefined || order > 0 || compareRanges(before, oldEnd, old, after, end, next) !== 0) {
      const offset = batch.reservePut(TERM_AT + end - at + key.length, vectors?.length ?? next - end - 1);
      const valueAt = writeEntryKey(batch.bytes, offset, index.number, after, at, end, key);
      if (vectors === undefined) copyInto(batch.bytes, valueAt, after, end + 1, next);
      else batch.bytes.set(vectors, valueAt);
    }
    at = next;
  }
}

function writeEntryKey(
  target: Uint8Array,
  at: number,
  number: number,
  record: Bytes,
  start: number,
  end: number,
  key: ByteText,
): number {
  return writeLatin1(target, copyInto(target, writeEntryPrefix(target, at, number), record, start, end), key);
}

function vectorPayload(document: Document | undefined, attribute: number): Uint8Array | undefined {
  const value = document?.values[attribute];
  if (value?.type !== 'VECTOR') return undefined;
  const parts = value.vectors.map(
    ({ buffer, byteOffset, byteLength }) => new Uint8Array(buffer, byteOffset, byteLength),
  );
  return parts.length === 1 ? parts[0] : Buffer.concat(parts);
}
