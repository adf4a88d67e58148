/**
 * Tracks, for each member, the slots in which it may have missed writes. Such a slot is *open* for that member until
 * the member has been compared with another replica. These events open slots:
 *
 * ```
 * event                           opened for                  reason
 * this node gains a slot          its other replicas          a move ends when only a majority has each row
 * this node has crashed           all other replicas          writes were in flight, and hints may not have been stored
 * a replica is removed while down the remaining replicas      the hints that it stored are lost
 * a lease of many slots ends      their other replicas        hints do not carry the rows of journal entries
 * a write or a hint is dropped    its target, for that slot   nothing else would deliver the write
 * ```
 *
 * The durable value "open-slots" is `u8 1 | repeated: u32 member | slots`, with `slots` as in replica/slot-list.ts. It
 * is written at a clean stop, and is empty while the node runs. If it is absent, empty or of another format version,
 * every slot is opened.
 *
 * The class is pure. Invariant: a slot stays open for a member until `close` is called for the slot, the member no
 * longer owns the slot, the slot has no other replica, or this node joins another cluster.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { changedStretches, stretchesIn, stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { readSlots, slotCount, type SlotRange, writeSlots } from '../replica/slot-list.ts';

const VERSION = 1;

/** Two replicas that must be compared in these slots. */
export interface Pair {
  /** The replica that may lack rows. */
  readonly member: MemberId;
  /** The replica with which `member` is compared: this node if it owns the slots, or else another reachable replica. */
  readonly against: MemberId;
  /** In ascending order. */
  readonly slots: readonly number[];
}

export class OpenSlots {
  private readonly byMember = new Map<MemberId, Uint8Array>();

  /** The number of slots that await a comparison, summed over all members. */
  get size(): number {
    let size = 0;
    for (const slots of this.byMember.values()) size += slotCount(rangesOf(slots));
    return size;
  }

  get isEmpty(): boolean {
    return this.byMember.size === 0;
  }

  get members(): readonly MemberId[] {
    return [...this.byMember.keys()];
  }

  /** Returns the slots that await a comparison of any member for which `isThere` is true. The ranges may overlap. */
  ranges(isThere: (member: MemberId) => boolean): SlotRange[] {
    return [...this.byMember].flatMap(([member, open]) => (isThere(member) ? rangesOf(open) : []));
  }

  has(member: MemberId): boolean {
    return this.byMember.has(member);
  }

  open(member: MemberId, from: number, end = from + 1): void {
    let slots = this.byMember.get(member);
    if (slots === undefined) this.byMember.set(member, (slots = new Uint8Array(SLOT_COUNT)));
    slots.fill(1, from, end);
  }

  /**
   * Marks `slots` as awaiting a comparison of `member`. A slot that the member neither owns nor is gaining is skipped,
   * because it could never be compared.
   */
  openOwned(member: MemberId, slots: readonly SlotRange[], topology: Topology | undefined): void {
    if (topology === undefined) return;
    for (const { from, end, entry } of stretchesIn(topology.slots, slots))
      if (distinctReplicas(entry.replicas).includes(member)) this.open(member, from, end);
  }

  /** Marks all slots that this node stores as needing a comparison with each of their other replicas. */
  openAll({ slots }: Topology, self: MemberId): void {
    for (const { from, end, entry } of stretchesOf(slots)) {
      const { current } = entry.replicas;
      if (current.includes(self)) for (const id of current) if (id !== self) this.open(id, from, end);
    }
  }

  /**
   * Removes `slots` from those that await a comparison of `member`. The caller does so when the comparison begins, and
   * adds the slots again if the comparison fails.
   */
  close(member: MemberId, slots: readonly number[]): void {
    const open = this.byMember.get(member);
    if (open === undefined) return;
    for (const slot of slots) open[slot] = 0;
    if (!open.includes(1)) this.byMember.delete(member);
  }

  clear(): void {
    this.byMember.clear();
  }

