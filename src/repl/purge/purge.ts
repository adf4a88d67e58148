/**
 * Tombstone garbage collection. A tombstone is removed once every replica provably has the deletion and no older
 * version can come back. There is no grace period, because a replica may stay down for longer than any fixed period.
 * See docs/design/purge.md.
 *
 * This file is the driver, which runs at the first replica of a slot; purge-steps.ts is the side of the other members.
 * The *purge watermark* of a slot, `floor` in the code, is the stamp at or below which its tombstones are removed.
 *
 * ```
 * For slots with the same replicas, all of them reachable, and the new watermark F = now − MARGIN_MS:
 *
 * FENCE     Each member confirms that it stores no hint at or below F for these slots, and will store none.
 *           Each replica promises to refuse every ballot at or below F. The promise survives a restart.
 * CONVERGE  The driver checks that the replicas agree on all versions at or below F (convergence.ts).
 * FLOOR     Each replica makes its rows durable. Then each member stores F durably.
 * PURGE     F takes effect: tombstones at or below it count as absent, and are removed (gone-rows.ts).
 * ```
 *
 * If the last step misses a replica, that replica's Merkle trees differ from those of the other replicas from then on.
 * So each round first reads the watermarks in effect, and raises the watermarks of replicas that lag behind, including
 * new replicas. The driver may have no tombstone left to start such a round for, so a replica that has stored a watermark
 * without putting it into effect also asks the others itself.
 *
 * An old version could come back in only these ways, and each is prevented:
 * - *A delayed message* is an ACCEPT under an old ballot, which the replica refuses. If the slot has moved meanwhile,
 *   the replica refuses the message's epoch.
 * - *A hint* of a chosen version is such an ACCEPT too. A hint of an eventual write may be the only copy of that write,
 *   and any member may store it. So the purge skips an unreachable member that is not a replica only if the cluster has
 *   never had eventual writes (wiring/purge/weak-writes.ts). If a hint at or below F still appears, for example after
 *   a crash, it creates no row (handoff/late-hints.ts).
 * - *A former replica* could regain the slot without ever learning that it had lost the slot. So a member is skipped
 *   only if it has reported a topology with the slot's current replicas. That topology makes the member drop its old
 *   rows.
 * - *A new member that the driver does not know* could store hints. But members answer only if they have the driver's
 *   epoch, and the member that admitted the new one has a later epoch.
 * - *A journal entry* may have a ballot from before the fence. So the journal's register is fenced too, and a replica
 *   confirms the fence only after any earlier entry has been applied or discarded.
 * - *A replica restored from a copy* made before the deletion does not vote until it has recovered. Recovery removes
 *   each of its rows that is at or below the other replicas' watermark and that those replicas do not have
 *   (recovery/slot-recovery.ts).
 * - *A transaction that is applied late* writes only rows that carry its lock, and a locked row is never removed.
 *
 * ```
 * PURGE request                                       answer
 * u8 1 (fence), 2 (floor), 3 (purge) | u64 F | slots  u8 0: not now, 1: done, 2: the member still stores hints
 * u8 4 (floors) | u64 0 | slots                       for each slot, u64: its watermark
 * ```
 * `slots` is encoded as in replica/slot-list.ts. Decoding any other request throws a `DamagedError`. A member whose
 * release does not know PURGE fails the request, and then nothing is removed.
 */

import { maxOf, pushAll } from '../../util/arrays.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isCurrent, type SlotEntry, type Topology } from '../../cluster/topology.ts';
import { monotonicMs, type Env, stampMs } from '../../env/env.ts';
import { readSlots, slotRanges, type SlotRange, writeSlots } from '../replica/slot-list.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { Convergence, type ConvergenceOptions } from './convergence.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import { type TreeRequest, TREE } from '../repair/tree-answers.ts';
import { priority } from '../../cluster/frame.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { Job } from '../../util/jobs.ts';

