/**
 * Compares this node's rows with those of every other owner, all the time, slowly. Owners may drift apart without any
 * event that would have them compared (open-slots.ts): a damaged disk, a fault of the program.
 *
 * ```
 * a range of slots, at another owner:   digests ─▶ equal: done
 *                                          └▶ leaves of those that differ ─▶ rows of the leaves that differ ─▶ found
 * ```
 *
 * What is compared next is what was compared longest ago, of owners in reach. An owner that is away holds up nothing but
 * the ranges it shares, and is named. Both owners of a pair compare, so each knows how things stand without being told.
 *
 * Invariants: a range counts as compared only when the leaves of all its slots were known at both owners and the rows of
 * all leaves that differed were listed by both. After each request there is a pause, REST_FACTOR times as long as the
 * work was.
 */

import { minOf } from '../../util/arrays.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Topology } from '../../cluster/topology.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';
import { listOf, slotRanges } from '../owner/slot-list.ts';
import { SLOT_WORDS } from '../owner/hash-trees.ts';
import type { LackingRow } from './lacking-rows.ts';
import { compareLists } from './list-comparison.ts';
import { isSameAt, isUnknownAt, type TreeRequest } from './tree-answers.ts';

/** Slots compared together. */
export const RANGE_SLOTS = 1_024;

/** Between two comparisons of a range at an owner. */
const CYCLE_MS = 60_000;

/** Before leaves are looked at: what is on its way arrives. */
const SETTLE_MS = 300;

const REST_FACTOR = 4;
const MIN_REST_MS = 5;

const LIST_ROWS = 1_024;

/** Wait when nothing is due, or after a comparison that could not be done. */
const IDLE_MS = 250;
const RETRY_MS = 2_000;

/** Comparing waits while more rows than this are known to be lacking. */
const MAX_LACKING = 10_000;

/** Why a range cannot be compared now. */
export type Hindrance = 'absent' | 'no answer' | 'moving' | 'building here' | 'building there';

/** A range of slots at one other owner. */
interface Task {
  readonly member: MemberId;
  readonly range: number;
  /** Those that this node shares with the member, ascending. */
  readonly slots: readonly number[];
  /** Monotonic; undefined: never since the start. */
  comparedMs: number | undefined;
  triedMs: number;
  rowsDiffered: number;
  hindrance: Hindrance | undefined;
}

/** How a range of slots stands. */
export interface RangeStatus {
  readonly from: number;
  /** Slots that this node shares with others. */
  readonly slots: number;
  /** When the last of its other owners was compared, monotonic; undefined: one was not since the start. */
  readonly comparedMs: number | undefined;
  /** Rows that differed at the last comparisons. */
  readonly rowsDiffered: number;
  readonly waitsFor: readonly { readonly member: MemberId; readonly why: Hindrance }[];
}

export interface TreeComparisonOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  /** As `AntiEntropyOptions.askTrees`. */
  askTrees(owner: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  found(lacking: LackingRow): void;
  /** Rows that are known to be lacking and not brought yet. */
  lacking(): number;
  writeDelayMs(): number;
}

export class TreeComparison {
  private readonly options: TreeComparisonOptions;
  private tasks: readonly Task[] = [];
  /** The document that they follow from. */
  private topology: Topology | undefined = undefined;
  private readonly beganMs: number;
  private isClosed = false;
  isPaused = false;
  /** Ranges that were asked for by hand, and when. */
  private asked: { readonly ranges: ReadonlySet<number>; readonly atMs: number } | undefined = undefined;
  /** Since the start. */
  readonly counts = { rangesCompared: 0, rowsDiffered: 0 };

  constructor(options: TreeComparisonOptions) {
    this.options = options;
    this.beganMs = monotonicMs(options.env.clock);
  }

  close(): void {
    this.isClosed = true;
  }

  /** Compares these slots at once, and with little rest. */
  start(slots: Iterable<number>): void {
    const ranges = new Set([...slots].map((slot) => Math.floor(slot / RANGE_SLOTS)));
    this.asked = { ranges, atMs: monotonicMs(this.options.env.clock) };
    this.isPaused = false;
  }

