/**
 * Anti-entropy: makes all replicas of a slot hold the same rows. A write or a slot move is complete once a majority has
 * it. Hints deliver it to the other replicas, but a hint can be dropped, or lost with its node. Replicas are therefore
 * compared after an event that may have lost a write (an *event job*), at an operator's request, and periodically. See
 * docs/design/repair.md.
 *
 * ```
 * open-slots  ─┐                   ┌─▶ list-job ─┐
 *              ├─▶ scheduler-core ─┤             ├─▶ row-repair
 * range-table ─┘                   └─▶ tree-job ─┘
 * ```
 *
 * This file is the scheduler's shell. It supplies the events and runs the jobs. At a clean stop it stores the *open
 * slots*, which are the slots that still await an event job.
 *
 * Invariant: `lackingHere` is 0 only if this node is not known to lack a row, no slot is moving to it, and no event job
 * with a reachable member is pending.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { MemberId } from '../../cluster/member.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { WakeTimer } from '../../cluster/wake-timer.ts';
import { monotonicMs } from '../../env/env.ts';
import { minOf } from '../../util/arrays.ts';
import { assert, must } from '../../util/assert.ts';
import { EMPTY } from '../../util/bytes.ts';
import { type SlotRange, slotRanges } from '../replica/slot-list.ts';
import type { JobDeps } from './job-deps.ts';
import { runListJob } from './list-job.ts';
import { OpenSlots } from './open-slots.ts';
import { RangeTable } from './range-table.ts';
import { RowRepair, type RowRepairDeps } from './row-repair.ts';
import {
  type Job,
  type Priority,
  SCHEDULER_LIMITS,
  SchedulerCore,
  type SchedulerEvent,
  type SchedulerView,
} from './scheduler-core.ts';
import { runTreeJob } from './tree-job.ts';
import type { Jobs } from '../../util/jobs.ts';

/**
 * The name of the durable value in which a clean shutdown stores the slots that anti-entropy still has to compare. See
 * open-slots.ts for the format.
 */
const OPEN_SLOTS = 'open-slots';

/**
 * How long anti-entropy waits after a crash before its first comparison. Each node persists an upper bound on the
 * timestamps that it issues. Until every node's clock has passed the bound from before the crash, several nodes may act
 * as the coordinator of one row, and their repair writes would outbid each other's ballots.
 */
const CRASH_DELAY_MS = 4_000;

/**
 * Anti-entropy postpones the comparison with a member while more hints than this are pending between that member and
 * this node. Delivering the hints will remove most differences anyway.
 */
const MANY_HINTS = 1_000;

/** How long a shutdown waits for the list of uncompared slots to be stored, in case the disk does not respond. */
const STOP_WAIT_MS = 1_000;

const JOBS = {
  event: { name: 'repair', priority: 'high' },
  manual: { name: 'repair-manual' },
  periodic: { name: 'repair-periodic', priority: 'low' },
} as const;

export interface AntiEntropyOptions
  extends Pick<JobDeps, 'peers' | 'askTrees'>, Pick<RowRepairDeps, 'env' | 'versionAt' | 'writeNoOp'> {
  readonly jobs: Pick<Jobs, 'pace'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'onTopology'>;
  readonly values: DurableValues;
  /** Returns the number of hints that this node stores for `member`, or that `member` stores for this node. */
  hintsBetween(member: MemberId): number;
  /** How long the storage engine asks writers to wait. */
  writeDelayMs(): number;
  /** Returns false if the member is known to refuse writes, for example because its disk is full. */
  takesWrites(member: MemberId): boolean;
  /**
   * Called when anti-entropy has compared `member` with another replica in every slot in which it may have missed
   * writes.
   */
  caughtUp(member: MemberId): void;
}

export class AntiEntropy {
  private readonly options: AntiEntropyOptions;
  private readonly open = new OpenSlots();
  private readonly table = new RangeTable();
  private readonly core: SchedulerCore;
  private readonly repair: RowRepair;
  /** For each priority whose comparison job has paused between two steps, the function that resumes the job. */
  private readonly suspended = new Map<Priority, () => void>();
  private readonly timer: WakeTimer;
  private readonly stopFollowing: () => void;
  private readonly createdMs: number;
  /** Whether slots are moving to this node. */
  private isGaining: boolean;
  private state: 'new' | 'started' | 'closed' = 'new';

