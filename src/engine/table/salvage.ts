/** Copies the readable part of a damaged table to a new one. */

import { KeyIndex } from './key-index.ts';
import { BlockCursor } from './block-reader.ts';
import { isFilter } from './bloom-filter.ts';
import { RangeTombstones } from './range-tombstones.ts';
import {
  decodeFooter,
  decodeRangeTombstones,
  FOOTER_BYTES,
  openPiece,
  tablePath,
  type Handle,
  type TableMeta,
} from './format.ts';
import { defaultTableFormat, type KeyPrefix, type TableFormat, TableWriter } from './writer.ts';
import { type Disk, type DiskFile, messageOf } from '../../env/env.ts';
import { Reference } from '../blob/reference.ts';
import { type FileSet, Relocation } from '../blob/relocation.ts';
import { kind } from '../log/record.ts';

export interface SalvageOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly number: number;
  /** Number of the new table. */
  readonly newNumber: number;
  readonly createdMs: number;
  readonly format?: TableFormat;
  readonly prefix?: KeyPrefix | undefined;
  /** Damaged blob files. The new table has their readable values itself, and tombstones in place of the others. */
  readonly damagedFiles?: FileSet;
  /** Where the new table is written, if not beside the damaged one. */
  readonly target?: { readonly disk: Disk; readonly directory: string };
  /** The table's range tombstones as the manifest has them, so that damage to the file cannot lose them. */
  readonly rangeTombstones?: RangeTombstones;
  /** Called with each record that becomes a tombstone. */
  readonly onLostValue?: (key: Uint8Array, sequence: number) => void;
}

/** Records or deletions that are lost. Except for `values`, older records of these keys may have reappeared. */
export interface LostKeys {
  /** The lost keys are above this one, or for `values` begin with it. If undefined, they start at the table's first key. */
  readonly after: Uint8Array | undefined;
  /** The lost keys go up to this one. If undefined, they go to the table's last key. */
  readonly upTo: Uint8Array | undefined;
  /** What is lost of them. */
  readonly what: 'records' | 'values' | 'range tombstones';
  readonly why: string;
}

export interface Salvaged {
  /** The new table, durable. Undefined if nothing was readable. */
  readonly meta: TableMeta | undefined;
  readonly lost: readonly LostKeys[];
  /** The Bloom filter of the damaged table, if it is readable. It also has the lost keys. */
  readonly filter: Uint8Array | undefined;
}

const EVERYTHING = { after: undefined, upTo: undefined } as const;

/** Throws a `DiskError` if the new table cannot be written. */
export function salvageTable(options: SalvageOptions): Salvaged {
  const { disk, directory, number } = options;
  const lost: LostKeys[] = [];
  let file: DiskFile | undefined;
  try {
    let tail: SavedTail | undefined;
    try {
      file = disk.open(tablePath(directory, number), 'read');
      tail = readTail(file, options, lost);
    } catch (error) {
      lost.push({ ...EVERYTHING, what: 'records', why: messageOf(error) });
    }
    const reader = file && tail && new LenientReader(file, options, tail, lost);
    const meta = writeSaved(options, reader, tail?.rangeTombstones ?? options.rangeTombstones ?? RangeTombstones.NONE);
    return { meta, lost, filter: tail?.filter };
  } finally {
    file?.close();
  }
}

function writeSaved(
  options: SalvageOptions,
  reader: LenientReader | undefined,
  rangeTombstones: RangeTombstones,
): TableMeta | undefined {
  const { newNumber, createdMs, format = defaultTableFormat, prefix } = options;
  const { disk, directory } = options.target ?? options;
  const writer = new TableWriter({ disk, directory, number: newNumber, format, createdMs, prefix });
  try {
    reader?.readAll(writer);
    writer.setRangeTombstones(rangeTombstones);
    if (!writer.isEmpty) return writer.finish();
    writer.abandon();
    return undefined;
  } catch (error) {
    writer.abandon();
    throw error;
  }
}

/** The parts of a tail needed to read the blocks, and the range tombstones, which are not in them. */
interface SavedTail {
  readonly index: KeyIndex;
  readonly twoLevel: boolean;
  readonly rangeTombstones: RangeTombstones;
  readonly filter: Uint8Array | undefined;
}

/**
 * Reads the parts of the tail that cannot be recreated from the readable records. Throws `corruption` if the
 * footer or the index is damaged, or a `DiskError`; other losses are noted.
 */
