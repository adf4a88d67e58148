/**
 * Encoding of RDB values of every type, by their first byte:
 *
 * ```
 *  0 string   string                                1 list    length, strings
 *  2 set      length, strings                       4 hash    length, field and value strings
 *  5 sorted set   length, then each: string, f64 LE  (3: as text with a length byte, 253 nan, 254 inf, 255 -inf)
 * 11 set      string: intset                       20 set     string: listpack
 * 16 hash     string: listpack (13: ziplist, 9: zipmap)     17 sorted set  string: listpack (12: ziplist)
 * 18 list     length nodes, each: length 1 string, or 2 string: listpack      (14: strings: ziplists; 10: one ziplist)
 * 15, 19, 21, 26, 27 stream     stream.ts
 *  7 value of a module     its name as a length, then parts (foreign.ts); see rejson.ts and vector-set.ts
 *
 * only Redis:
 * 24 hash     i64 LE earliest deadline, length, then each: length deadline - earliest + 1 (0: none), field, value strings
 * 25 hash     i64 LE earliest deadline, string: listpack of field, value and deadline (0: none)
 * 22, 23      as 24 and 25, without the earliest deadline (release candidates of Redis 7.4)
 * 28 array    foreign.ts
 * 29 to 32    hash     hash-templates.ts
 *
 * only Valkey:
 * 22 hash     length, then each: field, value strings, i64 LE deadline (-1: none)
 * ```
 *
 * Written are 0, 1, 2, 4, 5 and 19, which Redis 7.0 reads and converts to its packed encodings itself, and 24 or
 * Valkey's 22 for hashes with field deadlines. JSON documents and vector sets are written as 7, which needs their module.
 */

import { minOf } from '../util/arrays.ts';
import { assert } from '../util/assert.ts';
import { latin1 } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { JsonError } from '../json/value.ts';
import { readIntset, readListpack, readZiplist, readZipmap } from './listpack.ts';
import type { RdbReader } from './reader.ts';
import { COMMON, type Dialect, type Format, hasFieldDeadlines, REDIS_ARRAYS, REDIS_FIELD_DEADLINES } from './format.ts';
import { ARRAY, MODULE, skipForeign } from './foreign.ts';
import { type HashTemplates, isTemplateForm, readTemplateHash } from './hash-templates.ts';
import { readJson, writeJson } from './rejson.ts';
import { formatOfStream, isStreamForm, readStream, type StreamImage, writeStream } from './stream.ts';
import type { RdbWriter } from './writer.ts';
import { isVectorSetAt, readVectorSet, type VectorSetValue, writeVectorSet } from '../commands/vector-sets/rdb-form.ts';

export interface Scored {
  readonly member: Uint8Array;
  readonly score: number;
}

/** A value that this folder only delimits. A family of commands may know its type (commands/family.ts). */
export interface EncodedValue {
  readonly kind: 'encoded';
  /** Names its type in messages. */
  readonly what: string;
  /** Its first byte, and the others. */
  readonly form: number;
  readonly body: Uint8Array;
}

export type RdbValue =
  | { readonly kind: 'string'; readonly value: Uint8Array }
  | { readonly kind: 'list'; readonly values: readonly Uint8Array[] }
  | { readonly kind: 'set'; readonly members: readonly Uint8Array[] }
  /** Fields and values, alternating; `deadlines` in ms since 1970, one for each field, 0: none. */
  | { readonly kind: 'hash'; readonly words: readonly Uint8Array[]; readonly deadlines: readonly number[] }
  | { readonly kind: 'sorted-set'; readonly members: readonly Scored[] }
  | { readonly kind: 'stream'; readonly stream: StreamImage }
  | { readonly kind: 'json'; readonly text: Uint8Array }
  | VectorSetValue
  | EncodedValue
  /** A value that Kvorum cannot hold: `what` names it. */
  | { readonly kind: 'foreign'; readonly what: string };