  constructor(options: AntiEntropyOptions) {
    const { env, view, values } = options;
    this.options = options;
    this.createdMs = monotonicMs(env.clock);
    this.timer = new WakeTimer(env, () => this.step({ kind: 'tick' }));
    this.repair = new RowRepair({
      ...options,
      isWritable: (replica) => this.isWritable(replica),
      abandoned: (replica, slots) =>
        this.open.openOwned(replica, slotRanges([...new Set(slots)].sort((a, b) => a - b)), view.topology),
    });
    const { topology } = view;
    const hasCrashed = !this.open.load(values.getValue(OPEN_SLOTS)) && topology !== undefined;
    if (hasCrashed) this.open.openAll(topology, view.self);
    // The last stop may have stored a newer topology after the open slots.
    else if (topology !== undefined) this.open.closeLost(topology);
    this.core = new SchedulerCore({
      open: this.open,
      ranges: this.table,
      limits: SCHEDULER_LIMITS,
      firstEventDelayMs: hasCrashed ? CRASH_DELAY_MS : SCHEDULER_LIMITS.eventDelayMs,
    });
    this.isGaining = isGaining(topology, view.self);
    this.stopFollowing = view.onTopology((next, previous) => this.follow(next, previous));
  }

  /**
   * Starts anti-entropy. Call it once, before this node's first write. It erases the stored list of slots that await a
   * comparison. Only a clean stop stores the list again, so the next start can detect a crash.
   */
  async start(): Promise<void> {
    await this.options.values.setValue(OPEN_SLOTS, EMPTY);
    if (this.state === 'new') this.state = 'started';
    this.wake();
  }

  /** Stops all jobs, and stores the list of slots that still await a comparison for the next start. */
  async close(): Promise<void> {
    const { env, view, values } = this.options;
    const { pair } = this.core;
    this.state = 'closed';
    this.stopFollowing();
    this.timer.cancel();
    this.repair.close();
    if (pair !== undefined) this.open.openOwned(pair.member, slotRanges(pair.slots), view.topology);
    // If storing the list fails or is too slow, the next start assumes a crash and compares every slot.
    await new Promise<void>((resolve) => {
      const timer = env.timers.after(STOP_WAIT_MS, resolve);
      values
        .setValue(OPEN_SLOTS, this.open.encode())
        .catch(() => undefined)
        .finally(() => {
          timer.cancel();
          resolve();
        });
    });
  }

  // --- sources of work -----------------------------------------------------------------------------------------------

  /**
   * Schedules a comparison of `member` with another replica, because it may have missed writes in `slots`, for example
   * when a hint was dropped.
   */
  suspect(member: MemberId, slots: readonly SlotRange[]): void {
    const wasEmpty = this.open.isEmpty;
    this.open.openOwned(member, slots, this.options.view.topology);
    if (wasEmpty) this.wake();
  }

  /** Schedules comparisons of all other replicas, because the hints that this node stored for them may be lost. */
  suspectAll(): void {
    const { topology, self } = this.options.view;
    if (topology !== undefined) this.open.openAll(topology, self);
    this.wake();
  }

  /** Requests a comparison of these slots (KV.REPAIR START), and resumes repair if it is paused. */
  request(slots: readonly SlotRange[]): void {
    this.ranges.request(slots, monotonicMs(this.options.env.clock));
    this.pause(false);
  }

  /** Pauses or resumes the manual and periodic comparisons (KV.REPAIR PAUSE and RESUME). */
  pause(isPaused: boolean): void {
    this.core.isPaused = isPaused;
    this.wake();
  }

  private follow(next: Topology, previous: Topology | undefined): void {
    const { view } = this.options;
    const { lacking } = this.repair;
    this.isGaining = isGaining(next, view.self);
    if (previous?.clusterId !== next.clusterId) {
      this.open.clear();
      for (const replica of lacking.replicas) lacking.drop(replica);
      return;
    }
    if (next.slots !== previous.slots) this.open.follow(next, previous, view.self, (id) => !view.isHealthy(id));
    for (const replica of lacking.replicas) {
      lacking.drop(replica, (slot) => next.slots[slot]?.replicas.current.includes(replica) !== true);
    }
    if (!this.open.isEmpty) this.wake();
  }

  // --- running the scheduler -----------------------------------------------------------------------------------------

  private wake(): void {
    if (this.state === 'started') this.timer.wakeAt(monotonicMs(this.options.env.clock));
  }

  private step(event: SchedulerEvent): void {
    if (this.state !== 'started') return;
    const { core, options } = this;
    for (const effect of core.step(event, this.schedulerView(), monotonicMs(options.env.clock))) {
      if (effect.kind === 'start') void this.run(effect.job);
      else if (effect.kind === 'caught-up') options.caughtUp(effect.member);
      else {
        must(this.suspended.get(effect.priority), 'the scheduler resumed a job that has not yielded')();
        this.suspended.delete(effect.priority);
      }
    }
    if (this.open.isEmpty && core.pair === undefined) this.repair.logIfComplete();
    this.timer.wakeAt(core.wakeAtMs);
  }