  /** Back to the usual pace. */
  cancel(): void {
    this.asked = undefined;
  }

  /** What `start` has asked for, and how much of it is done; undefined: nothing is under way. */
  get progress(): { readonly done: number; readonly total: number; readonly sinceMs: number } | undefined {
    const { asked } = this;
    if (asked === undefined) return undefined;
    const wanted = this.due().filter(({ range }) => asked.ranges.has(range));
    const done = wanted.filter(({ comparedMs }) => (comparedMs ?? 0) >= asked.atMs).length;
    return { done, total: wanted.length, sinceMs: asked.atMs };
  }

  /** For how long some slot was not compared with all its owners, in ms. */
  get oldestMs(): number {
    const nowMs = monotonicMs(this.options.env.clock);
    return (
      nowMs -
      minOf(
        this.due().map(({ comparedMs }) => comparedMs ?? this.beganMs),
        nowMs,
      )
    );
  }

  status(): RangeStatus[] {
    const ranges = new Map<number, Task[]>();
    for (const task of this.due()) {
      const known = ranges.get(task.range);
      if (known === undefined) ranges.set(task.range, [task]);
      else known.push(task);
    }
    return [...ranges].map(([range, tasks]) => {
      const times = tasks.map(({ comparedMs }) => comparedMs ?? Number.NEGATIVE_INFINITY);
      const comparedMs = minOf(times);
      return {
        from: range * RANGE_SLOTS,
        slots: new Set(tasks.flatMap(({ slots }) => slots)).size,
        comparedMs: comparedMs === Number.NEGATIVE_INFINITY ? undefined : comparedMs,
        rowsDiffered: tasks.reduce((sum, task) => sum + task.rowsDiffered, 0),
        waitsFor: tasks.flatMap(({ member, hindrance }) =>
          hindrance === undefined ? [] : [{ member, why: hindrance }],
        ),
      };
    });
  }

  async run(): Promise<void> {
    const { env, lacking, writeDelayMs } = this.options;
    while (!this.isClosed) {
      const task = this.isPaused || lacking() > MAX_LACKING ? undefined : this.next();
      if (task === undefined) {
        await sleep(env.timers, IDLE_MS);
        continue;
      }
      const beganMs = monotonicMs(env.clock);
      task.triedMs = beganMs;
      task.hindrance = await this.compare(task);
      if (this.isClosed) return;
      if (task.hindrance === undefined) {
        task.comparedMs = beganMs;
        this.counts.rangesCompared++;
      }
      await sleep(env.timers, Math.max(MIN_REST_MS, writeDelayMs()));
    }
  }

  // --- what is next ------------------------------------------------------------------------------------------------

  /** Everything that is to be compared, again and again. What was compared stays so if the slots are the same. */
  private due(): readonly Task[] {
    const { topology, self } = this.options.view;
    if (topology === this.topology) return this.tasks;
    this.topology = topology;
    const shared = new Map<string, { member: MemberId; range: number; slots: number[] }>();
    for (const [slot, { owners }] of (topology?.slots ?? []).entries()) {
      if (!owners.current.includes(self)) continue;
      const range = Math.floor(slot / RANGE_SLOTS);
      for (const member of owners.current) {
        if (member === self) continue;
        const name = `${member}:${range}`;
        const known = shared.get(name);
        if (known === undefined) shared.set(name, { member, range, slots: [slot] });
        else known.slots.push(slot);
      }
    }
    const before = new Map(this.tasks.map((task) => [`${task.member}:${task.range}:${task.slots.join()}`, task]));
    this.tasks = [...shared.values()].map(
      (each) =>
        before.get(`${each.member}:${each.range}:${each.slots.join()}`) ?? {
          ...each,
          comparedMs: undefined,
          triedMs: Number.NEGATIVE_INFINITY,
          rowsDiffered: 0,
          hindrance: undefined,
        },
    );
    return this.tasks;
  }

