/**
 * The bytes of the edit log (edit-log.ts).
 *
 * ```
 * file     "KVORLOG" and the format version u8 | records | an empty record, which marks the end | anything
 * record   its offset in the file u32 | length of the change u32 | CRC32C of these words and the change u32 | change
 * change   values (content.ts) | next file number | oldest WAL | flushed sequence |
 *          n, n × number of a removed table | n, n × added table, as a byte string (manifest.ts)
 * ```
 *
 * Words are little-endian, and other numbers are varints. The first records list the whole manifest. Their oldest WAL
 * is 0, so a list that is cut short is never taken for a store.
 *
 * A log without its end mark has lost its last change. If a valid change follows the damage, more is lost than a crash
 * can explain, and the whole log is invalid.
 */

import { crc32c } from '@node-rs/crc32';
import { compareBytes, concatBytes, utf8 } from '../../util/bytes.ts';
import { VarintReader, VarintWriter } from '../varint.ts';
import { type NamedValues, readValues, writeValues } from './content.ts';
import { encodeTable, type ManifestState, readTable } from './manifest.ts';
import { Version, type VersionEdit } from './version.ts';

export const LOG_MAGIC = utf8('KVORLOG\x01');
export const RECORD_HEADER_BYTES = 12;

type Counters = Omit<ManifestState, 'version'>;

interface Change {
  readonly values: NamedValues;
  readonly counters: Counters;
  readonly removed: readonly number[];
  readonly added: readonly Uint8Array[];
}

export interface ParsedLog {
  readonly changes: readonly Change[];
  /** Where the last change ends. */
  readonly end: number;
  /** Where the records that list the whole manifest end. */
  readonly listBytes: number;
  readonly hasEndMark: boolean;
}

/** The counters that the edit lacks are taken from `before`. */
export function encodeChange(
  before: Counters,
  edit: Partial<VersionEdit>,
  values: NamedValues = new Map(),
): Uint8Array {
  const { added = [], removed = [] } = edit;
  const writer = new VarintWriter();
  writeValues(writer, values);
  writer.number(edit.nextFileNumber ?? before.nextFileNumber).number(edit.oldestWal ?? before.oldestWal);
  writer.number(edit.flushedSequence ?? before.flushedSequence).number(removed.length);
  for (const number of removed) writer.number(number);
  writer.number(added.length);
  for (const placed of added) writer.string(encodeTable(placed));
  return writer.finish();
}

function readChange(reader: VarintReader): Change {
  return {
    values: readValues(reader),
    counters: { nextFileNumber: reader.number(), oldestWal: reader.number(), flushedSequence: reader.number() },
    removed: Array.from({ length: reader.number() }, () => reader.number()),
    added: Array.from({ length: reader.number() }, () => reader.string()),
  };
}

export function encodeRecord(offset: number, change: Uint8Array): Uint8Array {
  const header = Buffer.alloc(RECORD_HEADER_BYTES);
  header.writeUInt32LE(offset, 0);
  header.writeUInt32LE(change.length, 4);
  header.writeUInt32LE(checksumOf(header, change), 8);
  return concatBytes(header, change);
}

function checksumOf(header: Uint8Array, change: Uint8Array): number {
  const ofHeader = crc32c(header.subarray(0, 8));
  return change.length === 0 ? ofHeader : crc32c(change, ofHeader);
}

function changeAt(bytes: Buffer, offset: number): Uint8Array | undefined {
  const start = offset + RECORD_HEADER_BYTES;
  if (start > bytes.length || bytes.readUInt32LE(offset) !== offset) return undefined;
  const change = bytes.subarray(start, start + bytes.readUInt32LE(offset + 4));
  return bytes.readUInt32LE(offset + 8) === checksumOf(bytes.subarray(offset), change) ? change : undefined;
}

/** Returns undefined if the log is invalid. */
export function parseLog(bytes: Buffer): ParsedLog | undefined {
  if (compareBytes(bytes.subarray(0, LOG_MAGIC.length), LOG_MAGIC) !== 0) return undefined;
  const changes: Change[] = [];
  let end = LOG_MAGIC.length;
  let listBytes = 0;
  for (let change = changeAt(bytes, end); change !== undefined; change = changeAt(bytes, end)) {
    if (change.length === 0) return { changes, end, listBytes, hasEndMark: true };
    changes.push(readChange(new VarintReader(change)));
    end += RECORD_HEADER_BYTES + change.length;
    if (changes.at(-1)?.counters.oldestWal === 0) listBytes = end;
  }
  for (let at = end + 1; at < bytes.length; at++) if ((changeAt(bytes, at)?.length ?? 0) > 0) return undefined;
  return { changes, end, listBytes, hasEndMark: false };
}

export function valuesAfter(changes: readonly Change[]): NamedValues {
  return new Map(changes.flatMap(({ values }) => [...values]));
}

/** The records of the live tables, by number. */
function tablesAfter(changes: readonly Change[]): Map<number, Uint8Array> {
  const tables = new Map<number, Uint8Array>();
  for (const { removed, added } of changes) {
    for (const number of removed) tables.delete(number);
    for (const record of added) tables.set(readTable(new VarintReader(record)).table.number, record);
  }
  return tables;
}

/** Returns undefined if the changes do not make up a store yet. */
export function stateAfter(changes: readonly Change[]): ManifestState | undefined {
  const counters = changes.at(-1)?.counters;
  if (counters === undefined || counters.oldestWal === 0) return undefined;
  const placed = [...tablesAfter(changes).values()].map((record) => readTable(new VarintReader(record)));
  return { ...counters, version: Version.of(placed) };
}

/** Whether the changes lead to these counters and tables. */
export function leadTo(changes: readonly Change[], state: ManifestState): boolean {
  const counters = changes.at(-1)?.counters;
  if (counters === undefined || compareBytes(encodeChange(counters, {}), encodeChange(state, {})) !== 0) return false;
  const tables = tablesAfter(changes);
  return (
    tables.size === state.version.tableCount &&
    state.version.placed().every((placed) => {
      const record = tables.get(placed.table.number);
      return record !== undefined && compareBytes(record, encodeTable(placed)) === 0;
    })
  );
}
