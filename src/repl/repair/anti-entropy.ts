/**
 * Brings every owner of a slot to the same rows. A change is done, and a move is over, when a majority has it; hints
 * bring it to the others, but a hint can be lost with the node that kept it, or never have been kept. So owners are
 * compared wherever one of them may lack something (open-slots.ts says where that is). The comparison that goes on all the
 * time, without a reason, is tree-comparison.ts.
 *
 * ```
 * open-slots ─▶ digests of their hash trees ─▶ the same: done
 *                         └▶ LIST at two owners ─▶ list-comparison ─▶ lacking-rows ─▶ does the owner still lack it?
 *                                                                          ▲                 │ yes
 *                                                                          └── later ── a change that changes nothing
 * ```
 *
 * That change is made by whoever coordinates the row, at a quorum, and goes to all owners: what is brought is what is
 * chosen, and large collections are copied in parts (row-copies.ts). An owner that is out of reach is compared when it
 * is back; nobody waits for it.
 *
 * Invariants: one pair of owners is compared at a time, with a pause after each page, so that clients get their share;
 * rows that are known to be lacking are bounded. The number of rows to copy is 0 only if nothing that this node knows
 * of, or that a member in reach has told, is missing here.
 */

import { EMPTY } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../cluster/durable-values.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners } from '../../cluster/owners.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { WakeTimer } from '../../cluster/wake-timer.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import type { AskMember } from '../reads/row-lists.ts';
import { ANY_DATABASE, listOf, encodeListRequest, type RowList, slotRanges } from '../owner/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { type LackingRow, LackingRows } from './lacking-rows.ts';
import { compareLists } from './list-comparison.ts';
import { OpenSlots, type Pair } from './open-slots.ts';
import { type TreeRequest, unequalSlots } from './tree-answers.ts';

/** Name of the durable value: see open-slots.ts. */
const OPEN_SLOTS = 'open-slots';

/** Slots compared together. */
const BATCH_SLOTS = 1_024;

const LIST_ROWS = 1_024;
const LIST_TIMEOUT_MS = 5_000;

/** Before the first comparison: slots come in batches, and what was just written is on its way. */
const CALM_MS = 500;

/**
 * The same after an unclean stop: until the clocks of all nodes have passed the ceilings of their last lives, several
 * nodes may coordinate one row, and take its ballot from each other.
 */
const START_CALM_MS = 4_000;

/** Between two pages at least; else as long as the last ones took. */
const PAGE_REST_MS = 2;

/** More hints than this on their way between two owners: most of what they differ in is coming anyhow. */
const MANY_HINTS = 1_000;

/** Wait before looking again when nothing can be compared, or it failed. */
const RETRY_MS = 500;

/** How long a stopping node waits for a disk that may not answer. */
const STOP_WAIT_MS = 1_000;

/** Comparing waits while more rows than this are lacking: each is kept in memory with its name. */
const MAX_LACKING = 10_000;

export interface AntiEntropyOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'onTopology'>;
  readonly values: DurableValues;
  readonly ask: AskMember;
  /** What an owner, which may be this node, tells of its hash trees (tree-answers.ts); undefined: nothing. */
  askTrees(owner: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** The version that an owner holds of a row; undefined: it did not tell. */
  versionAt(owner: MemberId, row: RowName, told: (version: Version | undefined) => void): void;
  /** Has the owners agree on the row again; `done` is called once, whatever became of it. */
  bringTogether(row: RowName, done: () => void): void;
  /** Hints that this node keeps for the member, or the member for this node. */
  hintsBetween(member: MemberId): number;
  /** How long the engine asks writers to wait. */
  writeDelayMs(): number;
  /** As far as this node knows: a full disk refuses what is brought to it. */
  takesWrites(member: MemberId): boolean;
  /** A member was compared with others in all slots in which it may have lacked something. */
  caughtUp(member: MemberId): void;
}

export class AntiEntropy {
  private readonly options: AntiEntropyOptions;
  private readonly open = new OpenSlots();
  private readonly lacking = new LackingRows();
  private readonly timer: WakeTimer;
  private readonly stop: () => void;
  /** Being compared: out of `open`, so that what is opened meanwhile stays open. */
  private pair: Pair | undefined = undefined;
  /** Slots are on their way to this node. */
  private isGaining = false;
  private isRunning = false;
  private calmMs = CALM_MS;
  private isClosed = false;
  /** Something was found to be lacking since all was last equal. */
  private hasFound = false;
  /** Since the start. */
  readonly counts = { slotsCompared: 0, rowsBrought: 0 };

  constructor(options: AntiEntropyOptions) {
    const { env, view, values } = options;
    this.options = options;
    this.timer = new WakeTimer(env, () => this.bringDue());
    const wasClean = this.open.load(values.getValue(OPEN_SLOTS));
    if (!wasClean && view.topology !== undefined) {
      this.open.openAll(view.topology, view.self);
      this.calmMs = START_CALM_MS;
    }
    this.isGaining = isGaining(view.topology, view.self);
    this.stop = view.onTopology((next, previous) => this.follow(next, previous));
  }