/**
 * How far the purge watermark, the timestamp up to which tombstones are removed, stays behind the clock. Replicas
 * refuse ballots at or below the watermark, so a write whose ballot is older than this margin must start again with
 * PREPARE.
 */
const MARGIN_MS = 60_000;

/** The time between two checks for slots to purge. */
const CHECK_MS = 30_000;

/**
 * A slot is purged once it has this many tombstones per live row, because a purge is costly: it reads the head of every
 * row in the slot. A slot with fewer tombstones is purged when `MAX_DELAY_MS` have passed since all slots with the
 * same replicas were last purged.
 */
const DELETED_PART = 0.1;
const MAX_DELAY_MS = 6 * 3_600_000;

/**
 * Slots with the same replicas are purged as one group. This many groups go through the steps together, so that they
 * share one memtable flush, and one request to each member that is not their replica.
 */
const GROUPS_PER_ROUND = 256;

/** This many groups are compared concurrently. */
const GROUPS_AT_A_TIME = 16;

const TIMEOUT_MS = 5_000;
/**
 * The timeout of the purge step FLOOR, in which each replica makes its rows durable. It is longer than that of the
 * other steps, because the replica waits for a memtable flush.
 */
const FLOOR_TIMEOUT_MS = 60_000;

export type PurgeStep = 'fence' | 'floor' | 'purge';
const STEPS = ['fence', 'floor', 'purge'] as const;

/** A member's answer when it is asked to carry out one step of a tombstone purge. */
export const stepAnswer = { NOT_NOW: 0, DONE: 1, HAS_HINTS: 2 } as const;
export type StepAnswer = (typeof stepAnswer)[keyof typeof stepAnswer];

/** A member that blocks the purge, and the reason. */
export interface PurgeBlocker {
  readonly member: MemberId;
  readonly why: string;
}

export interface PurgeRequest {
  readonly step: PurgeStep;
  readonly floor: number;
  readonly slots: readonly SlotRange[];
}

export function encodePurgeRequest({ step, floor, slots }: PurgeRequest): Uint8Array {
  const writer = new ByteWriter().u8(STEPS.indexOf(step) + 1).u64(floor);
  writeSlots(writer, slots);
  return writer.finish();
}

/** Throws a `DamagedError` if the request is malformed. */
export function decodePurgeRequest(payload: Uint8Array): PurgeRequest {
  const reader = new ByteReader(payload);
  const step = STEPS[reader.u8() - 1];
  const floor = reader.u64();
  if (step === undefined || !Number.isSafeInteger(floor))
    throw new DamagedError('PURGE request has an unknown step or an invalid watermark');
  const slots = readSlots(reader);
  reader.finish();
  return { step, floor, slots };
}

export const PURGE = method({
  name: 'PURGE',
  number: 36,
  since: 'f7e18b6',
  route: 'replica → replicas or all members',
  purpose: 'agree that tombstones may be removed',
  priority: priority.REPAIR,
  request: { encode: encodePurgeRequest, decode: decodePurgeRequest },
  answer: wire.u8,
});

export const WATERMARKS = method({
  name: 'WATERMARKS',
  number: 36,
  tag: 4,
  since: 'f7e18b6',
  route: 'any → replica',
  purpose: 'fetch the purge watermark of each slot',
  priority: priority.REPAIR,
  request: wire.field<readonly SlotRange[]>(
    (writer, slots) => writeSlots(writer.u64(0), slots),
    (reader) => {
      reader.u64();
      return readSlots(reader);
    },
  ),
  answer: wire.repeated(wire.u64),
});

