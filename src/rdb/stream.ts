/**
 * Streams in RDB values. Read in all forms so far; written in the oldest one that holds the stream, from type 19 on, as
 * far as the reader knows it:
 *
 * ```
 * type   since        has in addition
 * 15     Redis 5
 * 19     Redis 7.0    counters
 * 21     Redis 7.2    when a consumer was last active
 * 26     Redis 8.6    what idempotent producers have sent
 * 27     Redis 8.8    pending entries without a consumer (XNACK)
 *
 * length nodes, each:   string: id of the node, 16 bytes | string: listpack
 * length entries | id last | [id first | id greatest deleted | length entries ever added]      from type 19 on
 * length groups, each:  string name | id last delivered | [length entries read, all ones: unknown]      from type 19 on
 *                       length pending, each: 16 bytes id | i64 LE ms delivered | length deliveries
 *                       length consumers, each: string name | i64 LE ms seen | [i64 LE ms active] from type 21 on
 *                                               length pending, each: 16 bytes id
 *                       [length pending without a consumer, each: 16 bytes id]      from type 27 on
 * [length ms | length most | length producers, each: string name | length messages, each: string, id]   from type 26 on
 * [length messages ever added | length duplicates]                                                      from type 26 on
 *
 * listpack of a node    entries | deleted | fields | names of the fields … | 0, then the entries:
 *                       flags (1 deleted, 2 fields as above) | ms and sequence above the node's | [fields, and a name before
 *                       each value] | values … | number of elements of the entry
 * ```
 *
 * An id is written as two 64-bit lengths. Forms before 26 leave the producers out. In forms before 27 a pending entry
 * without a consumer gets the one without a name, as which XPENDING shows it.
 */

import { pushAll } from '../util/arrays.ts';
import { compareBytes, concatBytes, copyOf, EMPTY, equalBytes } from '../util/bytes.ts';
import { readU64, writeU64 } from '../util/big-endian.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { clampToSafe, parseInt64 } from '../util/integer-text.ts';
import { COMMON, type Format, REDIS_IDEMPOTENT, REDIS_NACKED } from './format.ts';
import { readListpack, writeListpack } from './listpack.ts';
import type { RdbReader } from './reader.ts';
import type { RdbWriter } from './writer.ts';

/** 64 bits of ms since 1970, and a sequence of 64 bits, both big-endian. */
export type StreamId = Uint8Array;

const ID_BYTES = 16;
const LEAST_ID: StreamId = new Uint8Array(ID_BYTES);

/** The first byte of a stream. */
const streamForm = { PLAIN: 15, COUNTED: 19, ACTIVE: 21, IDEMPOTENT: 26, RELEASED: 27 } as const;

const STREAM_FORMS: ReadonlySet<number> = new Set(Object.values(streamForm));

export function isStreamForm(form: number): boolean {
  return form >= streamForm.PLAIN && STREAM_FORMS.has(form);
}

export interface PendingImage {
  readonly id: StreamId;
  readonly deliveredMs: number;
  readonly deliveries: number | bigint;
}

export interface ConsumerImage {
  readonly name: Uint8Array;
  readonly seenMs: number;
  /** It is -1 for a consumer that has never had an entry. */
  readonly activeMs: number;
  readonly pending: readonly PendingImage[];
}

export interface GroupImage {
  readonly name: Uint8Array;
  readonly lastId: StreamId;
  readonly entriesRead: number | undefined;
  readonly consumers: readonly ConsumerImage[];
  /** The pending entries that XNACK has released, in that order. */
  readonly nacked: readonly PendingImage[];
}

export interface MessageImage {
  /** The idempotent id. */
  readonly iid: Uint8Array;
  readonly id: StreamId;
}

export interface ProducerImage {
  readonly name: Uint8Array;
  /** The oldest first. */
  readonly messages: readonly MessageImage[];
}

/** The state of XADD IDMP. */
export interface IdempotencyImage {
  readonly durationS: number;
  readonly maxSize: number;
  readonly producers: readonly ProducerImage[];
  readonly added: number;
  readonly duplicates: number;
}

