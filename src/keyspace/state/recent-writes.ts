/**
 * Remembers the versions before and after each of this replica's latest writes. A replica that lacks a flush marker still
 * accepts the writes that are built on it. It can later tell from this log what it had before that flush
 * (repl/forwarding/flush-gaps.ts). So can a replica that has already freed the space of the flushed rows.
 *
 * ```
 * entry   u32 length | row name | before: version, modification version | after: version, modification version
 * ```
 *
 * Invariants:
 * - Nothing is logged for a slot in which this replica may have forgotten what it had accepted.
 * - Every version that this replica has stored is in the log, or its stamp is at most `unloggedStamp`.
 */

import { readU16, readU32, writeU32 } from '../../util/big-endian.ts';
import { type Bytes, bytesOf, copyInto, EMPTY } from '../../util/bytes.ts';
import type { Head } from '../rows/head.ts';
import type { RowListener } from '../rows/keyspace-state.ts';
import { writeStamp } from '../rows/row-key.ts';
import type { RowName } from '../rows/row-name.ts';
import {
  ceilingVersion,
  compareVersions,
  equalVersions,
  readVersion,
  type Version,
  VERSION_BYTES,
  writeVersion,
  ZERO_VERSION,
} from '../versions/version.ts';
import type { FlushedHead, FlushNote } from './flushed-heads.ts';
import type { SlotMarks } from './slot-marks.ts';

/** The log has two generations of this size. Each holds about 60,000 writes of short keys. */
const GENERATION_BYTES = 4 * 1024 * 1024;

const LENGTH_BYTES = 4;
const HEAD_BYTES = 2 * VERSION_BYTES;

class Generation {
  bytes = EMPTY;
  end = 0;
  highestStamp = 0;
  /** The notes that were made of its entries, by their offsets. A note must last as long as its entry. */
  readonly notes = new Map<number, FlushNote>();

  clear(): void {
    this.end = this.highestStamp = 0;
    this.notes.clear();
  }
}

export class RecentWrites implements RowListener {
  isListening = false;
  private readonly slotMarks: Pick<SlotMarks, 'of'>;
  private readonly isRecovering: (slot: number) => boolean;
  private young = new Generation();
  private old = new Generation();
  private unloggedStamp = Infinity;

  constructor(slotMarks: Pick<SlotMarks, 'of'>, isRecovering: (slot: number) => boolean) {
    this.slotMarks = slotMarks;
    this.isRecovering = isRecovering;
  }

  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    const slot = readU16(key, start);
    const length = LENGTH_BYTES + end - start + 2 * HEAD_BYTES;
    if (length > GENERATION_BYTES || this.isRecovering(slot)) {
      this.unloggedStamp = Math.max(this.unloggedStamp, after.stamp);
      return;
    }
    if (this.young.end + length > this.young.bytes.length) this.turn();
    const { young } = this;
    const { bytes } = young;
    writeU32(bytes, young.end, end - start);
    const at = copyInto(bytes, young.end + LENGTH_BYTES, key, start, end);
    if (before === undefined) {
      const mark = this.slotMarks.of(slot, key[start + 2] as number) ?? ZERO_VERSION;
      writeVersion(bytes, at, mark);
      writeVersion(bytes, at + VERSION_BYTES, mark);
    } else putHead(bytes, at, before);
    putHead(bytes, at + HEAD_BYTES, after);
    young.end += length;
    if (after.stamp > young.highestStamp) young.highestStamp = after.stamp;
  }

  private turn(): void {
    this.unloggedStamp = Math.max(this.unloggedStamp, this.old.highestStamp);
    [this.old, this.young] = [this.young, this.old];
    this.young.clear();
    if (this.young.bytes === EMPTY) this.young.bytes = new Uint8Array(GENERATION_BYTES);
  }

  /** Returns a note of what the row was when it got its first version from `mark` on. */
  before(row: RowName, mark: Version): FlushNote | undefined {
    const name = bytesOf(row);
    let written: FlushedHead | undefined;
    for (const { bytes, end, notes } of [this.old, this.young]) {
      for (let next = 0; next < end;) {
        const start = next + LENGTH_BYTES;
        const at = start + readU32(bytes, next);
        next = at + 2 * HEAD_BYTES;
        if (at - start !== name.length || !isAt(bytes, start, name)) continue;
        const found = headAt(bytes, at);
        // The row cache does not keep the modification version, but the entry of the previous write has it.
        let head = written !== undefined && equalVersions(written.version, found.version) ? written : found;
        if (compareVersions(head.version, mark) >= 0) head = this.beforeFlushed(written);
        written = headAt(bytes, at + HEAD_BYTES);
        if (compareVersions(head.version, mark) >= 0) return undefined;
        if (compareVersions(written.version, mark) < 0) continue;
        if (!notes.has(at)) notes.set(at, { mark: written.version, head, decided: undefined });
        return notes.get(at);
      }
    }
    return undefined;
  }

  /**
   * Returns what a flush has deleted, given the row's last entry before it. If that is not known, it returns a ceiling. A
   * search for a later write then ends there, and any other search fails, since no write has such a version.
   */
  private beforeFlushed(written: FlushedHead | undefined): FlushedHead {
    if (written !== undefined && written.version.stamp > this.unloggedStamp) return written;
    const ceiling = ceilingVersion(this.unloggedStamp);
    return { version: ceiling, modified: ceiling };
  }

  /** `newestStamp` is an upper bound of all versions that this replica has stored so far. */
  clear(newestStamp: number): void {
    this.unloggedStamp = newestStamp;
    this.young.clear();
    this.old.clear();
  }
}

function putHead(bytes: Uint8Array, at: number, head: Head): void {
  writeStamp(bytes, at, head.stamp);
  writeU32(bytes, at + 8, head.actor);
  writeStamp(bytes, at + VERSION_BYTES, head.modifiedStamp);
  writeU32(bytes, at + VERSION_BYTES + 8, head.modifiedActor);
}

function headAt(bytes: Uint8Array, at: number): FlushedHead {
  return { version: readVersion(bytes, at), modified: readVersion(bytes, at + VERSION_BYTES) };
}

function isAt(bytes: Uint8Array, start: number, name: Uint8Array): boolean {
  for (let i = 0; i < name.length; i++) if (bytes[start + i] !== name[i]) return false;
  return true;
}