function readTail(file: DiskFile, { number, rangeTombstones: known }: SalvageOptions, lost: LostKeys[]): SavedTail {
  const bytes = file.size();
  const footerBytes = new Uint8Array(Math.min(FOOTER_BYTES, bytes));
  file.readSync(footerBytes, bytes - footerBytes.length);
  const footer = decodeFooter(footerBytes, number, bytes);
  const piece = ({ offset, length }: Handle): Uint8Array => {
    const content = new Uint8Array(Math.min(length, Math.max(0, bytes - offset)));
    return openPiece(content, 0, file.readSync(content, offset), number, offset);
  };
  const index = KeyIndex.parse(piece(footer.index));
  let rangeTombstones = known ?? RangeTombstones.NONE;
  try {
    if (known === undefined && footer.rangeTombstones.length > 0)
      rangeTombstones = decodeRangeTombstones(piece(footer.rangeTombstones));
  } catch (error) {
    lost.push({ ...EVERYTHING, what: 'range tombstones', why: messageOf(error) });
  }
  let filter: Uint8Array | undefined;
  try {
    filter = piece(footer.filter);
  } catch {
    // Without it, any key of a lost range may have had a record.
  }
  return { index, twoLevel: footer.twoLevel, rangeTombstones, filter: filter && isFilter(filter) ? filter : undefined };
}

class LenientReader {
  readonly #file: DiskFile;
  readonly #options: SalvageOptions;
  readonly #tail: SavedTail;
  readonly #lost: LostKeys[];
  readonly #cursor = new BlockCursor();
  readonly #values: Relocation;
  readonly #reference = new Reference();
  /** Whether the last value that was read from a blob file is lost. */
  #isLosingValues = false;
  /** Index key of the previous block. */
  #before: Uint8Array | undefined;

  constructor(file: DiskFile, options: SalvageOptions, tail: SavedTail, lost: LostKeys[]) {
    this.#values = new Relocation(options.disk, options.directory, options.damagedFiles ?? new Set());
    this.#file = file;
    this.#options = options;
    this.#tail = tail;
    this.#lost = lost;
  }

  readAll(writer: TableWriter): void {
    const tail = this.#tail;
    if (!tail.twoLevel) {
      this.#readBlocks(tail.index, writer);
      return;
    }
    for (let i = 0; i < tail.index.count; i++) {
      const before = this.#before;
      const partition = this.#piece(tail.index, i);
      if (partition === undefined) continue;
      // The keys of its first block follow those of the previous partition.
      this.#before = before;
      this.#readBlocks(KeyIndex.parse(partition), writer);
    }
  }

  #readBlocks(index: KeyIndex, writer: TableWriter): void {
    for (let i = 0; i < index.count; i++) {
      const block = this.#piece(index, i);
      if (block === undefined) continue;
      const cursor = this.#cursor;
      cursor.open(block);
      while (cursor.next()) this.#copyRecord(writer);
    }
  }

  #copyRecord(writer: TableWriter): void {
    const { keyBytes, keyStart, keyEnd, kind: recordKind, sequence, block, valueStart, valueEnd } = this.#cursor;
    const reference = this.#reference;
    if (recordKind !== kind.REFERENCE || !this.#values.files.has(reference.read(block, valueStart).file)) {
      writer.add(keyBytes, keyStart, keyEnd, recordKind, sequence, block, valueStart, valueEnd);
      return;
    }
    const value = this.#values.read(reference);
    if (value === undefined) {
      // Without a tombstone, an older value of the key would take the place of this one.
      writer.add(keyBytes, keyStart, keyEnd, kind.DELETE, sequence, block, 0, 0);
      this.#loseValue(keyBytes.slice(keyStart, keyEnd), sequence, reference.file);
    } else writer.add(keyBytes, keyStart, keyEnd, kind.PUT, sequence, value, 0, value.length);
    this.#isLosingValues = value === undefined;
  }

  /** Successive losses are one entry, since a missing file has tens of thousands of values. */
  #loseValue(key: Uint8Array, sequence: number, file: number): void {
    this.#options.onLostValue?.(key, sequence);
    const previous = this.#isLosingValues && this.#lost.at(-1)?.what === 'values' ? this.#lost.pop() : undefined;
    this.#lost.push({ after: key, what: 'values', why: this.#values.damaged.get(file) ?? '', ...previous, upTo: key });
  }

  /** The piece to which entry `i` of an index refers; undefined if it is damaged, which is noted. */
  #piece(index: KeyIndex, i: number): Uint8Array | undefined {
    const offset = index.offset(i);
    const bytes = new Uint8Array(index.offset(i + 1) - offset);
    const upTo = index.key(i);
    const from = this.#before;
    this.#before = upTo;
    try {
      const count = this.#file.readSync(bytes, offset);
      return openPiece(bytes, 0, count, this.#options.number, offset);
    } catch (error) {
      this.#lost.push({ after: from, upTo, what: 'records', why: messageOf(error) });
      return undefined;
    }
  }
}
