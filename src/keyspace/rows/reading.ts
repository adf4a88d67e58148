/** Long reads of one snapshot, in slices. */

import { type Bytes, Viewer } from '../../util/bytes.ts';
import { type Cursor, Found, type Lookup, lookup, type Snapshot, type Store } from '../../engine/store.ts';
import { Miss } from './miss.ts';
import { Pacer } from '../../util/budget.ts';
import { SliceTimer } from '../../util/slice-timer.ts';

/** Work in slices, as in commands/sliced.ts: it yields a promise to wait for the disk, and undefined to let others run. */
export type Sliced<T> = Generator<Promise<void> | undefined, T>;

/** The costs of the steps of a read, in units of about 0.25 µs. */
export const cost = { STEP: 1, CURSOR: 24, SEEK: 12, LOOKUP: 12, DOCUMENT: 8, NANOSECONDS: 250 } as const;

const ITEMS_PER_STEP = 48;

/** The work of one slice, which takes about a millisecond. */
const SLICE_COST = 4_000;

/** Tombstones that a cursor skips in one tick. */
export const MAX_PASSED = 5_000;

/** Thrown when a slice has done its share of work. */
const REST = new Miss(() => Promise.resolve());

const viewer = new Viewer();

/** The records of the store as of some moment. */
export interface Records {
  /** Returns a value that is valid within this tick, or undefined if there is none. Throws `Miss`. */
  get(key: Uint8Array, length: number, headerOnly?: boolean): Bytes | undefined;
}

/** The records of a snapshot, or else the current ones. */
export class StoredRecords implements Records {
  protected readonly store: Store;
  private readonly at: Snapshot | undefined;
  private readonly found = new Found();

  constructor(store: Store, snapshot?: Snapshot) {
    this.store = store;
    this.at = snapshot;
  }

  get(key: Uint8Array, length: number, headerOnly = false): Bytes | undefined {
    const { store, at, found } = this;
    const outcome =
      at === undefined ? store.get(key, length, found, headerOnly) : store.getAt(at, key, length, found, headerOnly);
    if (outcome === lookup.FOUND) return viewer.view(found.bytes, found.start, found.end);
    if (outcome === lookup.ABSENT) return undefined;
    const missed = key.slice(0, length);
    throw new Miss(() => store.fetch(missed, headerOnly));
  }
}

/**
 * A snapshot, its open cursors, and the work that is left in the current slice. It must be closed.
 *
 * The code that reads through it is synchronous. It throws `Miss` where it must wait, and keeps its position, so that
 * `run` can call it again.
 */
export class Reading extends StoredRecords {
  readonly snapshot: Snapshot;
  private readonly cursors = new Set<Cursor>();
  private left = SLICE_COST;
  /** Counts the work on documents, which the costs above leave out. */
  private readonly pacer = new Pacer();
  private readonly timer = new SliceTimer();
  /** The work done so far. */
  spent = 0;

  /** What it reads is read only once, and need not be cached. */
  readonly isBulk: boolean;

  constructor(store: Store, { isBulk = false } = {}) {
    const snapshot = store.snapshot();
    super(store, snapshot);
    this.snapshot = snapshot;
    this.isBulk = isBulk;
  }

  /** Whether the slice is over. */
  get isDue(): boolean {
    return this.left <= 0 || this.pacer.isDue || this.timer.step();
  }

  get openCursors(): number {
    return this.cursors.size;
  }

  cursor(lower: Uint8Array, upper: Uint8Array, reverse = false): Cursor {
    const cursor = this.store.cursor({ lower, upper, reverse, snapshot: this.snapshot, mostPassed: MAX_PASSED });
    this.cursors.add(cursor);
    this.spend(cost.CURSOR);
    return cursor;
  }

  closeCursor(cursor: Cursor): void {
    this.cursors.delete(cursor);
    cursor.close();
  }

  /** Steps to the next record. Returns false at the end. Throws `Miss`. */
  next(cursor: Cursor): boolean {
    this.begin(cost.STEP);
    return isFound(cursor, cursor.next());
  }

  /** Returns false at the end. Throws `Miss`, after which the caller must seek again. */
  seek(cursor: Cursor, key: Uint8Array): boolean {
    this.begin(cost.SEEK);
    return isFound(cursor, cursor.seek(key));
  }

  /** Accounts for work that is about to begin. Throws `Miss` instead if the slice is over. */
  begin(work: number): void {
    if (this.isDue) throw REST;
    this.spend(work);
  }

  spend(work: number): void {
    this.left -= work;
    this.spent += work;
  }

  /** Accounts for a loop over this many elements of a typed array. */
  spendItems(count: number): void {
    this.spend(cost.STEP + Math.floor(count / ITEMS_PER_STEP));
  }

  /** Calls `work` until it returns without a `Miss`. */
  *run<T>(work: () => T): Sliced<T> {
    for (;;) {
      try {
        return work();
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        // Waiting for a block need not end the tick, so only a rest begins a new slice.
        if (thrown === REST) yield* this.rest();
        else yield thrown.load();
      }
    }
  }

  /** Lets others run, and begins a new slice. */
  *rest(): Sliced<void> {
    yield undefined;
    this.left = SLICE_COST;
    this.pacer.resume();
    this.timer.restart();
  }

  /** Returns the value, after a rest if one is due. */
  *paced<T>(value: T): Sliced<T> {
    if (this.isDue) yield* this.rest();
    return value;
  }

  closeCursors(): void {
    for (const cursor of this.cursors) cursor.close();
    this.cursors.clear();
  }

  close(): void {
    this.closeCursors();
    this.snapshot.release();
  }
}

function isFound(cursor: Cursor, step: Lookup): boolean {
  if (step !== lookup.MISS) return step === lookup.FOUND;
  // EXEC starts over after a real miss, and would then skip the same tombstones again and again.
  throw cursor.isResting ? REST : new Miss(() => cursor.load());
}
