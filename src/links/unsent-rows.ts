/**
 * Reads this node's index of unsent rows (keyspace/linked/link-index.ts), and counts its entries by peer and slot. The
 * index covers every slot that the node stores, and not only those that it sends.
 *
 * Invariant: the index has no entry of a peer below that peer's `first`.
 */

import { SLOT_COUNT } from '../schema/slot.ts';
import { lookup, type Store } from '../engine/store.ts';
import { type Timers, tickEnd } from '../env/env.ts';
import { keyAfter } from '../keyspace/cells/elements.ts';
import { readUnsentKey, type UnsentListener, unsentKey } from '../keyspace/linked/link-index.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { firstKeys } from '../keyspace/rows/first-keys.ts';
import { slotOfHead } from '../keyspace/rows/row-key.ts';
import type { LinkedRows } from './linked-rows.ts';
import { Emitter } from '../util/emitter.ts';

/** How many entries are counted in one tick, and how many are read in search of the oldest. */
const COUNTED_PER_TICK = 2_000;
const OLDEST_PAGE = 16;

class Tally {
  readonly bySlot = new Int32Array(SLOT_COUNT);
  /** Scans begin here, so that they do not pass the tombstones of all the marks that were ever cleared. */
  first = 0;
  /** The lowest stamp that was marked since the search for the oldest entry began. */
  markedSince = Infinity;
  searching: Promise<number> | undefined = undefined;
}

export class UnsentRows {
  /** Called for each new mark. */
  readonly onMarked = new Emitter<[peer: CentreId, head: Uint8Array, since: number]>();
  /** False while the counts lack the entries of earlier runs. */
  isCounted = false;
  private readonly store: Store;
  private readonly timers: Timers;
  private readonly rows: Pick<LinkedRows, 'dropIfStale'>;
  private readonly tallies = new Map<CentreId, Tally>();

  constructor(options: { store: Store; timers: Timers; rows: Pick<LinkedRows, 'dropIfStale'> }) {
    this.store = options.store;
    this.timers = options.timers;
    this.rows = options.rows;
  }

  readonly listener: UnsentListener = (peer, head, oldSince, newSince) => {
    const tally = this.tallyOf(peer);
    const slot = slotOfHead(head);
    tally.bySlot[slot] = (tally.bySlot[slot] as number) + Number(newSince !== 0) - Number(oldSince !== 0);
    if (newSince === 0) return;
    tally.first = Math.min(tally.first, newSince);
    tally.markedSince = Math.min(tally.markedSince, newSince);
    this.onMarked.emit(peer, head, newSince);
  };

  /** Counts the entries of earlier runs. Requires: `listener` is installed in this tick. Rejects with an `EngineError`. */
  async countStored(): Promise<void> {
    const cursor = this.store.cursor({ lower: unsentKey(0, 0), upper: endOf(0xffff_ffff) });
    try {
      for (let step = cursor.next(), seen = 1; step !== lookup.ABSENT; step = cursor.next(), seen++) {
        if (step === lookup.MISS) await cursor.load();
        else this.add(cursor.key, 1);
        if (seen % COUNTED_PER_TICK === 0) await tickEnd(this.timers);
      }
    } finally {
      cursor.close();
      this.isCounted = true;
    }
  }

  /** The number of entries for a peer in the slots that `isWanted` selects. */
  count(peer: CentreId, isWanted: (slot: number) => boolean = () => true): number {
    const bySlot = this.tallies.get(peer)?.bySlot ?? [];
    let count = 0;
    for (let slot = 0; slot < bySlot.length; slot++) {
      if ((bySlot[slot] as number) > 0 && isWanted(slot)) count += bySlot[slot] as number;
    }
    return count;
  }

  /** Returns the next entries for a peer, oldest first. Rejects with an `EngineError`. */
  page(peer: CentreId, after: Uint8Array | undefined, most: number): Promise<Uint8Array[]> {
    const first = Math.min(this.tallyOf(peer).first, Number.MAX_SAFE_INTEGER);
    const lower = after === undefined ? unsentKey(peer, first) : keyAfter(after);
    return firstKeys(this.store, { lower, upper: endOf(peer) }, most);
  }

  /**
   * Resolves to a stamp below which this node has no unsent change for the peer at that moment, or to Infinity if it
   * has none at all. Rejects with an `EngineError`.
   */
  oldest(peer: CentreId): Promise<number> {
    const tally = this.tallyOf(peer);
    tally.searching ??= this.search(peer, tally).finally(() => (tally.searching = undefined));
    return tally.searching;
  }

  /** Deletes an entry if its row no longer has the mark, because it was flushed or its slot has moved away. */
  async dropIfStale(entry: Uint8Array): Promise<boolean> {
    const isDropped = await this.rows.dropIfStale(entry);
    if (isDropped) this.add(entry, -1);
    return isDropped;
  }

  private async search(peer: CentreId, tally: Tally): Promise<number> {
    tally.markedSince = Infinity;
    const found = await this.firstValid(peer);
    tally.first = Math.min(found, tally.markedSince);
    // A mark that replaces an equal stale entry is counted twice. An empty index corrects that.
    if (tally.first === Infinity && this.isCounted) tally.bySlot.fill(0);
    return tally.first;
  }

  private async firstValid(peer: CentreId): Promise<number> {
    for (let after: Uint8Array | undefined; ;) {
      const entries = await this.page(peer, after, OLDEST_PAGE);
      for (const entry of entries) if (!(await this.dropIfStale(entry))) return readUnsentKey(entry).since;
      if (entries.length < OLDEST_PAGE) return Infinity;
      after = entries.at(-1);
      await tickEnd(this.timers);
    }
  }

  private add(entry: Uint8Array, count: number): void {
    const { peer, head } = readUnsentKey(entry);
    const { bySlot } = this.tallyOf(peer);
    bySlot[slotOfHead(head)] = (bySlot[slotOfHead(head)] as number) + count;
  }

  private tallyOf(peer: CentreId): Tally {
    let tally = this.tallies.get(peer);
    if (tally === undefined) this.tallies.set(peer, (tally = new Tally()));
    return tally;
  }
}

function endOf(peer: CentreId): Uint8Array {
  return unsentKey(peer, Number.MAX_SAFE_INTEGER, Uint8Array.of(0xff));
}