/** The encodings that can be very long (see the head of this file). */
export const rdbForm = {
  STRING: 0,
  LIST: 1,
  SET: 2,
  SORTED_SET_TEXT: 3,
  HASH: 4,
  SORTED_SET: 5,
  LIST_OF_ZIPLISTS: 14,
  LIST_OF_NODES: 18,
  /** Redis's, and Valkey's. */
  HASH_WITH_DEADLINES: 24,
  HASH_WITH_DEADLINES_OF_VALKEY: 22,
} as const;

const UNUSED_FORM = 8;
const LAST_FORM: Readonly<Record<Dialect, number>> = { redis: 32, valkey: 22 };

const PLAIN_NODE = 1;
const PACKED_NODE = 2;

/** Whether the format can hold the value. A stream fits into any format, with the losses that stream.ts names. */
export function canHold(format: Format, value: RdbValue): boolean {
  if (value.kind === 'foreign') return false;
  return value.kind !== 'hash' || hasFieldDeadlines(format) || !hasDeadlines(value.deadlines);
}

/** The oldest format, from Redis 7.0 on, that holds everything in the value. */
export function formatOfValue(value: RdbValue): Format {
  if (value.kind === 'stream') return formatOfStream(value.stream);
  if (value.kind === 'encoded' && value.form === ARRAY) return REDIS_ARRAYS;
  return canHold(COMMON, value) ? COMMON : REDIS_FIELD_DEADLINES;
}

export function hasDeadlines(deadlines: readonly number[]): boolean {
  return deadlines.some((deadline) => deadline > 0);
}

/** Deadlines of fields are left out if the format cannot hold them. Requires: no foreign value. */
export function writeValue(out: RdbWriter, value: RdbValue, format: Format): void {
  switch (value.kind) {
    case 'string':
      out.u8(0).string(value.value);
      return;
    case 'list':
      writeStrings(out.u8(rdbForm.LIST), value.values);
      return;
    case 'set':
      writeStrings(out.u8(rdbForm.SET), value.members);
      return;
    case 'hash':
      writeHash(out, value, format);
      return;
    case 'sorted-set':
      out.u8(rdbForm.SORTED_SET).length(value.members.length);
      for (const { member, score } of value.members) out.string(member).double(score);
      return;
    case 'stream':
      writeStream(out, value.stream, format);
      return;
    case 'json':
      writeJson(out, value.text);
      return;
    case 'vector-set':
      writeVectorSet(out, value);
      return;
    case 'encoded':
      out.u8(value.form).raw(value.body);
      return;
    case 'foreign':
      assert(false, `${value.what} has no encoding`);
  }
}

function writeStrings(out: RdbWriter, strings: readonly Uint8Array[]): void {
  out.length(strings.length);
  for (const each of strings) out.string(each);
}

/** Writes a hash field by field. `earliestMs` must be at or before every deadline, and 0 if no field has one. */
export class HashWriter {
  private readonly dialect: Dialect | undefined;
  private readonly earliestMs: number;

  constructor(format: Format, earliestMs: number) {
    this.dialect = earliestMs > 0 && hasFieldDeadlines(format) ? format.dialect : undefined;
    this.earliestMs = earliestMs;
  }

  front(out: RdbWriter, count: number): void {
    if (this.dialect === 'redis') out.u8(rdbForm.HASH_WITH_DEADLINES).ms(this.earliestMs);
    else out.u8(this.dialect === 'valkey' ? rdbForm.HASH_WITH_DEADLINES_OF_VALKEY : rdbForm.HASH);
    out.length(count);
  }

  field(out: RdbWriter, name: Uint8Array, value: Uint8Array, deadline: number): void {
    if (this.dialect === 'redis') out.length(deadline === 0 ? 0 : deadline - this.earliestMs + 1);
    out.string(name).string(value);
    if (this.dialect === 'valkey') out.ms(deadline === 0 ? -1 : deadline);
  }
}

function writeHash(out: RdbWriter, { words, deadlines }: Extract<RdbValue, { kind: 'hash' }>, format: Format): void {
  const writer = new HashWriter(
    format,
    hasDeadlines(deadlines) ? minOf(deadlines.filter((deadline) => deadline > 0)) : 0,
  );
  writer.front(out, words.length / 2);
  for (let i = 0; i < words.length; i += 2)
    writer.field(out, words[i] as Uint8Array, words[i + 1] as Uint8Array, deadlines[i / 2] ?? 0);
}