  /**
   * Marks the slots that need a comparison after a topology change. `isGone` says whether a member is down. If a member
   * is removed from a slot while it is down, the hints that it stores are lost.
   */
  follow(next: Topology, previous: Topology, self: MemberId, isGone: (id: MemberId) => boolean): void {
    for (const { from, end, entry, before } of changedStretches(next.slots, previous.slots)) {
      if (entry.since === before.since) continue;
      const { current, incoming } = entry.replicas;
      // A slot that is still moving is marked for comparison only when its move ends.
      if (incoming.length > 0 || !current.includes(self)) continue;
      // If this node missed the topology in which the move began, it may have lost and regained the slot meanwhile.
      const isGained = !before.replicas.current.includes(self) || before.replicas.incoming.length === 0;
      const lost = before.replicas.current.filter((id) => !current.includes(id));
      if (!isGained && !lost.some(isGone)) continue;
      // A replica was removed while it was down, so its hints are lost and the remaining replicas must be compared. Of
      // each pair, the one with the lower id does that. A node that has gained the slot compares itself with all
      // others.
      for (const id of current) if (id !== self && (isGained || self < id)) this.open(id, from, end);
    }
    this.closeLost(next);
  }

  /**
   * Cancels the pending comparisons of each member in slots of which it is no longer a replica. The member may never be
   * reachable again, so they would stay pending forever.
   */
  closeLost({ slots }: Topology): void {
    for (const [member, open] of this.byMember) {
      for (const { from, end, entry } of stretchesOf(slots)) {
        const { current, incoming } = entry.replicas;
        if (!current.includes(member) && !incoming.includes(member)) open.fill(0, from, end);
      }
      this.close(member, []);
    }
  }

  /**
   * Chooses the next comparison for `member`: at most `limit` of the slots in which it may have missed writes, and the
   * replica to compare it with. Returns undefined if each of those slots is moving or has no other reachable replica.
   */
  next(member: MemberId, topology: Topology, view: PairView, limit: number): Pair | undefined {
    const open = this.byMember.get(member);
    if (open === undefined) return undefined;
    let against: MemberId | undefined;
    const slots: number[] = [];
    for (const { from, end, entry } of stretchesIn(topology.slots, rangesOf(open))) {
      const { current, incoming } = entry.replicas;
      if (slots.length === limit) break;
      if (incoming.length > 0 || !current.includes(member)) continue;
      const others = current.filter((id) => id !== member);
      if (others.length === 0) open.fill(0, from, end);
      const other = others.includes(view.self) ? view.self : others.find((id) => view.isHealthy(id));
      against ??= other;
      if (other === undefined || other !== against) continue;
      for (let slot = from; slot < end && slots.length < limit; slot++) slots.push(slot);
    }
    this.close(member, []);
    return against === undefined ? undefined : { member, against, slots };
  }

  /** Encodes the slots that await a comparison, so that a clean shutdown can store them. */
  encode(): Uint8Array {
    const writer = new ByteWriter().u8(VERSION);
    for (const [member, open] of this.byMember) {
      writer.u32(member);
      writeSlots(writer, rangesOf(open));
    }
    return writer.finish();
  }

  /**
   * Restores the slots that awaited a comparison at the last shutdown. Returns false if that shutdown was not clean.
   */
  load(value: Uint8Array | undefined): boolean {
    if (value === undefined || value[0] !== VERSION) return false;
    try {
      const reader = new ByteReader(value.subarray(1));
      while (reader.left > 0) {
        const member = reader.u32();
        for (const { from, end } of readSlots(reader)) this.open(member, from, end);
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

function rangesOf(open: Uint8Array): SlotRange[] {
  const ranges: SlotRange[] = [];
  for (let from = open.indexOf(1); from >= 0;) {
    const closed = open.indexOf(0, from);
    const end = closed < 0 ? open.length : closed;
    ranges.push({ from, end });
    from = open.indexOf(1, end);
  }
  return ranges;
}
