/**
 * The placement without a limit on the scatter width: consistent hashing with bounded loads (Mirrokni et al. 2016). It
 * starts from the current table, so that a change of members moves little more data than necessary. A cluster that release
 * 0.5 or an earlier one has founded uses it, so it must go on finding the tables of those releases balanced.
 *
 * 1. Keep the replicas that are still members and respect the spread over machines, racks and data centres.
 * 2. Fill in the missing replicas, clockwise on the ring, skipping members that have reached their load bound.
 * 3. Pull: a member far below its share takes the slots nearest to its tokens from members above theirs.
 * 4. Push: a member above its bound gives slots to members below their share, through a third member if necessary.
 *
 * Guarantees, besides those of placement.ts:
 * - A join moves at most 1.15 times the new member's share, and a departure at most 1.15 times what the member had.
 *   More may move if some rack must hold a replica of every slot, because other replicas must then change places too.
 */

import { must } from '../util/assert.ts';
import type { Machine } from './machines.ts';
import type { Member, MemberId } from './member.ts';
import { Ring, slotsNearest } from './ring.ts';
import { rackName, type Shares } from './share.ts';
import { type SlotTable, STEP_SLOTS, type Steps } from './slot-table.ts';
import { SLOT_COUNT } from '../schema/slot.ts';

/** The load bound of the fill step. It is tighter than the guarantee, because later steps add load. */
const FILL_BOUND = 1.01;

/** A member below this fraction of its share pulls slots. A smaller gap is not worth moving data for. */
const PULL_BELOW = 0.97;

/** A member above this multiple of its share pushes slots away. */
const PUSH_ABOVE = 1.03;

export function* placeEachSlot(shares: Shares, previous: SlotTable): Steps<MemberId[][]> {
  const plan = new Plan(shares);
  yield* plan.keepAll(previous);
  yield* plan.fill();
  yield* plan.pull();
  yield* plan.push();
  return plan.table;
}

/** A member with its limits and its load, while a plan is computed. */
interface Place {
  readonly member: Member;
  readonly machine: Machine;
  readonly rack: string;
  readonly rackCap: number;
  readonly dataCentreCap: number;
  /** The number of slots that the member should store. */
  readonly share: number;
  load: number;
}

class Plan {
  /** `keepAll` adds the row of each slot. */
  readonly table: MemberId[][] = [];
  private readonly shares: Shares;
  private readonly places = new Map<MemberId, Place>();
  private readonly ring: Ring;
  /** The members for which `passOn` has failed since the table last changed. */
  private readonly stuck = new Set<Place>();
  private visited = 0;

  constructor(shares: Shares) {
    this.shares = shares;
    this.ring = new Ring(shares.machines.flatMap(({ shards }) => shards));
    for (const machine of this.shares.machines) {
      const rack = rackName(machine);
      for (const member of machine.shards) {
        this.places.set(member.id, {
          member,
          machine,
          rack,
          rackCap: must(this.shares.caps.rack.get(rack), 'a cap for each rack'),
          dataCentreCap: must(this.shares.caps.dataCentre.get(machine.dataCentre), 'a cap for each data centre'),
          share: must(this.shares.perSlot.get(member.id), 'a share for each member with a weight') * SLOT_COUNT,
          load: 0,
        });
      }
    }
  }

  /** Counts one more slot that was looked at, and returns whether it ends a step. */
  private isStepOver(): boolean {
    return ++this.visited % STEP_SLOTS === 0;
  }

