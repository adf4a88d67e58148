/**
 * The ordered prefixes of one node: which keys have entries, and which entries can be trusted. It keeps its own list of
 * the prefixes, in the same log as the entries, so that after a restart the first write already updates them.
 *
 * Invariants:
 * - Every counted row of a built prefix has an entry.
 * - Every entry belongs to a counted row, unless its slot is stale.
 */

import { type Bytes, compareBytes, copyOf, EMPTY, latin1 } from '../../util/bytes.ts';
import { Emitter } from '../../util/emitter.ts';
import { readU16 } from '../../util/big-endian.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { type Batch, lookup, type Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { KeyspaceState } from '../rows/keyspace-state.ts';
import { databaseStart, slotOfHead, SYSTEM_DATABASE, escapedPrefix, hasPrefix } from '../rows/row-key.ts';
import type { OrderHook } from '../rows/row-writer.ts';
import {
  containsRange,
  intersection,
  isEmptyRange,
  type KeyRange,
  outermost,
  rangeOfPrefix,
  rangesWithout,
} from './key-range.ts';
import { ENTRIES, entryBounds, ORDER_END, PREFIXES, prefixKey, putEntry, STALE_SLOTS } from './order-keys.ts';
import { StaleSlots } from './stale-slots.ts';
import { type StoredQuery, StoredPages } from './stored-pages.ts';

/** The positions of a backfill that has not begun, and of one that has ended. */
const START = databaseStart(0, 0);
export const BUILT = EMPTY;

export class KeyOrder implements OrderHook {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly stale = new StaleSlots();
  /** Called when there is something to build or to sweep, possibly in the middle of a write. */
  readonly onWork = new Emitter();
  /** Grows whenever entries are deleted in bulk. What a backfill has read before that is void. */
  generation = 0;
  /** While a backfill reads, the names of the rows that writes have deleted since its snapshot. */
  deleted: Set<string> | undefined = undefined;
  /** For each prefix, the physical key at which its backfill goes on. */
  private positions = new Map<ByteText, Uint8Array>();
  /** The outermost prefixes, as they appear in head keys. */
  private covered: readonly Uint8Array[] = [];
  private built: readonly KeyRange[] = [];

  constructor(store: Store, state: KeyspaceState) {
    this.store = store;
    this.state = state;
  }

