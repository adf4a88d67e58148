/**
 * Decides at the rebalancer which slots are gathered, and when (docs/design/gathering.md). This is a pure state machine:
 * `step(event, nowMs)` returns an effect or nothing. Its state is only advice, so a new rebalancer starts without any.
 *
 * ```
 * watching ── a group crosses replica sets ──▶ measuring ── no slot is too large ──▶ starting ──▶ watching
 * ```
 *
 * Invariants:
 * - Moves are proposed only for a document in which the cluster is balanced, and rebalancing is not paused.
 * - A slot is gathered at most `MAX_GATHERINGS` times while it stays busy and the layout stays the same. So a steady load
 *   ends all movement, even one whose samples keep suggesting different groups.
 * - At most `MAX_EXCHANGES_PER_HOUR` exchanges are proposed in any hour.
 */

import { sameMembers } from '../../cluster/replicas.ts';
import { layoutText } from '../../cluster/steering.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Move, Topology } from '../../cluster/topology.ts';
import type { SlotBytes } from '../../repl/topology/rebalance-plan.ts';
import { pushAll, sum } from '../../util/arrays.ts';
import { assert, must, unreachable } from '../../util/assert.ts';
import { type Exchange, movesOf, planExchanges, replicasAt } from './exchanges.ts';
import { groupsOf, steadySlots } from './groups.ts';
import { gatherLimits } from './limits.ts';
import type { Footprint } from './sampler.ts';

const HOUR_MS = 3_600_000;
export const MAX_GATHERINGS = 3;
export const MAX_EXCHANGES_PER_HOUR = 512;

/** A window takes no report that would bring it above this many slots in all, which bounds the time of a decision. */
const MAX_WINDOW_SLOTS = 8_192;

/** A slot with more than these bytes, and so many times the mean, would take another member's disk by surprise. */
const LARGE_BYTES = 16 * 1024 * 1024;
const LARGE_FACTOR = 4;

export interface GatherView {
  readonly topology: Topology;
  readonly isHealthy: (id: MemberId) => boolean;
}

export type GatherEvent =
  | { readonly kind: 'report'; readonly footprints: readonly Footprint[] }
  /** Time has passed. There is no view unless this node is the rebalancer, and has found the cluster balanced. */
  | { readonly kind: 'tick'; readonly elapsedMs: number; readonly view: GatherView | undefined }
  /** heavy-slots.ts says which slots are heavy. */
  | { readonly kind: 'measured'; readonly slotBytes: SlotBytes; readonly heavy: readonly number[] }
  /** The attempt to start the moves has ended, in whatever way. */
  | { readonly kind: 'changed' };

export type GatherEffect =
  /** Measure all slots, and find the heavy ones among these. */
  | { readonly kind: 'measure'; readonly slots: readonly number[] }
  /** Start these moves if the document is still that of `epoch`. */
  | { readonly kind: 'start'; readonly epoch: number; readonly moves: readonly Move[] };

interface Proposal {
  readonly topology: Topology;
  readonly exchanges: readonly Exchange[];
}

export class GatherCore {
  private state: 'watching' | 'measuring' | 'starting' = 'watching';
  private window: Footprint[] = [];
  private windowSlots = 0;
  private windowMs = 0;
  private windows: (readonly Footprint[])[] = [];
  /** How long each of the last windows has lasted. */
  private durationsMs: number[] = [];
  /** The last one, until a later document shows which of its slots have arrived. */
  private proposal: Proposal | undefined = undefined;
  private layout = '';
  /** How often each slot has been gathered, and when it was last steady. */
  private readonly gathered = new Map<number, { times: number; busyMs: number }>();
  /** When each slot was found too large. */
  private readonly large = new Map<number, number>();
  private recent: { readonly atMs: number; readonly exchanges: number }[] = [];

  step(event: GatherEvent, nowMs: number): GatherEffect | undefined {
    switch (event.kind) {
      case 'report':
        this.take(event.footprints);
        return undefined;
      case 'tick':
        this.windowMs += event.elapsedMs;
        return this.windowMs >= gatherLimits.windowMs || isBusy(this.window)
          ? this.endWindow(event.view, nowMs)
          : undefined;
      case 'measured':
        return this.start(event.slotBytes, new Set(event.heavy), nowMs);
      case 'changed':
        assert(this.state === 'starting', 'only a change that was proposed ends');
        this.state = 'watching';
        return undefined;
      default:
        return unreachable(event);
    }
  }

  private take(footprints: readonly Footprint[]): void {
    const total = this.windowSlots + sum(footprints.map(({ slots }) => slots.length));
    if (total > MAX_WINDOW_SLOTS && this.window.length > 0) return;
    this.windowSlots = total;
    pushAll(this.window, footprints);
  }

