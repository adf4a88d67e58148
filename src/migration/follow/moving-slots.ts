/**
 * Decides which commands of a Redis Cluster can be applied as they come.
 *
 * Each master has its own stream, and there is no order between two streams. When a key moves, the RESTORE of its new
 * master and the DEL of its old one may arrive in either order, with other writes around them. So a slot is in one of
 * two states:
 *
 * ```
 * held by a master    the local keys of the slot are that master's, as of the applied offset of its stream
 *                     its commands are applied; a command or key of any other master makes the slot contested
 * contested           no command is applied; its keys are marked stale, and are read again from the cluster
 * ```
 *
 * A key is marked after each of its changes and read after each mark, so the last read finds its last state. A contested
 * slot is held again when it has settled (cluster-source.ts).
 */

import { latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT, slotOf } from '../../schema/slot.ts';

/** The first and the last slot. */
export type SlotRange = readonly [number, number];

export interface StaleKeys {
  readonly database: number;
  readonly keys: readonly Uint8Array[];
}

export class MovingSlots<Master> {
  /** The number of keys that have to be read again, and the bytes of their names. */
  staleKeys = 0;
  staleBytes = 0;
  /** Slots in which every local key has to be read again. */
  readonly staleSlots = new Set<number>();
  /** Slots that `beginSettling` has returned, and in which nothing was marked since. */
  private readonly settling = new Set<number>();
  private readonly holders = Array<Master | undefined>(SLOT_COUNT).fill(undefined);
  /** Names of keys, as Latin-1, by database. */
  private readonly stale = new Map<number, Set<string>>();
  /** The number of stale keys in each slot, including those that are being read. */
  private readonly staleInSlot = new Uint32Array(SLOT_COUNT);

  hold(master: Master, has: (slot: number) => boolean): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (has(slot)) this.holders[slot] = master;
  }

  holderOf(slot: number): Master | undefined {
    return this.holders[slot];
  }

  rangesOf(master: Master): SlotRange[] {
    const ranges: [number, number][] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (this.holders[slot] !== master) continue;
      const last = ranges.at(-1);
      if (last?.[1] === slot - 1) last[1] = slot;
      else ranges.push([slot, slot]);
    }
    return ranges;
  }

  /** Whether the master holds the slots of all these keys. */
  holds(master: Master, keys: readonly Uint8Array[]): boolean {
    return keys.every((key) => this.holders[slotOf(key, 0, key.length)] === master);
  }

  markStale({ database, keys }: StaleKeys): void {
    const names = this.stale.get(database) ?? new Set();
    this.stale.set(database, names);
    for (const key of keys) {
      const slot = slotOf(key, 0, key.length);
      const name = latin1(key);
      this.contest(slot);
      if (names.has(name)) continue;
      names.add(name);
      this.count(key, 1);
    }
  }

  /** The master has dropped all keys that it had in these slots. Slots that another master holds are not affected. */
  markDropped(master: Master, has: (slot: number) => boolean): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const holder = this.holders[slot];
      if (!has(slot) || (holder !== undefined && holder !== master)) continue;
      this.contest(slot);
      this.staleSlots.add(slot);
    }
  }

  /** Some stale keys of one database; undefined if there are none. They stay stale until `markFresh`. */
  someStale(limit: number): StaleKeys | undefined {
    for (const [database, names] of this.stale) {
      const keys: Uint8Array[] = [];
      for (const name of names) if (keys.push(Buffer.from(name, 'latin1')) === limit) break;
      if (keys.length > 0) return { database, keys };
    }
    return undefined;
  }

  /** The keys of `someStale` were read again. Requires: nothing was marked in between. */
  markFresh({ database, keys }: StaleKeys): void {
    for (const key of keys) if (this.stale.get(database)?.delete(latin1(key)) === true) this.count(key, -1);
  }

  /** Returns the contested slots that have nothing stale, and watches them for new marks. */
  beginSettling(): number[] {
    this.settling.clear();
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const isFresh = this.staleInSlot[slot] === 0 && !this.staleSlots.has(slot);
      if (this.holders[slot] === undefined && isFresh) this.settling.add(slot);
    }
    return [...this.settling];
  }

  /** Gives the slot to the master, unless something in it was marked since `beginSettling`. */
  settle(slot: number, master: Master): void {
    if (this.settling.delete(slot)) this.holders[slot] = master;
  }

  private contest(slot: number): void {
    this.holders[slot] = undefined;
    this.settling.delete(slot);
  }

  private count(key: Uint8Array, change: 1 | -1): void {
    const slot = slotOf(key, 0, key.length);
    this.staleInSlot[slot] = (this.staleInSlot[slot] as number) + change;
    this.staleKeys += change;
    this.staleBytes += change * (key.length + 1);
  }
}
