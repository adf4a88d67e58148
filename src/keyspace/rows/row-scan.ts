/**
 * A scan over the live rows of one database in physical order: by slot, and by key within a slot.
 *
 * The scan sees a snapshot of the store, plus the rows that its view has staged. It skips slots whose count is 0, other
 * databases, and cells.
 *
 * Invariant: rows come in strictly ascending order (with `reverse`, descending within a slot). So a scan that resumes
 * after any physical key misses no row that existed throughout.
 */

import { compareBytes, compareRanges, copyOf, EMPTY } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { type Cursor, lookup, type Store } from '../../engine/store.ts';
import { Head, isAbsentType, readHead, rowType, type RowType, shownType } from './head.ts';
import {
  databaseEnd,
  databaseOfHead,
  databaseStart,
  headEnd,
  headKey,
  keyOfHead,
  rowEnd,
  slotOfHead,
} from './row-key.ts';
import type { Row } from './row.ts';

/**
 * The result of a step: those of `lookup`, or PAUSE if the budget is used up and the caller should step again later.
 */
export const scanStep = { ...lookup, PAUSE: 3 } as const;
export type ScanStep = (typeof scanStep)[keyof typeof scanStep];

/** A lower or upper bound on keys; see `boundAt`. */
export interface KeyBound {
  /** The key as in a head key, after slot and database. */
  readonly suffix: Uint8Array;
  readonly inclusive: boolean;
}

export function boundAt(key: Uint8Array, inclusive: boolean): KeyBound {
  return { suffix: headKey(0, key).subarray(3), inclusive };
}

export interface ScanOptions {
  /** First slot; default 0. */
  readonly slot?: number;
  /** Exclusive; default: all slots. */
  readonly endSlot?: number;
  /** A physical key in slot `slot` after which the scan resumes. Not allowed with `reverse`. */
  readonly after?: Uint8Array;
  /** Lower bound on the keys, applied in every slot. */
  readonly lower?: KeyBound;
  /** Upper bound on the keys, applied in every slot. */
  readonly upper?: KeyBound;
  /** Within each slot from the greatest key to the least; slots still ascend. */
  readonly reverse?: boolean;
  /** The number of records that the scan may examine before `next` returns PAUSE. Unlimited by default. */
  readonly budget?: number;
  /** Roughly how many rows the caller wants; all by default. It limits the lists that other nodes send. */
  readonly wanted?: number;
  /** The scan may leave out a row, live or not, if this returns true for its head key. That can save a lookup. */
  readonly passes?: ((head: Uint8Array) => boolean) | undefined;
}

/** The part of the keyspace that a scan uses. Database numbers are physical. */
export interface ScannedKeyspace {
  /** Returns the first slot in [from, end) with live rows, or `end` if there is none. */
  nextSlotWithRows(database: number, from: number, end: number): number;
  /** Whether a row with this version is under a flush marker. */
  isFlushed(database: number, slot: number, stamp: number, actor: number): boolean;
}

/** The part of the view that a scan uses. */
interface ScannedView {
  readonly keyspace: ScannedKeyspace;
  /** The logical database. */
  readonly database: number;
  readonly expiryMs: number;
  /** The physical databases that the view flushes. */
  readonly flushes: ReadonlySet<number>;
  sequenceSeen: number;
  physicalDatabase(logical: number): number;
  /** Returns the rows that the view has changed. */
  staged(): Row[];
  seenFrom(head: Uint8Array): () => Row | undefined;
}

/** A scan over live rows: those of the local store (`StoredRows`), or in a cluster those of all nodes. */
export interface RowScan {
  /** A copy of the physical key of the current row's head. */
  readonly physicalKey: Uint8Array;
  /** A copy of the current row's user key. It must be read before the next step. */
  readonly key: Uint8Array;
  readonly slot: number;
  readonly type: RowType;
  /** After PAUSE: a copy of a physical key that comes after everything seen so far. */
  position(): Uint8Array;
  /** Goes to the next row. After MISS: `await load()`, then step again. */
  next(): ScanStep;
  /** Allows the scan to skip the rest of the current row's slot. */
  skipSlot(): void;
  load(): Promise<void>;
  close(): void;
}

/** After stepping over this many cells of one row, the scan seeks past the row. */
const ELEMENTS_STEPPED = 2;

/** The scan seeks past a string of this length at once. It has a block of its own, which then need not be read. */
const LONG_VALUE_BYTES = 16 * 1024;

/**
 * In slots without live rows, a scan steps over this many dead rows in succession before it seeks. The engine remembers
 * the tombstones that a cursor has stepped over, so later scans do not meet them, whereas each would repeat a seek.
 */
export const DEAD_ROWS_STEPPED = 32;