/** Throws `DamagedError`, also for an unknown encoding or an empty collection. */
export function readValue(from: RdbReader, dialect: Dialect): RdbValue {
  const value = readForm(from.u8(), from, dialect);
  if (isEmpty(value)) throw new DamagedError('an empty collection');
  return value;
}

export function isEmpty(value: RdbValue): boolean {
  if (value.kind === 'list') return value.values.length === 0;
  if (value.kind === 'hash') return value.words.length === 0;
  if (value.kind === 'vector-set') return value.elements.length === 0;
  return (value.kind === 'set' || value.kind === 'sorted-set') && value.members.length === 0;
}

/** Throws `DamagedError` unless a value can begin with this byte. */
export function checkForm(form: number, dialect: Dialect): void {
  if (form === UNUSED_FORM || form > LAST_FORM[dialect]) throw new DamagedError(`unknown value type ${form}`);
}

/** Reads a value after its first byte. It may be an empty collection. Throws `DamagedError`. */
export function readForm(form: number, from: RdbReader, dialect: Dialect, templates?: HashTemplates): RdbValue {
  if (form === 0) return { kind: 'string', value: from.string() };
  if (isStreamForm(form)) return { kind: 'stream', stream: readStream(from, form) };
  if (isTemplateForm(form) && dialect === 'redis') return hash(readTemplateHash(form, from, templates));
  switch (form) {
    case MODULE:
      return moduleValue(from, dialect);
    case 1:
      return { kind: 'list', values: strings(from, from.count()) };
    case 10:
      return { kind: 'list', values: readZiplist(from.string()) };
    case 14:
      return { kind: 'list', values: repeat(from.count(), () => readZiplist(from.string())).flat() };
    case 18:
      return { kind: 'list', values: repeat(from.count(), () => listNode(from)).flat() };
    case 2:
      return { kind: 'set', members: strings(from, from.count()) };
    case 11:
      return { kind: 'set', members: readIntset(from.string()) };
    case 20:
      return { kind: 'set', members: readListpack(from.string()) };
    default:
      return readPairs(form, from) ?? readDeadlines(form, from, dialect) ?? foreignValue(form, from, dialect);
  }
}

function moduleValue(from: RdbReader, dialect: Dialect): RdbValue {
  if (isVectorSetAt(from)) return readVectorSet(from);
  try {
    const text = readJson(from);
    return text === undefined ? foreignValue(MODULE, from, dialect) : { kind: 'json', text };
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    return { kind: 'foreign', what: `a JSON document beyond a limit (${error.message})` };
  }
}

function readPairs(form: number, from: RdbReader): RdbValue | undefined {
  switch (form) {
    case 4:
      return hash(strings(from, 2 * from.count()));
    case 9:
      return hash(readZipmap(from.string()));
    case 13:
      return hash(readZiplist(from.string()));
    case 16:
      return hash(readListpack(from.string()));
    case rdbForm.SORTED_SET_TEXT:
    case rdbForm.SORTED_SET:
      return { kind: 'sorted-set', members: repeat(from.count(), () => readScored(from, form)) };
    case 12:
      return sortedSet(readZiplist(from.string()));
    case 17:
      return sortedSet(readListpack(from.string()));
    default:
      return undefined;
  }
}

function readDeadlines(form: number, from: RdbReader, dialect: Dialect): RdbValue | undefined {
  if (dialect === 'valkey') {
    return form === rdbForm.HASH_WITH_DEADLINES_OF_VALKEY ? hashWithDeadlines(from, valkeyField) : undefined;
  }
  if (form === 22) return hashWithDeadlines(from, fieldAfter(1));
  if (form === rdbForm.HASH_WITH_DEADLINES) return hashWithDeadlines(from, fieldAfter(from.ms()));
  if (form === 25) from.ms();
  return form === 23 || form === 25 ? packedHashWithDeadlines(from) : undefined;
}