  private next(): Task | undefined {
    const nowMs = monotonicMs(this.options.env.clock);
    const { asked } = this;
    let next: Task | undefined;
    let isAskedDone = true;
    for (const task of this.due()) {
      const { member, range } = task;
      const isAsked = asked?.ranges.has(range) === true && (task.comparedMs ?? 0) < asked.atMs;
      if (isAsked) isAskedDone = false;
      if (!this.options.view.isHealthy(member)) {
        task.hindrance = 'absent';
        continue;
      }
      if (task.hindrance === 'absent') task.hindrance = undefined;
      const isDue = isAsked || nowMs - (task.comparedMs ?? Number.NEGATIVE_INFINITY) >= CYCLE_MS;
      if (!isDue || nowMs - task.triedMs < RETRY_MS) continue;
      if (next === undefined || (task.comparedMs ?? 0) < (next.comparedMs ?? 0)) next = task;
    }
    if (isAskedDone) this.asked = undefined;
    return next;
  }

  // --- comparing ---------------------------------------------------------------------------------------------------

  /** What hinders it; undefined: the slots were compared. */
  private async compare(task: Task): Promise<Hindrance | undefined> {
    const { member, slots } = task;
    const { topology } = this.options.view;
    const resting = slots.filter((slot) => topology?.slots[slot]?.owners.incoming.length === 0);
    const digests = await this.differing(member, resting, 'digests');
    if (typeof digests === 'string') return digests;
    let found = 0;
    if (digests.size > 0) {
      await sleep(this.options.env.timers, SETTLE_MS);
      const leaves = await this.differing(member, [...digests.keys()], 'leaves');
      if (typeof leaves === 'string') return leaves;
      for (const [slot, mask] of leaves) {
        const rows = await this.compareRows(member, slot, mask);
        if (rows === undefined) return 'no answer';
        found += rows;
      }
    }
    task.rowsDiffered = found;
    this.counts.rowsDiffered += found;
    return resting.length < slots.length ? 'moving' : undefined;
  }

  /** The slots that differ, with a bit for each part that does. */
  private async differing(
    member: MemberId,
    slots: readonly number[],
    kind: 'digests' | 'leaves',
  ): Promise<Map<number, number> | Hindrance> {
    const request = { kind, slots: slotRanges(slots) } as const;
    const { view, askTrees } = this.options;
    const [here, there] = await Promise.all([askTrees(view.self, request), askTrees(member, request)]);
    if (here === undefined || there?.length !== here.length) return 'no answer';
    const differing = new Map<number, number>();
    const parts = kind === 'digests' ? 1 : SLOT_WORDS / 2;
    let hindrance: Hindrance | undefined;
    for (const [i, slot] of slots.entries()) {
      let mask = 0;
      for (let part = 0; part < parts; part++) {
        const at = 8 * (i * parts + part);
        if (isUnknownAt(here, at)) hindrance = 'building here';
        else if (isUnknownAt(there, at)) hindrance ??= 'building there';
        else if (!isSameAt(here, there, at)) mask |= 1 << part;
      }
      if (mask !== 0) differing.set(slot, mask);
    }
    return hindrance ?? differing;
  }

  /** Lists the rows of these leaves at both owners; the number that differ, or undefined: one did not answer. */
  private async compareRows(member: MemberId, slot: number, leaves: number): Promise<number | undefined> {
    const { env, view, askTrees, found, writeDelayMs } = this.options;
    const owners = [view.self, member] as const;
    let count = 0;
    const isCompared = await compareLists({
      clock: env.clock,
      page: async (side, after) => {
        const page = await askTrees(owners[side], { kind: 'rows', slot, leaves, limit: LIST_ROWS, after });
        return this.isClosed ? undefined : listOf(page, owners[side], env.log);
      },
      found: ({ row, version, side }) => {
        count++;
        found({ row, version, to: owners[side] });
      },
      rest: (workedMs) => {
        const restMs = this.asked === undefined ? REST_FACTOR * workedMs : workedMs;
        return sleep(env.timers, Math.max(MIN_REST_MS, restMs, writeDelayMs()));
      },
    });
    return isCompared ? count : undefined;
  }
}
