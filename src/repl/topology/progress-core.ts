/**
 * Counts how far a rebalance has come, and estimates the bytes and the time that are left. The class is pure.
 *
 * The sizes of the slots are estimates from a sample. They are corrected by the ratio between what the finished moves
 * have really copied and what was estimated for them. Every member takes the totals from the rebalancer's reports, so
 * that it can continue counting if it becomes the rebalancer.
 */

import type { MemberId } from '../../cluster/member.ts';
import { sameMembers } from '../../cluster/replicas.ts';
import { layoutText } from '../../cluster/steering.ts';
import { changedStretches, countMoving } from '../../cluster/slot-stretches.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { bytesToCopy, obstaclesTo, type RebalancePlan, type SlotBytes, transfersLeft } from './rebalance-plan.ts';
import type { RebalanceReport, RebalanceState } from './rebalance-report.ts';

/** The rate is the mean over this long, which spans several batches of moves. */
const RATE_WINDOW_MS = 20_000;

/** A rate that was measured over a shorter time than this is not used for the time left. */
const MIN_WINDOW_MS = 1_000;

/** The sample counts as much as finished moves of this fraction of the remaining bytes. */
const SAMPLE_WEIGHT = 0.02;

/** What the rebalancer knows about the work that is left. */
export interface Outlook {
  readonly topology: Topology;
  readonly isHealthy: (id: MemberId) => boolean;
  /** Undefined until the rebalancer has a plan for the document's layout. */
  readonly plan: RebalancePlan | undefined;
  /** Whether a plan for exactly these replicas has found nothing to move. */
  readonly isBalanced: boolean;
  /** The number of moving slots whose copying is done. */
  readonly copiedSlots: number;
}

/** The moves that have not ended in the topology, summed up. */
interface Remainder {
  readonly slots: number;
  /** Of these, the slots that are moving now, and those that wait for the members in `waitsFor`. */
  readonly moving: number;
  readonly blocked: number;
  readonly waitsFor: readonly MemberId[];
  /** By the uncorrected estimates. */
  readonly bytes: number;
}

/** The totals of this process at one moment. Unlike the counts of a report, they do not begin anew. */
interface Reading {
  readonly atMs: number;
  readonly bytes: number;
  readonly slots: number;
}

export class ProgressCore {
  /** The epoch in which this node saw the layout change. Earlier reports are about another rebalance. */
  private sinceEpoch = 0;
  private finished = { slots: 0, bytes: 0 };
  /** The real and the estimated bytes of the moves that this node has finished with the estimates in `slotBytes`. */
  private checked = { real: 0, estimated: 0 };
  private slotBytes: SlotBytes = [];
  /** The bytes that have been copied so far for each moving slot. */
  private readonly moving = new Map<number, number>();
  private readonly total = { bytes: 0, slots: 0 };
  private readings: Reading[] = [];
  /** The last remainder, and what it was derived from. Deriving it takes a look at every slot. */
  private cached: { readonly from: readonly unknown[]; readonly remainder: Remainder } | undefined = undefined;

  copied(slot: number, bytes: number): void {
    this.moving.set(slot, (this.moving.get(slot) ?? 0) + bytes);
    this.total.bytes += bytes;
  }

  /** Takes over the totals of another member's report. */
  heard({ epoch, slotsFinished, bytesFinished }: RebalanceReport): void {
    if (epoch < this.sinceEpoch || slotsFinished < this.finished.slots) return;
    this.finished = { slots: slotsFinished, bytes: bytesFinished };
  }

  /** Notes the moves that have ended in `next`. They are counted only by the rebalancer, from which the others hear. */
  follow(next: Topology, previous: Topology, isRebalancer: boolean): void {
    for (const { from, end, entry, before } of isRebalancer ? changedStretches(next.slots, previous.slots) : []) {
      for (let slot = from; slot < end; slot++) this.noteEnd(slot, before, entry);
    }
    // A move that was given up starts from nothing, and a late copy for it does not count.
    for (const slot of this.moving.keys()) {
      if (next.slots[slot]?.since !== previous.slots[slot]?.since || next.slots[slot]?.replicas.incoming.length === 0) {
        this.moving.delete(slot);
      }
    }
    if (next.steering.limit !== previous.steering.limit) this.readings = [];
    if (layoutText(next) === layoutText(previous)) return;
    this.sinceEpoch = next.epoch;
    this.finished = { slots: 0, bytes: 0 };
    this.readings = [];
  }