function foreignValue(form: number, from: RdbReader, dialect: Dialect): RdbValue {
  const start = from.at;
  const what = skipForeign(form, from, dialect);
  if (what === undefined) throw new DamagedError(`unknown value type ${form}`);
  return { kind: 'encoded', what, form, body: from.bytes.subarray(start, from.at) };
}

function repeat<T>(count: number, read: () => T): T[] {
  const items: T[] = [];
  for (let left = count; left > 0; left--) items.push(read());
  return items;
}

function strings(from: RdbReader, count: number): Uint8Array[] {
  return repeat(count, () => from.string());
}

/** Throws `DamagedError`. */
export function listNode(from: RdbReader): Uint8Array[] {
  const container = from.length();
  const bytes = from.string();
  if (container === PLAIN_NODE) return [bytes];
  if (container !== PACKED_NODE) throw new DamagedError('a list node has an unknown encoding');
  // Redis skips a node without elements.
  return readListpack(bytes);
}

function hash(words: readonly Uint8Array[], deadlines: readonly number[] = []): RdbValue {
  if (words.length % 2 !== 0) throw new DamagedError('a hash field has no value');
  return { kind: 'hash', words, deadlines };
}

/** A field with its value, and its deadline; 0: none. */
export type FieldReader = (from: RdbReader) => readonly [field: Uint8Array, value: Uint8Array, deadline: number];

/** Reads fields whose deadlines are given as the distance to `earliestMs` plus 1. */
export function fieldAfter(earliestMs: number): FieldReader {
  return (from) => {
    const distance = from.length();
    return [from.string(), from.string(), distance === 0 ? 0 : earliestMs + distance - 1];
  };
}

export function valkeyField(from: RdbReader): ReturnType<FieldReader> {
  // Without a deadline it is -1, which becomes 0.
  return [from.string(), from.string(), from.ms()];
}

function hashWithDeadlines(from: RdbReader, read: FieldReader): RdbValue {
  const words: Uint8Array[] = [];
  const deadlines: number[] = [];
  for (let left = from.count(); left > 0; left--) {
    const [field, value, deadline] = read(from);
    words.push(field, value);
    deadlines.push(deadline);
  }
  return hash(words, deadlines);
}

function packedHashWithDeadlines(from: RdbReader): RdbValue {
  const items = readListpack(from.string());
  if (items.length % 3 !== 0) throw new DamagedError('a hash field lacks its expiry');
  const deadlines = items.filter((_, i) => i % 3 === 2).map((item) => Number(latin1(item)));
  if (!deadlines.every((deadline) => Number.isSafeInteger(deadline) && deadline >= 0)) {
    throw new DamagedError('an expiry is not a number');
  }
  return hash(
    items.filter((_, i) => i % 3 !== 2),
    deadlines,
  );
}

function sortedSet(items: readonly Uint8Array[]): RdbValue {
  if (items.length % 2 !== 0) throw new DamagedError('a sorted set member has no score');
  const members: Scored[] = [];
  for (let i = 0; i < items.length; i += 2)
    members.push(scored(items[i] as Uint8Array, numberOf(items[i + 1] as Uint8Array)));
  return { kind: 'sorted-set', members };
}

/** A member with its score, as text or as a number. Throws `DamagedError`. */
export function readScored(from: RdbReader, form: number): Scored {
  return scored(from.string(), form === rdbForm.SORTED_SET_TEXT ? textScore(from) : from.double());
}

function scored(member: Uint8Array, score: number): Scored {
  if (Number.isNaN(score)) throw new DamagedError('a score is not a number');
  return { member, score };
}

/** A score as text, including `inf` and `-inf`. */
function numberOf(bytes: Uint8Array): number {
  const text = latin1(bytes);
  if (text === 'inf' || text === '-inf') return text === 'inf' ? Infinity : -Infinity;
  return text === '' ? Number.NaN : Number(text);
}

function textScore(from: RdbReader): number {
  const length = from.u8();
  if (length === 253) return Number.NaN;
  if (length >= 254) return length === 254 ? Infinity : -Infinity;
  return numberOf(from.raw(length));
}