export class StoredRows implements RowScan {
  private readonly view: ScannedView;
  private readonly store: Store;
  private readonly physical: number;
  private readonly endSlot: number;
  private readonly options: ScanOptions;
  private readonly reverse: boolean;
  private readonly budget: number;
  private readonly head = new Head();
  private cursor: Cursor;
  private spent = 0;
  private elements = 0;
  /** The dead rows since the last live one. */
  private dead = 0;
  /** The current slot, or `endSlot` when the scan is done. */
  private current: number;
  /** Where to seek before the next step. */
  private target: Uint8Array | undefined = undefined;
  /** A row with exactly this key is skipped, because the scan resumes after it or an exclusive bound names it. */
  private excluded: Uint8Array | undefined = undefined;
  /** The store's next row was read, but a staged row of the same slot comes before it. */
  private ahead = false;
  /** The view's next row in the order of the scan. It may be unchanged, or outside the scan. */
  private seen: Row | undefined;
  private readonly nextSeen: () => Row | undefined;
  private row: Uint8Array = EMPTY;
  /** The cursor's key as it was last read, since each read allocates a view. */
  private storedKey: Uint8Array = EMPTY;
  type: RowType = rowType.DELETED;

  constructor(view: ScannedView, store: Store, options: ScanOptions) {
    this.view = view;
    this.store = store;
    this.options = options;
    this.physical = view.physicalDatabase(view.database);
    this.endSlot = options.endSlot ?? SLOT_COUNT;
    this.reverse = options.reverse === true;
    this.budget = options.budget ?? Number.POSITIVE_INFINITY;
    this.current = options.slot ?? 0;
    this.nextSeen = this.seenRows();
    this.seen = this.nextSeen();
    this.cursor = this.openCursor();
    if (store.lastSequence > view.sequenceSeen) view.sequenceSeen = store.lastSequence;
    if (options.after === undefined) this.enterSlot(this.current);
    else {
      this.target = options.after;
      this.excluded = options.after;
    }
  }

  get physicalKey(): Uint8Array {
    return copyOf(this.row);
  }

  get key(): Uint8Array {
    return keyOfHead(this.row);
  }

  get slot(): number {
    return slotOfHead(this.row);
  }

  position(): Uint8Array {
    return this.target ?? copyOf(this.cursor.key);
  }

  next(): ScanStep {
    for (;;) {
      if (!this.ahead && this.current < this.endSlot) {
        const step = this.step();
        if (step === scanStep.MISS || step === scanStep.PAUSE) return step;
        this.ahead = step === scanStep.FOUND;
      } else if (this.ahead) this.storedKey = this.cursor.key;
      const staged = this.seen;
      if (staged === undefined || slotOfHead(staged.head) >= this.endSlot) return this.takeStored();
      const order = this.ahead ? this.compare(staged) : -1;
      if (order > 0) return this.takeStored();
      this.seen = this.nextSeen();
      if (!staged.dirty || !this.isInside(staged)) continue;
      if (order === 0) this.ahead = false;
      if (!staged.live) continue;
      this.row = headOf(staged);
      this.type = staged.type;
      return scanStep.FOUND;
    }
  }

  skipSlot(): void {
    const slot = this.slot;
    while (this.seen !== undefined && slotOfHead(this.seen.head) <= slot) this.seen = this.nextSeen();
    if (this.ahead && slotOfHead(this.cursor.key) > slot) return;
    this.ahead = false;
    if (this.current <= slot) this.enterSlot(slot + 1);
  }

  load(): Promise<void> {
    return this.cursor.load();
  }

  close(): void {
    this.cursor.close();
  }

  private takeStored(): ScanStep {
    if (!this.ahead) return scanStep.ABSENT;
    this.ahead = false;
    this.row = this.storedKey;
    this.type = shownType(this.head.type);
    return scanStep.FOUND;
  }

  private compare(staged: Row): number {
    const stored = this.cursor.key;
    const slots = slotOfHead(staged.head) - slotOfHead(stored);
    if (slots !== 0) return slots;
    const order = compareRanges(staged.head, 0, staged.headLength, stored, 0, stored.length);
    return this.reverse ? -order : order;
  }

  /** Moves the cursor to the next live head. */
  private step(): ScanStep {
    for (;;) {
      if (this.current >= this.endSlot) return scanStep.ABSENT;
      if (this.spent >= this.budget) {
        this.spent = 0;
        return scanStep.PAUSE;
      }
      this.spent++;
      const outcome = this.target === undefined ? this.cursor.next() : this.cursor.seek(this.target);
      if (outcome === lookup.MISS) return scanStep.MISS;
      this.target = undefined;
      if (outcome === lookup.ABSENT) {
        if (!this.reverse) this.current = this.endSlot;
        else this.enterSlot(this.current + 1);
        continue;
      }
      this.storedKey = this.cursor.key;
      if (this.isWanted(this.storedKey)) return scanStep.FOUND;
    }
  }

