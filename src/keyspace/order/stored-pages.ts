/**
 * Reads the keys of a range from the entries of one snapshot. It reads a key's row only if the entry is not enough: if
 * its slot is stale, if some key of this node has expired and is not removed yet, or if the query needs types.
 */

import { readU16 } from '../../util/big-endian.ts';
import type { Cursor, Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type Buckets, NOT_ASKED } from '../rows/buckets.ts';
import { keyText } from '../rows/row-key.ts';
import { MAX_PASSED, Reading, type Sliced } from '../rows/reading.ts';
import { mayHaveDueRows } from '../rows/deadline-index.ts';
import { rowType, type RowType, shownType } from '../rows/head.ts';
import type { KeyspaceState } from '../rows/keyspace-state.ts';
import type { KeyPage, KeyPages, OrderedQuery } from './key-range.ts';
import { lookUpSome } from './live-heads.ts';
import { entryBounds, headOfEntry } from './order-keys.ts';

/** A page ends early after this many entries, which may all be of other slots, or this many bytes of keys. */
const MAX_PAGE_ENTRIES = 4_096;
const MAX_PAGE_BYTES = 256 * 1024;

export interface StoredQuery extends OrderedQuery {
  /** The physical database. */
  readonly database: number;
  /** Deadlines up to this time have passed. */
  readonly expiryMs: number;
  /** The slots whose keys are wanted. The default is all. */
  readonly buckets?: Buckets;
}

interface Candidate {
  readonly key: ByteText;
  type: RowType;
}

export class StoredPages implements KeyPages {
  private readonly state: KeyspaceState;
  private readonly stale: Uint8Array | undefined;
  private readonly query: StoredQuery;
  private readonly readsEveryRow: boolean;
  private readonly reading: Reading;
  private readonly cursor: Cursor;

  /** `stale` is nonzero for each stale slot. */
  constructor(store: Store, state: KeyspaceState, stale: Uint8Array | undefined, query: StoredQuery) {
    this.state = state;
    this.stale = stale;
    this.query = query;
    this.readsEveryRow = query.needsTypes || mayHaveDueRows(store, state, query.expiryMs);
    this.reading = new Reading(store);
    const { lower, upper } = entryBounds(query.database, query.range);
    // It sees what the snapshot does. But only a cursor without one lets later cursors skip the tombstones that it has
    // passed, which a range that is consumed like a queue depends on.
    this.cursor = store.cursor({ lower, upper, reverse: query.reverse, mostPassed: MAX_PASSED });
  }

  /** Throws `EngineError`. */
  *next(count: number): Sliced<KeyPage> {
    const { reading, cursor } = this;
    const keys: Candidate[] = [];
    const unsure = new Map<Uint8Array, Candidate>();
    let entries = 0;
    let bytes = 0;
    const last = yield* reading.run(() => {
      while (reading.next(cursor)) {
        const entry = cursor.key;
        const slot = readU16(cursor.value, 0);
        if (this.mayHaveKeys(slot)) {
          const candidate = { key: keyText(entry, entry.length), type: rowType.STRING };
          keys.push(candidate);
          bytes += entry.length;
          if (this.readsEveryRow || this.isStale(slot)) unsure.set(headOfEntry(entry, slot), candidate);
        }
        const isFull = keys.length >= count || ++entries >= MAX_PAGE_ENTRIES || bytes >= MAX_PAGE_BYTES;
        if (isFull) return keyText(entry, entry.length);
      }
      return undefined;
    });
    if (unsure.size === 0) return { keys, last };
    yield* this.readTypes(unsure);
    return { keys: keys.filter(({ type }) => type !== rowType.DELETED), last };
  }

  close(): void {
    this.cursor.close();
    this.reading.close();
  }

  private isStale(slot: number): boolean {
    return this.stale !== undefined && this.stale[slot] !== 0;
  }

  private mayHaveKeys(slot: number): boolean {
    const { buckets, database } = this.query;
    if (buckets?.ofSlot[slot] === NOT_ASKED) return false;
    return !this.isStale(slot) || this.state.counts.inSlot(database, slot) > 0;
  }

  /** Gives each candidate the type of its row, or DELETED if the key does not exist. */
  private *readTypes(byHead: ReadonlyMap<Uint8Array, Candidate>): Sliced<void> {
    const { expiryMs } = this.query;
    for (const heads = new Set(byHead.keys()); ;) {
      const miss = lookUpSome(this.reading, this.state, heads, (key, head) => {
        const exists = head !== undefined && (head.expiresAtMs === 0 || head.expiresAtMs > expiryMs);
        (byHead.get(key) as Candidate).type = exists ? shownType(head.type) : rowType.DELETED;
      });
      if (heads.size === 0) return;
      yield miss?.load();
    }
  }
}