  /** `nowMs` is on the monotonic clock. */
  report(outlook: Outlook, nowMs: number): RebalanceReport {
    const { topology, plan, copiedSlots } = outlook;
    if (plan !== undefined && plan.slotBytes !== this.slotBytes) {
      this.slotBytes = plan.slotBytes;
      this.checked = { real: 0, estimated: 0 };
    }
    const left = this.remainderOf(outlook);
    const slotsLeft = Math.max(Math.min(1, left.slots), left.slots - copiedSlots);
    const state = stateOf(outlook, left);
    let underWay = 0;
    for (const bytes of this.moving.values()) underWay += bytes;
    const bytesLeft = Math.max(0, Math.round(this.corrected(left.bytes) - underWay));
    if (state !== 'moving') this.readings = [];
    const rate = state === 'moving' ? this.rate(nowMs, copiedSlots) : undefined;
    const seconds = state === 'moving' ? secondsFor(bytesLeft, slotsLeft, rate, topology.steering.limit) : undefined;
    return {
      state,
      epoch: topology.epoch,
      slotsFinished: this.finished.slots,
      slotsTotal: this.finished.slots + left.slots,
      slotsLeft,
      bytesFinished: this.finished.bytes,
      bytesMoved: this.finished.bytes + underWay,
      bytesLeft,
      bytesPerSecond: Math.round(rate?.bytes ?? 0),
      secondsLeft: state === 'idle' ? 0 : seconds,
      waitsFor: left.waitsFor,
    };
  }

  private remainderOf({ topology, plan, isHealthy }: Outlook): Remainder {
    const down = topology.members.filter(({ id }) => !isHealthy(id)).map(({ id }) => id);
    const from = [topology.slots, plan?.slotBytes, down.join()];
    if (this.cached?.from.every((part, i) => part === from[i]) === true) return this.cached.remainder;
    const transfers = transfersLeft(topology, plan?.moves ?? []);
    const obstacles = down.length === 0 ? [] : transfers.map((move) => obstaclesTo(move.from, move.to, isHealthy));
    const remainder = {
      slots: transfers.length,
      moving: countMoving(topology.slots),
      blocked: obstacles.filter((members) => members.length > 0).length,
      waitsFor: down.filter((id) => obstacles.some((members) => members.includes(id))),
      bytes: bytesToCopy(transfers, this.slotBytes),
    };
    this.cached = { from, remainder };
    return remainder;
  }

  private noteEnd(slot: number, { replicas }: SlotEntry, after: SlotEntry): void {
    const { current, incoming } = replicas;
    if (incoming.length === 0 || !sameMembers(after.replicas.current, incoming)) return;
    const bytes = this.moving.get(slot) ?? 0;
    this.total.slots++;
    this.finished.slots++;
    this.finished.bytes += bytes;
    this.checked.real += bytes;
    this.checked.estimated += incoming.filter((id) => !current.includes(id)).length * (this.slotBytes[slot] ?? 0);
  }

  private corrected(estimate: number): number {
    const prior = SAMPLE_WEIGHT * estimate;
    return estimate === 0 ? 0 : (estimate * (this.checked.real + prior)) / (this.checked.estimated + prior);
  }

  /** Takes a reading, and returns the progress per second, or undefined if it is too early to tell. */
  private rate(nowMs: number, copiedSlots: number): Rate | undefined {
    const { readings } = this;
    const total = { bytes: this.total.bytes, slots: this.total.slots + copiedSlots };
    if (nowMs - (readings.at(-1)?.atMs ?? -Infinity) >= MIN_WINDOW_MS) readings.push({ atMs: nowMs, ...total });
    while (nowMs - (readings[1]?.atMs ?? nowMs) >= RATE_WINDOW_MS) readings.shift();
    const first = readings[0] as Reading;
    if (nowMs - first.atMs < MIN_WINDOW_MS) return undefined;
    const seconds = (nowMs - first.atMs) / 1000;
    return { bytes: (total.bytes - first.bytes) / seconds, slots: (total.slots - first.slots) / seconds };
  }
}

type Rate = Omit<Reading, 'atMs'>;

function stateOf({ topology, plan, isBalanced }: Outlook, { slots, moving, blocked }: Remainder): RebalanceState {
  if (topology.steering.isPaused) return plan !== undefined && moving === 0 ? 'paused' : 'planning';
  if (isBalanced) return 'idle';
  if (plan === undefined || slots === 0) return 'planning';
  return blocked === slots ? 'waiting' : 'moving';
}

/** Moves that copy nothing, as when the replication factor falls, are timed by their slots. */
function secondsFor(bytes: number, slots: number, rate: Rate | undefined, limit: number): number | undefined {
  const bytesPerSecond = rate === undefined ? limit : Math.min(rate.bytes, limit || Infinity);
  if (bytes > 0 && bytesPerSecond > 0) return Math.round(bytes / bytesPerSecond);
  return rate !== undefined && rate.slots > 0 ? Math.round(slots / rate.slots) : undefined;
}