  /** Reads the prefixes and the stale slots. Requires: no row has been written yet. Rejects with an `EngineError`. */
  async load(): Promise<void> {
    const positions = new Map<ByteText, Uint8Array>();
    const cursor = this.store.cursor({ lower: PREFIXES, upper: ORDER_END });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else if (compareBytes(cursor.key, STALE_SLOTS) >= 0) this.stale.add(readU16(cursor.key, STALE_SLOTS.length));
        else positions.set(latin1(cursor.key, PREFIXES.length), copyOf(cursor.value));
      }
    } finally {
      cursor.close();
    }
    this.install(positions);
  }

  /** Makes these the ordered prefixes, and deletes the entries of all other keys. Throws `EngineError`. */
  follow(prefixes: readonly ByteText[]): void {
    const wanted = new Set(prefixes);
    const removed = [...this.positions.keys()].filter((prefix) => !wanted.has(prefix));
    if (removed.length === 0 && wanted.size === this.positions.size) return;
    if (wanted.size === 0) {
      this.startOver([]);
      return;
    }
    const { counts } = this.state;
    const batch = this.store.newBatch();
    // A repair may have lost the prefixes, but not their entries.
    if (this.positions.size === 0) batch.deleteRange(ENTRIES, PREFIXES);
    for (const prefix of removed) batch.delete(prefixKey(prefix));
    for (const range of outermost(removed).flatMap((prefix) => rangesWithout(prefix, prefixes))) {
      for (const database of counts.databases) this.deleteEntries(batch, database, range);
    }
    const hasRows = counts.databases.some((database) => counts.total(database) > 0);
    const positions = new Map<ByteText, Uint8Array>();
    for (const prefix of wanted) {
      const known = this.positions.get(prefix);
      const position = !hasRows || this.isBuilt(rangeOfPrefix(prefix)) ? BUILT : (known ?? START);
      if (position !== known) batch.put(prefixKey(prefix), position);
      positions.set(prefix, position);
    }
    this.store.write(batch, removed.length > 0);
    this.generation++;
    this.install(positions);
  }

  /** Whether the range lies within a prefix whose backfill has ended. */
  isBuilt(range: KeyRange): boolean {
    return this.built.some((built) => containsRange(built, range));
  }

  /** Returns the keys of a snapshot. Requires: the range is built. */
  pages(query: StoredQuery): StoredPages {
    return new StoredPages(this.store, this.state, this.stale.copy(), query);
  }

  /** Returns the part of the range, from where a walk begins, that lies within a built prefix. */
  leadingPart(range: KeyRange, reverse: boolean): KeyRange | undefined {
    for (const built of this.built) {
      const part = intersection(range, built);
      if (!isEmptyRange(part) && (reverse ? part.to === range.to : part.from === range.from)) return part;
    }
    return undefined;
  }

  /** Returns the share of the slots that the prefix's backfill has passed. It is 1 only if the prefix is built. */
  progressOf(prefix: ByteText): number {
    if (this.isBuilt(rangeOfPrefix(prefix))) return 1;
    let slots = 0;
    for (const [outer, position] of this.positions) {
      if (prefix.startsWith(outer)) slots = Math.max(slots, slotOfHead(position));
    }
    return Math.min(slots, SLOT_COUNT - 1) / SLOT_COUNT;
  }

  /** Returns the backfill that comes next. That of a prefix also builds the prefixes that begin with it. */
  nextUnbuilt(): { readonly prefix: ByteText; readonly position: Uint8Array } | undefined {
    for (const prefix of outermost(this.positions.keys())) {
      const position = this.positions.get(prefix) as Uint8Array;
      if (position.length > 0) return { prefix, position };
    }
    return undefined;
  }

  /** Records that the prefix's rows below `position` have their entries. Throws `EngineError`. */
  advance(prefix: ByteText, position: Uint8Array): void {
    const batch = this.store.newBatch();
    batch.put(prefixKey(prefix), position);
    this.store.write(batch);
    this.positions.set(prefix, position);
    if (position === BUILT) this.install(this.positions);
  }

  putKey(batch: Batch, head: Bytes, start: number, end: number, isLive: boolean): void {
    if (head[start + 2] === SYSTEM_DATABASE) return;
    for (const prefix of this.covered) {
      if (!hasPrefix(head, end, prefix, start)) continue;
      putEntry(batch, head, start, end, isLive);
      if (!isLive) this.deleted?.add(latin1(head, start, end));
      return;
    }
  }

  putFlush(batch: Batch, database: number): void {
    this.generation++;
    this.deleteEntries(batch, database, rangeOfPrefix(''));
  }

  markStale(slots: readonly number[]): void {
    this.stale.mark(this.store, slots);
    this.onWork.emit();
  }

  rebuild(): void {
    this.startOver([...this.positions.keys()]);
  }

  private startOver(prefixes: readonly ByteText[]): void {
    const batch = this.store.newBatch();
    batch.deleteRange(ENTRIES, ORDER_END);
    for (const prefix of prefixes) batch.put(prefixKey(prefix), START);
    this.store.write(batch, true);
    this.generation++;
    this.stale.clear();
    this.install(new Map(prefixes.map((prefix) => [prefix, START])));
  }

  private deleteEntries(batch: Batch, database: number, range: KeyRange): void {
    const { lower, upper } = entryBounds(database, range);
    batch.deleteRange(lower, upper);
  }

  private install(positions: Map<ByteText, Uint8Array>): void {
    const prefixes = [...positions.keys()];
    this.positions = positions;
    this.covered = outermost(prefixes).map(escapedPrefix);
    this.built = outermost(prefixes.filter((prefix) => positions.get(prefix)?.length === 0)).map(rangeOfPrefix);
    this.state.order = prefixes.length === 0 ? undefined : this;
    this.onWork.emit();
  }
}