  /** To be called once, before anything is written: from here on only a clean stop says what is open. */
  async start(): Promise<void> {
    await this.options.values.setValue(OPEN_SLOTS, EMPTY);
    this.run();
  }

  /** This member may lack rows of the slots that others have, as when a write or a hint for it was given up. */
  suspect(member: MemberId, slots: readonly number[]): void {
    if (this.isClosed) return;
    this.reopen({ member, slots });
    this.run();
  }

  /** Any other owner may lack rows: what this node has kept for them may be lost. */
  suspectAll(): void {
    const { topology, self } = this.options.view;
    if (this.isClosed || topology === undefined) return;
    this.open.openAll(topology, self);
    this.run();
  }

  /** Slots still to be compared, counted for each member. */
  get slotsToCompare(): number {
    return this.open.size + (this.pair?.slots.length ?? 0);
  }

  /** Slots that are on their way to this node, or that it has not compared yet with a member in reach, ascending. */
  get slotsInQuestion(): readonly number[] {
    const { view } = this.options;
    const { topology, self } = view;
    const compared = new Set([...this.open.slots((id) => view.isHealthy(id)), ...(this.pair?.slots ?? [])]);
    if (topology === undefined || (!this.isGaining && compared.size === 0)) return [];
    const isAsked = (slot: number): boolean => {
      const { current, incoming } = (topology.slots[slot] as SlotEntry).owners;
      return current.includes(self) ? compared.has(slot) : incoming.includes(self);
    };
    return topology.slots.flatMap((_, slot) => (isAsked(slot) ? [slot] : []));
  }

  /** Rows that this node is known to lack; at least 1 while slots come to it, or members in reach may have others. */
  get lackingHere(): number {
    const { view } = this.options;
    const { self } = view;
    const isOpen = [...this.open.members, this.pair?.member ?? self].some((id) => id !== self && view.isHealthy(id));
    return Math.max(this.lacking.of(self), Number(isOpen || this.isGaining || this.mayLack(self)));
  }

  /** Rows that another member is known to lack; at least 1 while it may lack others. */
  lackingAt(member: MemberId): number {
    return Math.max(this.lacking.of(member), Number(this.mayLack(member)));
  }

  private mayLack(member: MemberId): boolean {
    return this.open.has(member) || this.pair?.member === member;
  }

  /** Notes what is still open, for the next start. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.stop();
    this.timer.cancel();
    if (this.pair !== undefined) this.reopen(this.pair);
    for (const owner of this.lacking.owners) this.reopenLacking(owner);
    // If it cannot be written, or not in time, the next start opens everything.
    const { env, values } = this.options;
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

  private follow(next: Topology, previous: Topology | undefined): void {
    const { view } = this.options;
    this.isGaining = isGaining(next, view.self);
    if (previous?.clusterId !== next.clusterId) {
      this.open.clear();
      for (const owner of this.lacking.owners) this.lacking.drop(owner);
      return;
    }
    this.open.follow(next, previous, view.self, (id) => !view.isHealthy(id));
    for (const owner of this.lacking.owners) {
      this.lacking.drop(owner, (slot) => next.slots[slot]?.owners.current.includes(owner) !== true);
    }
    if (this.open.size > 0) this.run();
  }

  // --- comparing ---------------------------------------------------------------------------------------------------

  private run(): void {
    if (this.isRunning || this.isClosed || this.open.size === 0) return;
    this.isRunning = true;
    void this.compareAll().finally(() => {
      this.isRunning = false;
      this.run();
    });
  }

  private async compareAll(): Promise<void> {
    await sleep(this.options.env.timers, this.calmMs);
    this.calmMs = CALM_MS;
    while (this.open.size > 0 && !this.isClosed) {
      let isDone = false;
      for (const member of this.open.members) {
        const pair = this.nextOf(member);
        if (pair === undefined) continue;
        this.open.close(member, pair.slots);
        this.pair = pair;
        const isEqual = await this.compare(pair);
        if (this.isClosed) return;
        this.pair = undefined;
        if (!isEqual) this.reopen(pair);
        else {
          isDone = true;
          this.counts.slotsCompared += pair.slots.length;
          if (!this.open.has(member)) this.options.caughtUp(member);
        }
      }
      if (!isDone) await sleep(this.options.env.timers, RETRY_MS);
    }
    this.tellIfEqual();
  }

  private nextOf(member: MemberId): Pair | undefined {
    const { view } = this.options;
    const { topology } = view;
    if (topology === undefined || !this.takes(member)) return undefined;
    if (this.options.hintsBetween(member) > MANY_HINTS) return undefined;
    const pair = this.open.next(member, topology, view, BATCH_SLOTS);
    return pair !== undefined && view.isHealthy(pair.against) ? pair : undefined;
  }

  /** False: one of them did not answer. What differs is in `lacking` then, too. */
  private async compare({ member, against, slots }: Pair): Promise<boolean> {
    const owners = [member, against] as const;
    const ranges = slotRanges(await this.differing(owners, slots));
    if (ranges.length === 0) return true;
    const { env, view, writeDelayMs } = this.options;
    const epoch = view.topology?.epoch ?? 0;
    const request = { slots: ranges, database: ANY_DATABASE, deleted: true, limit: LIST_ROWS };
    return await compareLists({
      clock: env.clock,
      page: async (side, after) => {
        const page = await this.list(owners[side], encodeListRequest({ ...request, after }), epoch);
        return this.isClosed ? undefined : page;
      },
      found: ({ row, version, side }) => this.note({ row, version, to: owners[side] }),
      rest: async (workedMs) => {
        do await sleep(env.timers, Math.max(PAGE_REST_MS, workedMs, writeDelayMs()));
        while (this.lacking.size > MAX_LACKING && !this.isClosed);
      },
    });
  }