export const MAX_IDMP_DURATION_S = 86_400;
export const MAX_IDMP_SIZE = 10_000;

/** What Redis writes, with its default configuration, for a stream that has never had an idempotent producer. */
const UNUSED: IdempotencyImage = { durationS: 100, maxSize: 100, producers: [], added: 0, duplicates: 0 };

export interface EntryImage {
  readonly id: StreamId;
  /** Fields and values, alternating. */
  readonly words: readonly Uint8Array[];
}

export interface StreamImage {
  /** Ascending. */
  readonly entries: readonly EntryImage[];
  readonly lastId: StreamId;
  readonly maxDeletedId: StreamId;
  readonly added: number;
  readonly groups: readonly GroupImage[];
  /** Written before Redis 7: the entries added and the entries that groups have read were not counted. */
  readonly isUncounted?: true;
  /** Missing if the stream has never used XADD IDMP or XCFGSET. */
  readonly idempotency?: IdempotencyImage | undefined;
}

const DELETED = 1;
const SAME_FIELDS = 2;

/** Entries of a node, and their size, as in Redis. */
const NODE_ENTRIES = 100;
const NODE_BYTES = 4096;

const UNKNOWN = new Uint8Array(8).fill(0xff);

/** The first version whose streams have counters. */
const FIRST_COUNTED = 10;

/** The oldest format that holds everything of the stream. */
export function formatOfStream({ groups, idempotency }: StreamImage): Format {
  if (groups.some(({ nacked }) => nacked.length > 0)) return REDIS_NACKED;
  return idempotency === undefined ? COMMON : REDIS_IDEMPOTENT;
}

/** Returns false if the format has no room for the stream's messages of idempotent producers. */
export function keepsProducers(stream: StreamImage, format: Format): boolean {
  return (stream.idempotency?.producers.length ?? 0) === 0 || formOf(stream, format) >= streamForm.IDEMPOTENT;
}

/** The first byte of a stream in this format. */
export function formOf(stream: StreamImage, { dialect, version }: Format): number {
  const known = dialect === 'redis' ? Math.min(version, formatOfStream(stream).version) : COMMON.version;
  if (known >= REDIS_NACKED.version) return streamForm.RELEASED;
  if (known >= REDIS_IDEMPOTENT.version) return streamForm.IDEMPOTENT;
  return known >= FIRST_COUNTED ? streamForm.COUNTED : streamForm.PLAIN;
}

/** With its first byte. */
export function writeStream(out: RdbWriter, stream: StreamImage, format: Format): void {
  const { entries } = stream;
  const nodes = nodesOf(entries);
  out.u8(formOf(stream, format)).length(nodes.length);
  for (const node of nodes) writeNode(out, node);
  writeStreamEnd(out, stream, format, { length: entries.length, firstId: entries[0]?.id ?? LEAST_ID });
}

/** Requires: it has an entry. */
export function writeNode(out: RdbWriter, node: readonly EntryImage[]): void {
  out.string((node[0] as EntryImage).id).string(packNode(node));
}

/** Writes what follows the nodes. It ignores the entries of `stream`. */
export function writeStreamEnd(
  out: RdbWriter,
  stream: StreamImage,
  format: Format,
  { length, firstId }: { readonly length: number; readonly firstId: StreamId },
): void {
  const form = formOf(stream, format);
  out.length(length);
  writeId(out, stream.lastId);
  if (form !== streamForm.PLAIN) {
    writeId(out, firstId);
    writeId(out, stream.maxDeletedId);
    out.length(stream.added);
  }
  out.length(stream.groups.length);
  for (const group of stream.groups) writeGroup(out, group, form);
  if (form >= streamForm.IDEMPOTENT) writeIdempotency(out, stream.idempotency ?? UNUSED);
}

function writeIdempotency(out: RdbWriter, image: IdempotencyImage): void {
  out.length(image.durationS).length(image.maxSize).length(image.producers.length);
  for (const { name, messages } of image.producers) {
    out.string(name).length(messages.length);
    for (const { iid, id } of messages) writeId(out.string(iid), id);
  }
  out.length(image.added).length(image.duplicates);
}