  /** Whether the cursor is at a live head that this scan returns. Past the slot's rows, it seeks the next slot. */
  private isWanted(key: Uint8Array): boolean {
    const slot = slotOfHead(key);
    const database = databaseOfHead(key);
    if (slot !== this.current || database !== this.physical) {
      const arrived = !this.reverse && slot > this.current && database === this.physical && slot < this.endSlot;
      if (!arrived || this.options.lower !== undefined) {
        this.enterSlot(this.current + 1);
        return false;
      }
      this.current = slot;
    }
    const end = headEnd(key);
    if (end !== key.length) return this.passElement(key, end);
    this.elements = 0;
    if (this.isBeyond(key) || this.isWorthLeaving(slot)) {
      this.enterSlot(this.current + 1);
      return false;
    }
    const isLive = this.isLive();
    this.dead = isLive ? 0 : this.dead + 1;
    if (!this.reverse && this.head.apartLength >= LONG_VALUE_BYTES) this.target = rowEnd(key);
    const { excluded } = this;
    this.excluded = undefined;
    return isLive && (excluded === undefined || compareBytes(excluded, key) !== 0);
  }

  private isWorthLeaving(slot: number): boolean {
    return this.dead >= DEAD_ROWS_STEPPED && this.view.keyspace.nextSlotWithRows(this.physical, slot, slot + 1) > slot;
  }

  private passElement(key: Uint8Array, end: number): false {
    if (++this.elements <= ELEMENTS_STEPPED) return false;
    this.elements = 0;
    const head = copyOf(key.subarray(0, end));
    this.target = this.reverse ? head : rowEnd(head);
    return false;
  }

  /** Whether a head of the current slot is beyond the far bound. */
  private isBeyond(key: Uint8Array): boolean {
    const bound = this.reverse ? this.options.lower : this.options.upper;
    if (bound === undefined) return false;
    const order = compareRanges(key, 3, key.length, bound.suffix, 0, bound.suffix.length);
    if (order === 0) return !bound.inclusive;
    return this.reverse ? order < 0 : order > 0;
  }

  private isLive(): boolean {
    const { head, view } = this;
    const value = this.cursor.value;
    readHead(head, value, 0, value.length);
    if (isAbsentType(head.type)) return false;
    if (view.keyspace.isFlushed(this.physical, this.current, head.stamp, head.actor)) return false;
    return head.expiresAtMs === 0 || head.expiresAtMs > view.expiryMs;
  }

  /** Seeks the first slot from `from` on that has rows. */
  private enterSlot(from: number): void {
    const { physical, view } = this;
    const slot = view.flushes.has(physical)
      ? this.endSlot
      : view.keyspace.nextSlotWithRows(physical, from, this.endSlot);
    this.current = slot;
    if (slot >= this.endSlot) return;
    const bound = this.reverse ? this.options.upper : this.options.lower;
    this.excluded = undefined;
    if (bound === undefined) {
      this.target = this.reverse ? databaseEnd(slot, physical) : databaseStart(slot, physical);
      return;
    }
    const head = new Uint8Array(3 + bound.suffix.length);
    head.set(databaseStart(slot, physical));
    head.set(bound.suffix, 3);
    if (!bound.inclusive) this.excluded = head;
    this.target = this.reverse && bound.inclusive ? rowEnd(head) : head;
  }

  private openCursor(): Cursor {
    const { after, passes } = this.options;
    const lower = after ?? databaseStart(this.current, 0);
    return this.store.cursor({
      lower,
      upper: databaseStart(this.endSlot, 0),
      reverse: this.reverse,
      skipsTombstones: true,
      headersOnly: true,
      passes: passes && ((key) => databaseOfHead(key) === this.physical && headEnd(key) === key.length && passes(key)),
    });
  }

  private seenRows(): () => Row | undefined {
    if (!this.reverse) return this.view.seenFrom(this.options.after ?? databaseStart(this.current, 0));
    // The slots ascend even here, and the rows are taken from the end.
    const rows = this.view.staged().filter((row) => this.isInside(row));
    rows.sort((a, b) => slotOfHead(b.head) - slotOfHead(a.head) || compareBytes(headOf(a), headOf(b)));
    return () => rows.pop();
  }

  private isInside(row: Row): boolean {
    const head = headOf(row);
    const slot = slotOfHead(head);
    const { after, slot: firstSlot = 0 } = this.options;
    if (databaseOfHead(head) !== this.physical || slot < firstSlot || slot >= this.endSlot) return false;
    if (after !== undefined && compareBytes(head, after) <= 0) return false;
    return isInBounds(head, this.options);
  }
}

/** Whether a head key is within the bounds of a scan. */
export function isInBounds(head: Uint8Array, { lower, upper }: ScanOptions): boolean {
  return isWithin(head, lower, 1) && isWithin(head, upper, -1);
}

/** Whether a head key satisfies a bound. `side` is 1 for a lower bound and -1 for an upper bound. */
function isWithin(head: Uint8Array, bound: KeyBound | undefined, side: 1 | -1): boolean {
  if (bound === undefined) return true;
  const order = compareRanges(head, 3, head.length, bound.suffix, 0, bound.suffix.length) * side;
  return order > 0 || (order === 0 && bound.inclusive);
}

function headOf(row: Row): Uint8Array {
  return row.head.subarray(0, row.headLength);
}
