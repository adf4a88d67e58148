/**
 * One step of a backfill: it makes the terms records of some keys agree with their rows. The same step builds a new index,
 * rebuilds a stale slot and corrects pending keys.
 *
 * A step reads from a snapshot, and then writes the changes and its progress. It leaves out the keys that were written in
 * between, because their writes have taken care of them.
 */

import { EMPTY, latin1, pooledCopy } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { DocumentReader, DocumentScan, type ScanOptions, type TaskOf } from './document-reader.ts';
import { IndexBatch, type IndexChange } from './index-batch.ts';
import { RECORD_KEY_AT, recordKey, recordKind } from './index-keys.ts';
import { changeOf, readTerms } from './index-writer.ts';
import { cost, Reading, type Sliced } from '../../keyspace/rows/reading.ts';
import { type Indexed, NOT_INDEXED, termCountOf } from './record-header.ts';
import { BEFORE_ALL_DEADLINES } from './row-document.ts';
import { total } from './slot-totals.ts';
import type { Changed, Position, StoredIndex } from './stored-index.ts';

/** The work that takes about a millisecond. */
const COST_PER_MS = 1_000;

/** The cost of deriving and writing one entry. */
const ENTRY_COST = 4;

/** Slots without a document are passed without a pause, and this many take less than a millisecond. */
const SLOTS_PER_SCAN = 64;

export class BackfillStep {
  /** Set if a pending key could not be read. The step then goes on with other work. */
  damage: unknown = undefined;
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly index: StoredIndex;
  private readonly reading: Reading;
  private readonly reader: DocumentReader;
  private readonly changed: Changed = { keys: new Set(), staleSlots: new Set() };
  private readonly changes = new Map<ByteText, { readonly slot: number; readonly change: IndexChange }>();
  private readonly finishedSlots: number[] = [];
  private maxCost = 0;
  private frontier: number;
  private position: Position | undefined;

  constructor(store: Store, state: KeyspaceState, index: StoredIndex, database: number) {
    this.store = store;
    this.state = state;
    this.index = index;
    this.frontier = index.frontier;
    this.position = index.position;
    const reading = (this.reading = new Reading(store));
    this.reader = new DocumentReader({
      reading,
      rows: index.rows,
      marks: state,
      database,
      nowMs: BEFORE_ALL_DEADLINES,
    });
  }

  /**
   * Returns the number of keys that it has checked. With `builds` it goes on to unbuilt slots, and otherwise it only
   * corrects pending keys. Requires: it begins in the tick of the constructor. Throws `EngineError`.
   */
  *run(builds: boolean, forMs: number): Sliced<number> {
    this.maxCost = COST_PER_MS * forMs;
    const { index } = this;
    index.changed = this.changed;
    try {
      if (builds) yield* this.buildSlots();
      else yield* this.correctPending();
      if (!index.isGone) this.write();
      return this.changes.size;
    } finally {
      index.changed = undefined;
      this.reading.close();
    }
  }

  private get isFull(): boolean {
    return this.reading.spent >= this.maxCost;
  }

  private *correctPending(): Sliced<void> {
    const { pending } = this.index;
    for (const [key, slot] of pending) {
      if (this.isFull) return;
      try {
        yield* this.checkKey(slot, key);
      } catch (error) {
        if (!isCorruption(error)) throw error;
        this.damage = error;
        // The other keys come first next time.
        if (pending.delete(key)) pending.set(key, slot);
        return;
      }
    }
  }

  private *buildSlots(): Sliced<void> {
    const { index } = this;
    if (this.position !== undefined && !(yield* this.buildSlot(this.position))) return;
    for (const slot of index.stale) {
      if (slot >= this.frontier || slot === this.finishedSlots[0]) continue;
      if (this.isFull || !(yield* this.buildSlot({ slot, phase: 'records' }))) return;
    }
    while (this.frontier < SLOT_COUNT && !this.isFull) {
      const slot = this.frontier;
      const end = this.endOfNewSlots();
      if (!(yield* end > slot ? this.buildNewSlots(end) : this.buildSlot({ slot, phase: 'records' }))) return;
    }
  }

  /** Returns the end of the slots from the frontier on that have no terms records, if the first of them has rows. */
  private endOfNewSlots(): number {
    const { frontier, index } = this;
    if (this.state.counts.inSlot(this.reader.options.database, frontier) === 0) return frontier;
    const last = Math.min(SLOT_COUNT, frontier + SLOTS_PER_SCAN);
    let end = frontier;
    while (end < last && index.totals.of(end, total.RECORDS) === 0) end++;
    return end;
  }

  /** Like `buildSlot`, with one cursor for all slots up to `end`. Opening one costs more than a few rows. */
  private *buildNewSlots(end: number): Sliced<boolean> {
    this.position = yield* this.checkRows({ firstSlot: this.frontier, endSlot: end }, false);
    while (this.frontier < (this.position?.slot ?? end)) this.finishedSlots.push(this.frontier++);
    return this.position === undefined;
  }