function writeId(out: RdbWriter, id: StreamId): void {
  out.length64(id.subarray(0, 8)).length64(id.subarray(8));
}

function writeGroup(out: RdbWriter, group: GroupImage, form: number): void {
  const { name, lastId, entriesRead } = group;
  const { consumers, nacked } = form >= streamForm.RELEASED ? group : withNackedAssigned(group);
  out.string(name);
  writeId(out, lastId);
  if (form !== streamForm.PLAIN) {
    if (entriesRead === undefined) out.length64(UNKNOWN);
    else out.length(entriesRead);
  }
  const pending = consumers.flatMap((consumer) => consumer.pending).concat(nacked);
  pending.sort((a, b) => compareBytes(a.id, b.id));
  out.length(pending.length);
  for (const { id, deliveredMs, deliveries } of pending) writeCounter(out.raw(id).ms(deliveredMs), deliveries);
  out.length(consumers.length);
  for (const consumer of consumers) {
    out.string(consumer.name).ms(consumer.seenMs);
    if (form >= streamForm.ACTIVE) out.ms(consumer.activeMs);
    writeIds(out, consumer.pending);
  }
  if (form >= streamForm.RELEASED) writeIds(out, nacked);
}

/** The group for servers without XNACK: the consumer without a name has the released entries. */
function withNackedAssigned(group: GroupImage): GroupImage {
  if (group.nacked.length === 0) return group;
  const nameless = group.consumers.find(({ name }) => name.length === 0);
  const pending = group.nacked.concat(nameless?.pending ?? []);
  const others = group.consumers.filter((consumer) => consumer !== nameless);
  return {
    ...group,
    consumers: [{ name: EMPTY, seenMs: 0, activeMs: 0, ...nameless, pending }, ...others],
    nacked: [],
  };
}

function writeIds(out: RdbWriter, pending: readonly PendingImage[]): void {
  out.length(pending.length);
  for (const { id } of pending) out.raw(id);
}

function writeCounter(out: RdbWriter, value: number | bigint): void {
  if (typeof value === 'number') {
    out.length(value);
    return;
  }
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, value);
  out.length64(bytes);
}

export function nodesOf(entries: readonly EntryImage[]): EntryImage[][] {
  const nodes: EntryImage[][] = [];
  let node: EntryImage[] = [];
  let bytes = 0;
  for (const entry of entries) {
    if (node.length === NODE_ENTRIES || bytes >= NODE_BYTES) node = [];
    if (node.length === 0) {
      nodes.push(node);
      bytes = 0;
    }
    node.push(entry);
    for (const word of entry.words) bytes += word.length;
  }
  return nodes;
}

function fieldsOf({ words }: EntryImage): Uint8Array[] {
  return words.filter((_, i) => i % 2 === 0);
}

function valuesOf({ words }: EntryImage): Uint8Array[] {
  return words.filter((_, i) => i % 2 === 1);
}

function packNode(node: readonly EntryImage[]): Uint8Array {
  const first = node[0] as EntryImage;
  const fields = fieldsOf(first);
  const elements: (Uint8Array | number | bigint)[] = [node.length, 0, fields.length, ...fields, 0];
  for (const entry of node) {
    const own = fieldsOf(entry);
    const isSame = own.length === fields.length && own.every((field, i) => equalBytes(field, fields[i] as Uint8Array));
    const body = isSame ? valuesOf(entry) : [own.length, ...entry.words];
    pushAll(elements, [
      isSame ? SAME_FIELDS : 0,
      distance(entry.id, first.id, 0),
      distance(entry.id, first.id, 8),
      ...body,
      3 + body.length,
    ]);
  }
  return writeListpack(elements);
}

/** Difference between the same half of two ids, as a 64-bit integer. */
function distance(id: StreamId, from: StreamId, at: number): number | bigint {
  const [high, low] = [readU64(id, at), readU64(from, at)];
  if (Number.isSafeInteger(high) && Number.isSafeInteger(low)) return high - low;
  return BigInt.asIntN(64, halfOf(id, at) - halfOf(from, at));
}

