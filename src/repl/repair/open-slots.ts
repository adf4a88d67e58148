/**
 * The slots of which a member may lack rows that other owners have, until it was compared with one of them.
 *
 * ```
 * this node gains a slot            every other owner of it      it ends a move when a majority has each row
 * this node was not stopped cleanly every other owner of its slots   writes were under way, hints perhaps not kept
 * an owner left and is gone         the owners that remain       hints that it had kept are gone too
 * a wide journal is over            every other owner of its slots   hints do not bring the rows of entries
 * a write or hint was given up      its target, that slot; also if it loses the slot, until that move is over
 * ```
 *
 * Durable value "open-slots": `u8 1 | repeated: u32 member | slots` (as in slot-list.ts), written at a clean stop.
 * Empty while a node runs. Absent, empty or of another version: everything is open.
 *
 * Pure. Invariant: a slot leaves only by `close`, or when the member or the node that would compare it is no owner.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners } from '../../cluster/owners.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { readSlots, slotRanges, writeSlots } from '../owner/slot-list.ts';

const VERSION = 1;

/** Two owners whose lists of these slots are to be compared. */
export interface Pair {
  /** Which may lack rows. */
  readonly member: MemberId;
  /** Which has them, or lacks others. This node, if it is an owner. */
  readonly against: MemberId;
  /** Ascending. */
  readonly slots: readonly number[];
}

export class OpenSlots {
  private readonly byMember = new Map<MemberId, Uint8Array>();

  /** Number of slots, counted for each member. */
  get size(): number {
    let size = 0;
    for (const slots of this.byMember.values()) size += sumOf(slots);
    return size;
  }

  get isEmpty(): boolean {
    return this.byMember.size === 0;
  }

  get members(): readonly MemberId[] {
    return [...this.byMember.keys()];
  }

  /** The slots that are open at any of the members that `isThere`, perhaps several times. */
  slots(isThere: (member: MemberId) => boolean): number[] {
    return [...this.byMember].flatMap(([member, open]) => (isThere(member) ? slotsOf(open) : []));
  }

  has(member: MemberId): boolean {
    return this.byMember.has(member);
  }

  open(member: MemberId, slot: number): void {
    let slots = this.byMember.get(member);
    if (slots === undefined) this.byMember.set(member, (slots = new Uint8Array(SLOT_COUNT)));
    slots[slot] = 1;
  }

  /** Opens those of the slots that the member owns or is gaining. Any other slot could never be compared. */
  openOwned(member: MemberId, slots: Iterable<number>, topology: Topology | undefined): void {
    for (const slot of slots) {
      const owners = topology?.slots[slot]?.owners;
      if (owners !== undefined && distinctOwners(owners).includes(member)) this.open(member, slot);
    }
  }

  /** Opens every slot that this node shares with others. */
  openAll({ slots }: Topology, self: MemberId): void {
    for (const [slot, { owners }] of slots.entries()) {
      if (!owners.current.includes(self)) continue;
      for (const id of owners.current) if (id !== self) this.open(id, slot);
    }
  }

  /** These slots were compared. */
  close(member: MemberId, slots: readonly number[]): void {
    const open = this.byMember.get(member);
    if (open === undefined) return;
    for (const slot of slots) open[slot] = 0;
    if (sumOf(open) === 0) this.byMember.delete(member);
  }

  clear(): void {
    this.byMember.clear();
  }

  /** Opens what the changes of a document call for. `isGone`: the member will not deliver the hints that it has kept. */
  follow(next: Topology, previous: Topology, self: MemberId, isGone: (id: MemberId) => boolean): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const entry = next.slots[slot] as SlotEntry;
      const before = previous.slots[slot] as SlotEntry;
      if (entry === before || entry.since === before.since) continue;
      const { current, incoming } = entry.owners;
      // The others are compared with when the move is over.
      if (incoming.length > 0 || !current.includes(self)) continue;
      // Without the document in which its move began: it may have been lost and gained again in between.
      const isGained = !before.owners.current.includes(self) || before.owners.incoming.length === 0;
      const lost = before.owners.current.filter((id) => !current.includes(id));
      if (!isGained && !lost.some(isGone)) continue;
      // Of two owners that both remain, one is enough to compare them.
      for (const id of current) if (id !== self && (isGained || self < id)) this.open(id, slot);
    }
    for (const member of this.members) this.closeLost(member, next);
  }

  /** Forgets slots that the member does not own any more: it may be gone for good. */
  private closeLost(member: MemberId, { slots }: Topology): void {
    const lost: number[] = [];
    for (const [slot, { owners }] of slots.entries()) {
      if (!owners.current.includes(member) && !owners.incoming.includes(member)) lost.push(slot);
    }
    this.close(member, lost);
  }

  /**
   * The next slots to compare at a member, at most `limit`; undefined: there are none now, because they move or nobody
   * is there to compare with.
   */
  next(member: MemberId, topology: Topology, view: PairView, limit: number): Pair | undefined {
    const open = this.byMember.get(member);
    if (open === undefined) return undefined;
    let against: MemberId | undefined;
    const slots: number[] = [];
    for (let slot = open.indexOf(1); slot >= 0 && slots.length < limit; slot = open.indexOf(1, slot + 1)) {
      const { current, incoming } = (topology.slots[slot] as SlotEntry).owners;
      if (incoming.length > 0 || !current.includes(member)) continue;
      const others = current.filter((id) => id !== member);
      if (others.length === 0) open[slot] = 0;
      const other = others.includes(view.self) ? view.self : others.find((id) => view.isHealthy(id));
      if (other === undefined) continue;
      against ??= other;
      if (other === against) slots.push(slot);
    }
    this.close(member, []);
    return against === undefined ? undefined : { member, against, slots };
  }

  /** The value to store at a clean stop. */
  encode(): Uint8Array {
    const writer = new ByteWriter().u8(VERSION);
    for (const [member, open] of this.byMember) {
      writer.u32(member);
      writeSlots(writer, slotRanges(slotsOf(open)));
    }
    return writer.finish();
  }

  /** Opens what an earlier run has stored. False: it was not stopped cleanly, so that everything must be opened. */
  load(value: Uint8Array | undefined): boolean {
    if (value === undefined || value[0] !== VERSION) return false;
    try {
      const reader = new ByteReader(value.subarray(1));
      while (reader.left > 0) {
        const member = reader.u32();
        for (const { from, end } of readSlots(reader)) {
          for (let slot = from; slot < end; slot++) this.open(member, slot);
        }
      }
      return true;
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      return false;
    }
  }
}

export interface PairView {
  readonly self: MemberId;
  isHealthy(id: MemberId): boolean;
}

function slotsOf(open: Uint8Array): number[] {
  const slots: number[] = [];
  for (let slot = open.indexOf(1); slot >= 0; slot = open.indexOf(1, slot + 1)) slots.push(slot);
  return slots;
}

function sumOf(slots: Uint8Array): number {
  let sum = 0;
  for (const one of slots) sum += one;
  return sum;
}