  /** The slots whose rows are not known to be the same at both owners. */
  private async differing(owners: readonly [MemberId, MemberId], slots: readonly number[]): Promise<readonly number[]> {
    const request = { kind: 'digests', slots: slotRanges(slots) } as const;
    const [one, other] = await Promise.all(owners.map((owner) => this.options.askTrees(owner, request)));
    return unequalSlots(slots, one, other) ?? slots;
  }

  /** undefined: no answer that can be used. */
  private list(owner: MemberId, payload: Uint8Array, epoch: number): Promise<RowList | undefined> {
    const { options } = this;
    return new Promise((resolve) => {
      const request = { method: busMethod.LIST, payload, epoch, timeoutMs: LIST_TIMEOUT_MS };
      options.ask(owner, request, (answered) => resolve(listOf(answered, owner, options.env.log)));
    });
  }

  /** Only slots that the member still owns: otherwise it may never be compared. */
  private reopen({ member, slots }: { readonly member: MemberId; readonly slots: Iterable<number> }): void {
    const { topology } = this.options.view;
    for (const slot of slots) {
      const owners = topology?.slots[slot]?.owners;
      if (owners !== undefined && distinctOwners(owners).includes(member)) this.open.open(member, slot);
    }
  }

  // --- bringing ----------------------------------------------------------------------------------------------------

  /** Rows that are known to be lacking. */
  get lackingRows(): number {
    return this.lacking.size;
  }

  /** An owner lacks this version of a row, as somebody else has found out. */
  found(lacking: LackingRow): void {
    if (!this.isClosed) this.note(lacking);
  }

  private note(lacking: LackingRow): void {
    this.lacking.add(lacking, monotonicMs(this.options.env.clock));
    this.timer.wakeAt(this.lacking.wakeAtMs);
  }

  private bringDue(): void {
    if (this.isClosed) return;
    this.dropUnable();
    for (;;) {
      const lacking = this.lacking.next(monotonicMs(this.options.env.clock));
      if (lacking === undefined) break;
      this.bring(lacking);
    }
    this.timer.wakeAt(this.lacking.wakeAtMs);
  }

  private bring(lacking: LackingRow): void {
    const { options } = this;
    const { row, to, version } = lacking;
    const end = (held: Version | undefined): void => {
      if (this.isClosed) return;
      const isThere = held !== undefined && compareVersions(held, version) >= 0;
      this.lacking.brought(lacking, isThere, monotonicMs(this.options.env.clock));
      if (this.lacking.size === 0) this.tellIfEqual();
      this.timer.wakeAt(this.lacking.wakeAtMs);
    };
    options.versionAt(to, row, (held) => {
      if (held === undefined || compareVersions(held, version) >= 0) {
        end(held);
        return;
      }
      this.tellFound();
      options.bringTogether(row, () => {
        options.versionAt(to, row, (after) => {
          if (after !== undefined && compareVersions(after, version) >= 0) this.counts.rowsBrought++;
          end(after);
        });
      });
    });
  }

  /** Owners that can take nothing now are compared again when they can: by then hints may have brought the rows. */
  private dropUnable(): void {
    for (const owner of this.lacking.owners) if (!this.takes(owner)) this.reopenLacking(owner);
    this.run();
  }

  private takes(owner: MemberId): boolean {
    const { view, takesWrites } = this.options;
    return view.isHealthy(owner) && takesWrites(owner);
  }

  private reopenLacking(owner: MemberId): void {
    this.reopen({ member: owner, slots: this.lacking.drop(owner) });
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  private tellFound(): void {
    if (this.hasFound) return;
    this.hasFound = true;
    this.options.env.log.info('some owners lack rows that others have: they are copied');
  }

  private tellIfEqual(): void {
    if (!this.hasFound || this.open.size > 0 || this.pair !== undefined || this.lacking.size > 0) return;
    this.hasFound = false;
    const { rowsBrought } = this.counts;
    this.options.env.log.info('every owner has every row of the slots that this node shares', { copied: rowsBrought });
  }
}

/**
 * Whether slots move to this node that it does not own yet, or are about to: it is not let in yet, or has just been, and
 * owns nothing of its share.
 */
function isGaining(topology: Topology | undefined, self: MemberId): boolean {
  if (topology === undefined) return true;
  let ownsAny = false;
  for (const { owners } of topology.slots) {
    if (owners.current.includes(self)) ownsAny = true;
    else if (owners.incoming.includes(self)) return true;
  }
  return !ownsAny && topology.members.some(({ id, weight }) => id === self && weight > 0);
}