export interface PurgeOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  readonly trees: HashTrees;
  /** Returns the number of live rows in the slot. */
  rowsIn(slot: number): number;
  readonly peers: Pick<Peers, 'ask'>;
  readonly versionAt: ConvergenceOptions['versionAt'];
  /** Returns the latest topology epoch that the member is known to have stored durably, or 0. */
  epochOf(member: MemberId): number;
  /** See wiring/purge/weak-writes.ts. */
  readonly weakWrites: { mayPass(floor: number): Promise<boolean> };
  /** Returns the slot's purge watermark at this node: the timestamp at or below which tombstones count as absent. */
  floorOf(slot: number): number;
  /** Whether this node has agreed to a watermark for the slot that is not yet in effect here. */
  isUnfinished(slot: number): boolean;
}

interface Group {
  readonly replicas: readonly MemberId[];
  readonly slots: number[];
}

interface Round {
  /** All reachable members of the cluster. */
  readonly members: readonly MemberId[];
  readonly floor: number;
  readonly epoch: number;
}

/** The reasons why a member blocks the purge, as KV.REPAIR STATUS shows them. */
const AWAY = 'is away';
const SILENT = 'does not answer, or knows nothing of this';
const HAS_HINTS = 'still has writes to deliver';
const BUSY = 'cannot yet';

export class Purge {
  private readonly options: PurgeOptions;
  private readonly job: Job;
  /** For each replica set, when all its slots were last due. A purge of only its busy slots must not put off the others. */
  private readonly purgedMs = new Map<string, number>();
  /**
   * For each slot, the time since which it has had enough tombstones for a purge, or NaN if it has too few. The purge
   * waits for `marginMs` after that time, because it cannot remove tombstones that are younger than `marginMs`.
   */
  private readonly worthSinceMs = new Float64Array(SLOT_COUNT).fill(Number.NaN);
  /** The members that prevented the latest round of the purge from completing, each with the reason. */
  private blockers = new Map<MemberId, string>();
  marginMs = MARGIN_MS;

  constructor(options: PurgeOptions) {
    this.options = options;
    this.job = options.env.jobs.every({ name: 'purge-round', intervalMs: CHECK_MS, isDetached: true }, () =>
      this.look(),
    );
  }

  get waitsFor(): readonly PurgeBlocker[] {
    return [...this.blockers].map(([member, why]) => ({ member, why }));
  }

  /**
   * Runs one round of the purge for the slots that are due. If `atOnce` is true, every slot that has a tombstone is
   * due.
   */
  async look(atOnce = false): Promise<void> {
    await this.drive(atOnce);
    await this.catchUp();
  }

  private async drive(atOnce: boolean): Promise<void> {
    const { env, view, weakWrites } = this.options;
    const { topology } = view;
    if (topology === undefined) return;
    const nowMs = monotonicMs(env.clock);
    const due = [...this.groups(topology, atOnce, nowMs)];
    const all = topology.members.map(({ id }) => id);
    const absent = all.filter((id) => !view.isHealthy(id));
    const members = all.filter((id) => !absent.includes(id));
    this.blockers = new Map();
    const groups = absent.reduce((left, id) => this.notHeldBy(id, topology, left), due);
    for (let at = 0; at < groups.length && !this.job.signal.aborted; at += GROUPS_PER_ROUND) {
      const some = groups.slice(at, at + GROUPS_PER_ROUND);
      const floor = Math.floor((stampMs(env.clock) - this.marginMs) * STAMPS_PER_MS);
      if (absent.length > 0 && !(await weakWrites.mayPass(floor))) {
        for (const id of absent) this.blockers.set(id, AWAY);
        return;
      }
      for (const name of some.map(({ replicas }) => replicas.join()))
        if (this.isOverdue(name, nowMs)) this.purgedMs.set(name, nowMs);
      await this.purge({ members, floor, epoch: topology.epoch }, some);
    }
  }