  private endWindow(view: GatherView | undefined, nowMs: number): GatherEffect | undefined {
    this.windows = [...this.windows, this.window].slice(-gatherLimits.windows);
    this.durationsMs = [...this.durationsMs, this.windowMs].slice(-gatherLimits.windows);
    this.window = [];
    this.windowSlots = this.windowMs = 0;
    // A load that has just begun is watched for all windows, so that its groups are complete.
    if (this.windows.every(({ length }) => length === 0)) this.windows = [];
    if (view === undefined || this.state !== 'watching' || this.windows.length < gatherLimits.windows) return undefined;
    const { isPaused, earlier } = view.topology.steering;
    return isPaused || earlier !== undefined ? undefined : this.decide(view, nowMs);
  }

  private decide({ topology, isHealthy }: GatherView, nowMs: number): GatherEffect | undefined {
    const { windows, gathered, large } = this;
    const steady = steadySlots(windows);
    this.remember(topology, steady, nowMs);
    const minCount = (gatherLimits.minPerSecond * sum(this.durationsMs)) / 1000;
    const groups = groupsOf(windows, steady).filter(({ count }) => count >= minCount);
    if (groups.length === 0) return undefined;
    const exchanges = planExchanges(groups, {
      topology,
      isHealthy,
      isFixed: (slot) => large.has(slot) || this.timesOf(slot) >= MAX_GATHERINGS,
      isIdle: (slot) => !steady.has(slot) && !gathered.has(slot),
      maxExchanges: MAX_EXCHANGES_PER_HOUR - this.recentExchanges,
    });
    if (exchanges.length === 0) return undefined;
    this.proposal = { topology, exchanges };
    this.state = 'measuring';
    return { kind: 'measure', slots: exchanges.flatMap(({ slot, partner }) => [slot, partner]) };
  }

  private start(slotBytes: SlotBytes, heavy: ReadonlySet<number>, nowMs: number): GatherEffect | undefined {
    assert(this.state === 'measuring', 'sizes arrive only when they were asked for');
    const { topology, exchanges } = must(this.proposal, 'sizes are measured for a proposal');
    const moves = movesOf(topology, exchanges);
    const limit = Math.max(LARGE_BYTES, (LARGE_FACTOR * sum(Array.from(slotBytes))) / Math.max(1, slotBytes.length));
    const large = moves.filter(({ slot }) => heavy.has(slot) || (slotBytes[slot] ?? 0) > limit);
    for (const { slot } of large) this.large.set(slot, nowMs);
    if (large.length > 0) {
      this.proposal = undefined;
      this.state = 'watching';
      return undefined;
    }
    this.recent.push({ atMs: nowMs, exchanges: exchanges.length });
    assert(this.recentExchanges <= MAX_EXCHANGES_PER_HOUR, 'the exchanges of an hour are bounded');
    this.windows = [];
    this.state = 'starting';
    return { kind: 'start', epoch: topology.epoch, moves };
  }

  /** Counts the slots that have arrived, and forgets what is outdated. A cancelled move does not count. */
  private remember(topology: Topology, steady: ReadonlySet<number>, nowMs: number): void {
    const { proposal, gathered, large } = this;
    this.proposal = undefined;
    const arrived = proposal?.exchanges.filter(({ slot, partner }) =>
      sameMembers(replicasAt(topology, slot), replicasAt(proposal.topology, partner)),
    );
    for (const { slot } of arrived ?? []) {
      gathered.set(slot, { times: this.timesOf(slot) + 1, busyMs: nowMs });
      assert(this.timesOf(slot) <= MAX_GATHERINGS, 'a busy slot is gathered only a few times');
    }
    // A rebalance may have torn the groups apart.
    if (this.layout !== layoutText(topology)) gathered.clear();
    this.layout = layoutText(topology);
    for (const [slot, entry] of gathered) {
      if (steady.has(slot)) entry.busyMs = nowMs;
      else if (nowMs - entry.busyMs >= HOUR_MS) gathered.delete(slot);
    }
    for (const [slot, atMs] of large) if (nowMs - atMs >= HOUR_MS) large.delete(slot);
    this.recent = this.recent.filter(({ atMs }) => nowMs - atMs < HOUR_MS);
  }

  private timesOf(slot: number): number {
    return this.gathered.get(slot)?.times ?? 0;
  }

  private get recentExchanges(): number {
    return sum(this.recent.map(({ exchanges }) => exchanges));
  }
}

function isBusy(window: readonly Footprint[]): boolean {
  const counts = new Map<number, number>();
  for (const { slots, count } of window) for (const slot of slots) counts.set(slot, (counts.get(slot) ?? 0) + count);
  return [...counts.values()].some((count) => count >= gatherLimits.busyCount);
}