  *keepAll(previous: SlotTable): Steps {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (this.isStepOver()) yield;
      const replicas = previous[slot] ?? [];
      // Most slots have the replicas of the one before. Only a choice among too many depends on the loads.
      const isAlike = replicas === previous[slot - 1] && replicas.length <= this.shares.n;
      const row = isAlike ? (this.table[slot - 1] as MemberId[]).slice() : [];
      this.table.push(row);
      if (isAlike) for (const id of row) this.placeOf(id).load++;
      else this.keep(slot, replicas);
    }
  }

  private keep(slot: number, replicas: readonly MemberId[]): void {
    const row = this.table[slot] as MemberId[];
    for (const id of replicas.length > this.shares.n ? this.worthKeeping(replicas) : replicas) {
      const place = this.places.get(id);
      if (place === undefined || row.length === this.shares.n || !this.fits(slot, place)) continue;
      row.push(id);
      place.load++;
    }
  }

  /**
   * Orders the replicas of a slot that has too many: the coordinator, and then the least loaded. Lowering the replication
   * factor then copies little or nothing.
   */
  private worthKeeping(replicas: readonly MemberId[]): MemberId[] {
    const staying = replicas.filter((id) => this.places.has(id));
    const others = staying.splice(1).sort((a, b) => fullness(this.placeOf(a)) - fullness(this.placeOf(b)));
    return staying.concat(others);
  }

  /** Whether `place` may become a replica of the slot, replacing `leaving` if that is given. */
  private fits(slot: number, place: Place, leaving?: MemberId): boolean {
    let inRack = 0;
    let inDataCentre = 0;
    for (const id of this.table[slot] as MemberId[]) {
      if (id === place.member.id) return false;
      if (id === leaving) continue;
      const other = this.placeOf(id);
      if (other.machine === place.machine) return false;
      if (other.rack === place.rack) inRack++;
      if (other.machine.dataCentre === place.machine.dataCentre) inDataCentre++;
    }
    return inRack < place.rackCap && inDataCentre < place.dataCentreCap;
  }

  private placeOf(id: MemberId): Place {
    return must(this.places.get(id), 'replicas are members with weight');
  }

  *fill(): Steps {
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (this.isStepOver()) yield;
      const row = this.table[slot] as MemberId[];
      while (row.length < this.shares.n) {
        const place = this.candidate(slot) ?? this.makeRoom(slot);
        row.push(place.member.id);
        place.load++;
      }
    }
  }

  /** Returns the first member clockwise that fits and has room, or else the least loaded one that fits. */
  private candidate(slot: number): Place | undefined {
    let first: Place | undefined;
    let roomiest: Place | undefined;
    this.ring.walk(slot, (id) => {
      const place = this.placeOf(id);
      if (!this.fits(slot, place)) return false;
      if (place.load + 1 <= Math.max(1, place.share * FILL_BOUND)) {
        first = place;
        return true;
      }
      if (roomiest === undefined || fullness(place) < fullness(roomiest)) roomiest = place;
      return false;
    });
    return first ?? roomiest;
  }

  /** Used when no member fits beside the current replicas: replaces one of them, so that another member fits. */
  private makeRoom(slot: number): Place {
    const row = this.table[slot] as MemberId[];
    for (const leaving of row) {
      for (const place of this.places.values()) {
        if (row.includes(place.member.id) || !this.fits(slot, place, leaving)) continue;
        row.splice(row.indexOf(leaving), 1, place.member.id);
        const other = this.candidate(slot);
        if (other !== undefined && other.member.id !== leaving) {
          this.placeOf(leaving).load--;
          place.load++;
          return other;
        }
        row.splice(row.indexOf(place.member.id), 1, leaving);
      }
    }
    throw new Error(`no member fits slot ${slot}`);
  }

  *pull(): Steps {
    const poor = [...this.places.values()].filter((place) => place.load < place.share * PULL_BELOW - 1);
    poor.sort((a, b) => fullness(a) - fullness(b) || a.member.id - b.member.id);
    for (const place of poor) {
      // Take from one member until it is down to its share, then from the next. Neighbouring slots then keep the same
      // replicas, and clients see fewer slot ranges.
      const givers = [...this.places.values()].sort((a, b) => fullness(b) - fullness(a) || a.member.id - b.member.id);
      const turns = new Map(givers.map((giver, turn) => [giver.member.id, turn]));
      for (const slot of slotsNearest(place.member)) {
        if (place.load >= Math.floor(place.share)) break;
        if (this.isStepOver()) yield;
        const from = this.giverOf(slot, place, turns);
        if (from !== undefined) this.replace(slot, from, place);
      }
    }
  }

  /** Returns the replica of this slot that `place` should replace: the first in `turns` that is above its share. */
  private giverOf(slot: number, place: Place, turns: ReadonlyMap<MemberId, number>): Place | undefined {
    let giver: Place | undefined;
    let turn = Number.POSITIVE_INFINITY;
    for (const id of this.table[slot] as MemberId[]) {
      const replica = this.placeOf(id);
      const its = must(turns.get(id), 'every member has a position in the order of givers');
      if (its >= turn || replica.load <= replica.share || !this.fits(slot, place, id)) continue;
      giver = replica;
      turn = its;
    }
    return giver;
  }

  *push(): Steps {
    const rich = [...this.places.values()].filter((place) => isOver(place));
    rich.sort((a, b) => fullness(b) - fullness(a) || a.member.id - b.member.id);
    for (const place of rich) {
      for (const throughOther of [false, true]) {
        for (let slot = 0; slot < SLOT_COUNT && isOver(place); slot++) {
          if (this.isStepOver()) yield;
          if ((this.table[slot] as MemberId[]).includes(place.member.id)) this.give(slot, place, throughOther);
        }
      }
    }
  }

  /**
   * Gives a slot of `place` to a member below its share. With `throughOther`, the slot may go to any member that can
   * pass one of its own slots on to such a member.
   */
  private give(slot: number, place: Place, throughOther: boolean): void {
    let poorest: Place | undefined;
    for (const other of this.places.values()) {
      if (!this.fits(slot, other, place.member.id)) continue;
      if (throughOther && !isOver(other) && this.passOn(other)) {
        this.replace(slot, place, other);
        return;
      }
      if (!hasRoom(other)) continue;
      if (poorest === undefined || fullness(other) < fullness(poorest)) poorest = other;
    }
    if (poorest !== undefined) this.replace(slot, place, poorest);
  }

  /** Gives one slot of `place` to a member below its share. Returns false if no member can take one. */
  private passOn(place: Place): boolean {
    if (this.stuck.has(place)) return false;
    const poor = [...this.places.values()].filter((other) => other !== place && hasRoom(other));
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!(this.table[slot] as MemberId[]).includes(place.member.id)) continue;
      for (const other of poor) {
        if (!this.fits(slot, other, place.member.id)) continue;
        this.replace(slot, place, other);
        return true;
      }
    }
    this.stuck.add(place);
    return false;
  }

  private replace(slot: number, from: Place, to: Place): void {
    const row = this.table[slot] as MemberId[];
    row[row.indexOf(from.member.id)] = to.member.id;
    from.load--;
    to.load++;
    this.stuck.clear();
  }
}

/** Returns the member's load as a fraction of its share. */
function fullness(place: Place): number {
  return place.load / place.share;
}

/** Shares are rounded up. In a large cluster their fractions add up to many slots, which some members have to take. */
function hasRoom(place: Place): boolean {
  return place.load < place.share;
}

function isOver(place: Place): boolean {
  return place.load > Math.max(place.share * PUSH_ABOVE, place.share + 1);
}