  /** Puts into effect at this node the watermarks whose step PURGE has reached only other replicas. */
  private async catchUp(): Promise<void> {
    const { view, trees, isUnfinished } = this.options;
    const { topology } = view;
    if (topology === undefined || this.job.signal.aborted) return;
    const groups = new Map<string, Group>();
    for (const [slot, entry] of topology.slots.entries()) {
      if (!isUnfinished(slot) || trees.deletedIn(slot) === 0) continue;
      const { current, incoming } = entry.replicas;
      if (incoming.length === 0 && current.includes(view.self) && current.every((id) => view.isHealthy(id)))
        addSlot(groups, current, slot);
    }
    const round = { members: [view.self], epoch: topology.epoch };
    await narrowed([...groups.values()], (group) => this.alignFloors(round, group));
  }

  /**
   * Returns `groups` without the slots that cannot be purged while `member` is unreachable. Those are the slots of
   * which it is a replica, or of which it may still believe so because its topology is outdated.
   */
  private notHeldBy(member: MemberId, topology: Topology, groups: readonly Group[]): Group[] {
    const epoch = this.options.epochOf(member);
    return groups.flatMap(({ replicas, slots }) => {
      const free = replicas.includes(member) ? [] : slots.filter((slot) => isCurrent(topology, slot, epoch));
      if (free.length < slots.length) this.blockers.set(member, AWAY);
      return free.length === 0 ? [] : [{ replicas, slots: free }];
    });
  }

  /**
   * Returns the slots that are due for a purge and whose first replica is this node, grouped by replica set. If `all`
   * is true, every slot that has a tombstone is due.
   */
  private groups(topology: Topology, all: boolean, nowMs: number): Iterable<Group> {
    const { view, trees, rowsIn } = this.options;
    const groups = new Map<string, Group>();
    for (let slot = 0; slot < topology.slots.length; slot++) {
      const sinceMs = this.worthSinceMs[slot] as number;
      this.worthSinceMs[slot] = Number.NaN;
      const deleted = trees.deletedIn(slot);
      if (deleted === 0) continue;
      const { current, incoming } = (topology.slots[slot] as SlotEntry).replicas;
      if (current[0] !== view.self || incoming.length > 0) continue;
      const name = current.join();
      if (!this.purgedMs.has(name)) this.purgedMs.set(name, nowMs);
      const isForced = all || this.isOverdue(name, nowMs);
      if (!isForced && deleted < DELETED_PART * rowsIn(slot)) continue;
      this.worthSinceMs[slot] = Number.isNaN(sinceMs) ? nowMs : sinceMs;
      if (!isForced && !(nowMs - sinceMs >= this.marginMs)) continue;
      addSlot(groups, current, slot);
    }
    return groups.values();
  }

  private isOverdue(replicas: string, nowMs: number): boolean {
    return nowMs - (this.purgedMs.get(replicas) ?? nowMs) >= MAX_DELAY_MS;
  }

  private async purge(round: Round, groups: readonly Group[]): Promise<void> {
    const aligned = await narrowed(groups, (group) => this.alignFloors(round, group));
    const fenced = await this.all(round, 'fence', aligned);
    await this.enforce(round, await narrowed(fenced, (group) => this.converged(round, group)));
  }

  private async enforce(round: Round, groups: readonly Group[]): Promise<void> {
    await this.all(round, 'purge', await this.all(round, 'floor', groups));
  }

  /**
   * Raises each slot's purge watermark at lagging replicas to the highest watermark that is in effect at any replica.
   * Returns the slots whose watermarks were already equal at all replicas, or none if a replica did not answer.
   */
  private async alignFloors(round: Omit<Round, 'floor'>, { replicas, slots }: Group): Promise<number[]> {
    const { epoch } = round;
    const { floorOf, peers, view } = this.options;
    const reported = await Promise.all(
      replicas.map(async (id) => {
        if (id === view.self) return slots.map(floorOf);
        const answer = await peers.ask(id, WATERMARKS, slotRanges(slots), { epoch, timeoutMs: TIMEOUT_MS });
        if (answer?.length === slots.length) return answer;
        this.blockers.set(id, SILENT);
        return undefined;
      }),
    );
    if (reported.includes(undefined)) return [];
    const floors = reported as number[][];
    const aligned: number[] = [];
    const lagging = new Map<number, number[]>();
    for (const [i, slot] of slots.entries()) {
      const highest = maxOf(floors.map((each) => each[i] as number));
      if (floors.every((each) => each[i] === highest)) aligned.push(slot);
      else lagging.set(highest, [...(lagging.get(highest) ?? []), slot]);
    }
    for (const [floor, behind] of lagging) await this.enforce({ ...round, floor }, [{ replicas, slots: behind }]);
    return aligned;
  }