/** Writes half of an id, given its difference to that of another id. */
function writeHalf(id: Uint8Array, from: StreamId, at: number, by: number | bigint): void {
  const start = readU64(from, at);
  const sum = typeof by === 'number' && Number.isSafeInteger(start) ? start + by : -1;
  if (sum >= 0 && Number.isSafeInteger(sum)) writeU64(id, at, sum);
  else new DataView(id.buffer).setBigUint64(at, BigInt.asUintN(64, halfOf(from, at) + BigInt(by)));
}

function halfOf(id: StreamId, at: number): bigint {
  return new DataView(id.buffer, id.byteOffset, ID_BYTES).getBigUint64(at);
}

/** Requires: `isStreamForm`. Throws `DamagedError`. */
export function readStream(from: RdbReader, form: number): StreamImage {
  const entries: EntryImage[] = [];
  for (let left = from.count(); left > 0; left--) for (const entry of readNode(from)) entries.push(entry);
  const stream = { entries, ...readStreamEnd(from, form, entries.length) };
  checkOrder(entries, stream.lastId);
  return stream;
}

/** What follows the nodes of a stream with so many entries. Throws `DamagedError`. */
export function readStreamEnd(from: RdbReader, form: number, length: number): Omit<StreamImage, 'entries'> {
  const isCounted = form !== streamForm.PLAIN;
  if (from.length() !== length) throw new DamagedError('a stream has the wrong number of entries');
  const lastId = readId(from);
  if (isCounted) readId(from);
  const maxDeletedId = isCounted ? readId(from) : LEAST_ID;
  const added = Math.min(isCounted ? from.length() : length, Number.MAX_SAFE_INTEGER);
  const groups: GroupImage[] = [];
  for (let left = from.count(); left > 0; left--) groups.push(readGroup(from, form));
  const idempotency = form >= streamForm.IDEMPOTENT ? readIdempotency(from) : undefined;
  return {
    lastId,
    maxDeletedId,
    added,
    groups,
    ...(isCounted ? {} : { isUncounted: true }),
    ...(idempotency === undefined ? {} : { idempotency }),
  };
}

/** Returns undefined for a stream that has never used the feature. */
function readIdempotency(from: RdbReader): IdempotencyImage | undefined {
  const durationS = from.length();
  const maxSize = from.length();
  if (durationS < 1 || durationS > MAX_IDMP_DURATION_S || maxSize < 1 || maxSize > MAX_IDMP_SIZE) {
    throw new DamagedError("a stream's limits for idempotent producers are out of range");
  }
  const producers: ProducerImage[] = [];
  for (let left = from.count(); left > 0; left--) {
    const name = from.string();
    if (name.length === 0) throw new DamagedError('an idempotent producer has no name');
    const messages = Array.from({ length: from.count() }, () => ({ iid: from.string(), id: readId(from) }));
    producers.push({ name, messages });
  }
  const added = Math.min(from.length(), Number.MAX_SAFE_INTEGER);
  const duplicates = Math.min(from.length(), Number.MAX_SAFE_INTEGER);
  const hasDefaults = durationS === UNUSED.durationS && maxSize === UNUSED.maxSize;
  if (hasDefaults && added === 0 && producers.length === 0) return undefined;
  return { durationS, maxSize, producers, added, duplicates };
}

/** The entries of the next node. Throws `DamagedError`. */
export function readNode(from: RdbReader): EntryImage[] {
  const master = from.string();
  if (master.length !== ID_BYTES) throw new DamagedError('a stream node has no id');
  return unpackNode(master, readListpack(from.string()));
}

function checkOrder(entries: readonly EntryImage[], lastId: StreamId): void {
  let before: StreamId = LEAST_ID;
  for (const { id } of entries) {
    if (compareBytes(id, before) <= 0) throw new DamagedError('stream entry ids are not ascending');
    before = id;
  }
  if (compareBytes(before, lastId) > 0) throw new DamagedError("a stream entry is beyond the stream's last id");
}

function readId(from: RdbReader): StreamId {
  return concatBytes(from.length64(), from.length64());
}

