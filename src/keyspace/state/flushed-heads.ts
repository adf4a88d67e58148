/**
 * Remembers which version of a row this replica had when a recent flush marker deleted it. A flush reads no rows, so it
 * leaves a gap in their lineage, which these versions close (repl/forwarding/flush-gaps.ts).
 *
 * A flush pays nothing for this. The flushed record stays in the engine, and is noted when the row is next written.
 *
 * Invariant: a version is noted only while nothing can have removed the slot's flushed records.
 */

import { type RowName, slotOfRow } from '../rows/row-name.ts';
import { STAMPS_PER_MS } from '../versions/hlc.ts';
import { compareVersions, equalVersions, type Version } from '../versions/version.ts';
import { type DatabaseMark, markFor } from './slot-marks.ts';

/** No search for the outcome of a write looks further back than this. */
const MAX_AGE_MS = 10_000;

/** The notes are kept in two generations of this size. */
const GENERATION = 16_384;

/** The number of versions that are remembered as those of a slot's markers. */
const MAX_MARKERS = 8;

export interface FlushedHead {
  readonly version: Version;
  readonly modified: Version;
}

export interface FlushNote {
  /** The note holds for every marker above the head's version, up to this one. */
  readonly mark: Version;
  readonly head: FlushedHead;
  /** For each marker, the modification version that counts as the last before it. Each is set at most once. */
  decided: Map<string, Version> | undefined;
}

export class FlushedHeads {
  /** For each slot whose latest flushes have removed nothing yet, the markers that it had before them. */
  private readonly earlierMarks = new Map<number, readonly DatabaseMark[]>();
  private young = new Map<RowName, FlushNote[]>();
  private old = new Map<RowName, FlushNote[]>();
  private count = 0;
  /** For each slot, the latest markers that this replica has promised or accepted. */
  private readonly markers = new Map<number, Version[]>();

  /** A marker that only one replica has accepted can still be built on. But a majority has then promised its version. */
  noteMarker(slot: number, mark: Version): void {
    if (this.isMarker(slot, mark)) return;
    const known = this.markers.get(slot);
    if (known === undefined) this.markers.set(slot, [mark]);
    else if (known.push(mark) > MAX_MARKERS) known.shift();
  }

  isMarker(slot: number, version: Version): boolean {
    return this.markers.get(slot)?.some((mark) => equalVersions(mark, version)) === true;
  }

  /** Called before a slot that has all its rows gets a new marker. */
  flushing(slot: number, marks: readonly DatabaseMark[]): void {
    if (!this.earlierMarks.has(slot)) this.earlierMarks.set(slot, marks);
  }

  /** Called when the slot's flushed records may be removed, or are incomplete. */
  dropping(slot: number): void {
    this.earlierMarks.delete(slot);
  }

  /** Called when a row whose record `mark` has deleted is written under the version `by`. */
  overwritten(row: RowName, stored: FlushedHead, mark: Version, by: Version): void {
    const isRecent = by.stamp - mark.stamp < MAX_AGE_MS * STAMPS_PER_MS;
    const marks = isRecent ? this.earlierMarks.get(slotOfRow(row)) : undefined;
    if (marks === undefined) return;
    const earlier = markFor(marks, row.charCodeAt(2));
    const wasFlushed = earlier !== undefined && compareVersions(stored.version, earlier) < 0;
    const note = { mark, head: wasFlushed ? { version: earlier, modified: earlier } : stored, decided: undefined };
    if (++this.count % GENERATION === 0) [this.old, this.young] = [this.young, new Map<RowName, FlushNote[]>()];
    if (this.young.get(row)?.push(note) === undefined) this.young.set(row, [note]);
  }

  /** Returns the note that says what the row was before this marker. */
  before(row: RowName, mark: Version): FlushNote | undefined {
    return [...(this.old.get(row) ?? []), ...(this.young.get(row) ?? [])].find(
      (note) => compareVersions(note.head.version, mark) < 0 && compareVersions(mark, note.mark) <= 0,
    );
  }

  clear(): void {
    this.earlierMarks.clear();
    this.young.clear();
    this.old.clear();
  }
}