  private async run(job: Job): Promise<void> {
    const { env, view, peers, askTrees } = this.options;
    const deps: JobDeps = {
      env,
      view,
      peers,
      askTrees,
      found: (row) => this.repair.add(row),
      // After `close` the scheduler grants no more steps, so this promise never resolves and the job goes no further.
      yieldStep: async (workedMs, waitMs = 0) => {
        await this.options.jobs.pace(JOBS[job.priority], workedMs);
        await new Promise<void>((resume) => {
          assert(!this.suspended.has(job.priority), 'two comparison jobs have the same priority');
          this.suspended.set(job.priority, resume);
          this.step({ kind: 'yielded', priority: job.priority, waitMs });
        });
      },
    };
    if (job.priority === 'event') this.step({ kind: 'pair-finished', isCompared: await runListJob(job.pair, deps) });
    else this.step({ kind: 'range-finished', priority: job.priority, outcome: await runTreeJob(job.range, deps) });
    if (job.priority === 'manual' && this.ranges.progress === undefined)
      this.options.env.log.info('a requested repair has ended', { event: 'repair' });
  }

  private schedulerView(): SchedulerView {
    const { view, hintsBetween, writeDelayMs } = this.options;
    return {
      topology: view.topology,
      self: view.self,
      isHealthy: (member) => view.isHealthy(member),
      isRepairable: (member) => this.isWritable(member) && hintsBetween(member) <= MANY_HINTS,
      lackingRows: this.repair.lacking.size,
      writeDelayMs: writeDelayMs(),
    };
  }

  private isWritable(replica: MemberId): boolean {
    const { view, takesWrites } = this.options;
    return view.isHealthy(replica) && takesWrites(replica);
  }

  // --- status --------------------------------------------------------------------------------------------------------

  /**
   * When each range of slots was last compared with each other replica. The table is first brought up to date with the
   * topology.
   */
  get ranges(): RangeTable {
    const { topology, self } = this.options.view;
    this.table.follow(topology, self);
    return this.table;
  }

  get isPaused(): boolean {
    return this.core.isPaused;
  }

  /**
   * The time since the least recently compared range of slots was compared. A range that was never compared counts from
   * the start of this node.
   */
  get oldestMs(): number {
    const nowMs = monotonicMs(this.options.env.clock);
    const times = this.ranges.all.map(({ comparedMs }) => Math.max(comparedMs, this.createdMs));
    return nowMs - minOf(times, nowMs);
  }

  /** Totals since this node started, under their names in INFO. */
  get counts(): { readonly slotsCompared: number; readonly rowsBrought: number } {
    return { slotsCompared: this.core.slotsCompared, rowsBrought: this.repair.rowsRepaired };
  }

  /** The number of slots that await a comparison because a member may have missed writes, summed over the members. */
  get slotsToCompare(): number {
    return this.open.size + (this.core.pair?.slots.length ?? 0);
  }

  /**
   * The slots in which this node may lack rows, in ascending order. Such a slot is either moving to this node, or has
   * yet to be compared with a reachable member because writes may have been missed.
   */
  get unverifiedSlots(): readonly number[] {
    const { view } = this.options;
    const { topology, self } = view;
    const open = this.open.ranges((id) => view.isHealthy(id)).concat(slotRanges(this.core.pair?.slots ?? []));
    if (topology === undefined || (!this.isGaining && open.length === 0)) return [];
    const pending = new Uint8Array(topology.slots.length);
    for (const { from, end } of open) pending.fill(1, from, end);
    const unverified: number[] = [];
    for (const { from, end, entry } of stretchesOf(topology.slots)) {
      const isCurrent = entry.replicas.current.includes(self);
      if (!isCurrent && !entry.replicas.incoming.includes(self)) continue;
      for (let slot = from; slot < end; slot++) if (!isCurrent || pending[slot] === 1) unverified.push(slot);
    }
    return unverified;
  }

  /**
   * The number of rows that this node is known to lack. The result is at least 1 while slots are moving to this node or
   * a comparison after missed writes is pending, because more missing rows may yet be found.
   */
  get lackingHere(): number {
    const { view } = this.options;
    const { self } = view;
    const members = [...this.open.members, this.core.pair?.member ?? self];
    const isPending = members.some((id) => id !== self && view.isHealthy(id));
    return Math.max(this.lackingAt(self), Number(isPending || this.isGaining));
  }

  /**
   * The number of rows that `member` is known to lack. The result is at least 1 while the member awaits a comparison
   * because it may have missed writes.
   */
  lackingAt(member: MemberId): number {
    const isPending = this.open.has(member) || this.core.pair?.member === member;
    return Math.max(this.repair.lacking.of(member), Number(isPending));
  }
}

/**
 * Returns whether slots are moving to this node, or soon will be. Slots will soon move to a node that has not joined
 * yet, and to a member that has a positive weight but owns no slot.
 */
function isGaining(topology: Topology | undefined, self: MemberId): boolean {
  if (topology === undefined) return true;
  let ownsAny = false;
  for (const { entry } of stretchesOf(topology.slots)) {
    const { replicas } = entry;
    if (replicas.current.includes(self)) ownsAny = true;
    else if (replicas.incoming.includes(self)) return true;
  }
  return !ownsAny && topology.members.some(({ id, weight }) => id === self && weight > 0);
}