function readGroup(from: RdbReader, form: number): GroupImage {
  const name = from.string();
  const lastId = readId(from);
  const read = form === streamForm.PLAIN ? UNKNOWN : from.length64();
  const known = new Map<string, PendingImage>();
  for (let left = from.count(); left > 0; left--) {
    const id = from.raw(ID_BYTES);
    known.set(hex(id), { id, deliveredMs: from.ms(), deliveries: readCounter(from) });
  }
  const consumers: ConsumerImage[] = [];
  for (let left = from.count(); left > 0; left--) consumers.push(readConsumer(from, known, form >= streamForm.ACTIVE));
  const nacked = form >= streamForm.RELEASED ? readPending(from, known) : [];
  const assigned = consumers.reduce((sum, { pending }) => sum + pending.length, nacked.length);
  if (assigned !== known.size) throw new DamagedError('a pending entry has no consumer');
  const entriesRead = equalBytes(read, UNKNOWN) ? undefined : Number(new DataView(copyOf(read).buffer).getBigUint64(0));
  return { name, lastId, entriesRead, consumers, nacked };
}

function readCounter(from: RdbReader): number | bigint {
  const bytes = from.length64();
  const value = readU64(bytes, 0);
  return Number.isSafeInteger(value) ? value : new DataView(bytes.buffer, bytes.byteOffset, 8).getBigUint64(0);
}

function readConsumer(
  from: RdbReader,
  known: ReadonlyMap<string, PendingImage>,
  hasActiveTime: boolean,
): ConsumerImage {
  const name = from.string();
  const seenMs = from.ms();
  const activeMs = hasActiveTime ? from.ms(-1) : seenMs;
  return { name, seenMs, activeMs, pending: readPending(from, known) };
}

function readPending(from: RdbReader, known: ReadonlyMap<string, PendingImage>): PendingImage[] {
  const pending: PendingImage[] = [];
  for (let left = from.count(); left > 0; left--) {
    const entry = known.get(hex(from.raw(ID_BYTES)));
    if (entry === undefined) throw new DamagedError('a consumer has an entry that is not pending');
    pending.push(entry);
  }
  return pending;
}

function hex(id: Uint8Array): string {
  return Buffer.from(id).toString('hex');
}

/** Reads the elements of a listpack one after another. */
class Elements {
  private readonly items: readonly Uint8Array[];
  private at = 0;

  constructor(items: readonly Uint8Array[]) {
    this.items = items;
  }

  get isAtEnd(): boolean {
    return this.at === this.items.length;
  }

  word(): Uint8Array {
    const item = this.items[this.at++];
    if (item === undefined) throw new DamagedError('truncated stream node');
    return item;
  }

  integer(): number | bigint {
    const item = this.word();
    const value = parseInt64(item, 0, item.length);
    if (value === undefined) throw new DamagedError('a stream node lacks an expected number');
    return value;
  }

  count(): number {
    const count = clampToSafe(this.integer());
    if (count < 0 || count > this.items.length) throw new DamagedError('a number in a stream node is too large');
    return count;
  }
}

function unpackNode(master: Uint8Array, items: readonly Uint8Array[]): EntryImage[] {
  const elements = new Elements(items);
  const live = elements.count();
  const deleted = elements.count();
  const fields = Array.from({ length: elements.count() }, () => elements.word());
  elements.integer();
  const entries: EntryImage[] = [];
  for (let left = live + deleted; left > 0; left--) {
    const flags = clampToSafe(elements.integer());
    const id = new Uint8Array(ID_BYTES);
    writeHalf(id, master, 0, elements.integer());
    writeHalf(id, master, 8, elements.integer());
    const words: Uint8Array[] = [];
    if ((flags & SAME_FIELDS) !== 0) for (const field of fields) words.push(field, elements.word());
    else for (let pairs = elements.count(); pairs > 0; pairs--) words.push(elements.word(), elements.word());
    elements.integer();
    if ((flags & DELETED) === 0) entries.push({ id, words });
  }
  if (!elements.isAtEnd || entries.length !== live)
    throw new DamagedError('a stream node has the wrong number of entries');
  return entries;
}