  /** Sends one step of the purge to every reachable member. Returns the groups for which all have carried it out. */
  private async all(round: Round, step: PurgeStep, groups: readonly Group[]): Promise<Group[]> {
    const failed = new Set<Group>();
    const ask = async (member: MemberId, some: readonly Group[]): Promise<void> => {
      if (some.length === 0) return;
      const answer = await this.stepAt(member, round, step, some);
      if (answer === stepAnswer.DONE) return;
      if (answer === stepAnswer.HAS_HINTS && some.length > 1) {
        // A hint must hold up only the group that it belongs to.
        await Promise.all(some.map((group) => ask(member, [group])));
        return;
      }
      this.blockers.set(member, answer === stepAnswer.HAS_HINTS ? HAS_HINTS : answer === undefined ? SILENT : BUSY);
      for (const group of some) failed.add(group);
    };
    await Promise.all(
      round.members.flatMap((member) => {
        const own = groups.filter(({ replicas }) => replicas.includes(member)).map((group) => [group]);
        const others = groups.filter(({ replicas }) => !replicas.includes(member));
        return [...own, others].map((some) => ask(member, some));
      }),
    );
    return this.job.signal.aborted ? [] : groups.filter((group) => !failed.has(group));
  }

  /** Resolves to the member's answer, or to undefined if there is none. */
  private async stepAt(
    member: MemberId,
    round: Round,
    step: PurgeStep,
    groups: readonly Group[],
  ): Promise<number | undefined> {
    const slots = slotRanges(groups.flatMap((group) => group.slots).sort((a, b) => a - b));
    const request = { step, floor: round.floor, slots };
    const timeoutMs = step === 'floor' ? FLOOR_TIMEOUT_MS : TIMEOUT_MS;
    return await this.options.peers.ask(member, PURGE, request, { epoch: round.epoch, timeoutMs });
  }

  /** Returns the group's slots in which all replicas have the same row versions up to the purge watermark `floor`. */
  private converged({ floor, epoch }: Round, { replicas, slots }: Group): Promise<number[]> {
    const { env, view, peers, versionAt } = this.options;
    const askTrees = async (replica: MemberId, request: TreeRequest): Promise<Uint8Array | undefined> => {
      if (this.job.signal.aborted || view.topology?.epoch !== epoch) return undefined;
      return await peers.ask(replica, TREE, request, { epoch, timeoutMs: TIMEOUT_MS });
    };
    return new Convergence({ env, self: view.self, floor, askTrees, versionAt }).among(replicas, slots);
  }
}

function addSlot(groups: Map<string, Group>, replicas: readonly MemberId[], slot: number): void {
  const name = replicas.join();
  const group = groups.get(name);
  if (group === undefined) groups.set(name, { replicas, slots: [slot] });
  else group.slots.push(slot);
}

/** Reduces each group to the slots that `keep` returns, and drops the groups that have none left. */
async function narrowed(groups: readonly Group[], keep: (group: Group) => Promise<number[]>): Promise<Group[]> {
  const kept: Group[] = [];
  for (let at = 0; at < groups.length; at += GROUPS_AT_A_TIME) {
    const some = groups.slice(at, at + GROUPS_AT_A_TIME);
    pushAll(kept, await Promise.all(some.map(async (group) => ({ ...group, slots: await keep(group) }))));
  }
  return kept.filter(({ slots }) => slots.length > 0);
}