  /** Returns false if the step became full before the end of the slot. */
  private *buildSlot(from: Position): Sliced<boolean> {
    const { slot } = from;
    const { index, state, reader } = this;
    // Rows and records that have gone since the snapshot need no check, so the current counts may decide what to skip.
    const hasRecords = index.totals.of(slot, total.RECORDS) > 0;
    this.position = hasRecords && from.phase === 'records' ? yield* this.checkRecords(slot, from.after) : undefined;
    if (this.position === undefined && state.counts.inSlot(reader.options.database, slot) > 0) {
      const after = from.phase === 'rows' ? from.after : undefined;
      this.position = yield* this.checkRows({ firstSlot: slot, endSlot: slot + 1, after }, hasRecords);
    }
    if (this.position !== undefined) return false;
    if (index.stale.has(slot)) this.reading.spend(cost.STEP);
    this.finishedSlots.push(slot);
    if (slot === this.frontier) this.frontier++;
    return true;
  }

  /** Finds the terms records whose rows are gone. Returns where it stopped, or undefined at the end of the slot. */
  private *checkRecords(slot: number, after: ByteText | undefined): Sliced<Position | undefined> {
    const { reading, index } = this;
    const lower = recordKey(index.number, recordKind.TERMS, slot, after === undefined ? '' : `${after}\0`);
    const cursor = reading.cursor(lower, recordKey(index.number, recordKind.TERMS, slot + 1));
    while (yield* reading.run(() => reading.next(cursor))) {
      const key = latin1(cursor.key, RECORD_KEY_AT);
      yield* this.checkKey(slot, key);
      if (this.isFull) return { slot, phase: 'records', after: key };
    }
    reading.closeCursor(cursor);
    return undefined;
  }

  private *checkRows(range: ScanOptions, hasRecords: boolean): Sliced<Position | undefined> {
    const { reading } = this;
    const scan = new DocumentScan(this.reader, this.terms, range);
    const next = (): boolean => scan.next();
    while (yield* reading.run(next)) {
      const { key, slot } = scan;
      const read = this.kept(scan.read);
      if (hasRecords) yield* reading.run(() => this.compare(slot, key, read));
      else this.stage(slot, key, undefined, read);
      if (this.isFull) return { slot, phase: 'rows', after: key };
    }
    scan.close();
    return undefined;
  }

  private *checkKey(slot: number, key: ByteText): Sliced<void> {
    const read = this.kept(yield* this.reading.run(() => this.reader.read(key, this.terms)));
    yield* this.reading.run(() => this.compare(slot, key, read));
  }

  private readonly terms: TaskOf<Indexed> = (dueMs) => this.index.task(dueMs);

  /** Returns what was read for the key last, with a record that stays valid. */
  private kept(indexed = NOT_INDEXED): Indexed {
    return { ...indexed, record: indexed.record && pooledCopy(indexed.record) };
  }

  /** Throws `Miss`. */
  private compare(slot: number, key: ByteText, read: Indexed): void {
    this.reading.spend(cost.LOOKUP);
    const before = readTerms(this.reading, this.index, slot, key);
    this.stage(slot, key, before && pooledCopy(before), read);
  }

  private stage(slot: number, key: ByteText, before: Uint8Array | undefined, read: Indexed): void {
    const change = changeOf(this.index, key, before, read, this.reader.head.modifiedStamp);
    const { after } = change;
    this.changes.set(key, { slot, change });
    const terms = Math.max(
      before === undefined ? 0 : termCountOf(before),
      after === undefined ? 0 : termCountOf(after),
    );
    this.reading.spend((this.index.segments === undefined ? ENTRY_COST : cost.STEP) * (terms + 2));
  }

  private write(): void {
    const { store, index, frontier } = this;
    const { keys, staleSlots } = this.changed;
    const batch = store.newBatch();
    const changes = new IndexBatch(store);
    for (const [key, { slot, change }] of this.changes) {
      if (!keys.has(key) && !staleSlots.has(slot)) changes.putTerms(batch, index, slot, change);
    }
    changes.write(batch, [index], false);
    // The progress follows the entries in the log, so it never claims more than a restart finds.
    const position = this.position !== undefined && staleSlots.has(this.position.slot) ? undefined : this.position;
    const rebuilt = this.finishedSlots.filter((slot) => index.stale.has(slot) && !staleSlots.has(slot));
    if (frontier === index.frontier && position === index.position && rebuilt.length === 0) return;
    batch.clear();
    index.putProgress(batch, { frontier, position });
    // The write that made a slot stale may have been refused, but this step has left the slot out all the same.
    for (const slot of staleSlots) batch.put(recordKey(index.number, recordKind.STALE, slot), EMPTY);
    for (const slot of rebuilt) batch.delete(recordKey(index.number, recordKind.STALE, slot));
    store.write(batch);
    index.frontier = frontier;
    index.position = position;
    for (const slot of rebuilt) index.stale.delete(slot);
  }
}
