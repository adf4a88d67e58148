/**
 * Deleted rows are removed for good once all owners provably have the deletion, and nothing older can come back. Time
 * alone proves nothing: an owner may have been away for longer than any grace period.
 *
 * ```
 * for slots with the same owners, all of them in reach, by the first owner:      F = now − MARGIN_MS
 *
 * FENCE     each member keeps no hint up to F for these slots, and will keep none;
 *           each owner promises to refuse every ballot up to F                   (a promise, so restarts keep it)
 * CONVERGE  what one owner has up to F, all have, or something later             (convergence.ts)
 * FLOOR     each owner makes everything it has, and then each member the floor F, durable
 * PURGE     the floor is in force: deleted rows with versions up to it are gone, and are removed (gone-rows.ts)
 * ```
 *
 * If some members were not reached by the last step, the trees of owners differ from then on. So each round begins with a
 * look at the floors in force, and brings owners that lag behind, new ones too, to the others'.
 *
 * Why nothing returns. An old version can come back in these ways only:
 * - *A late message.* It is an ACCEPT under its old ballot, which is refused. If the slot has moved meanwhile, its epoch is
 *   refused.
 * - *A hint.* That of a chosen version is such an ACCEPT too. That of a write below quorum may be its only copy, and any member
 *   may keep it. So a member that is away and owns none of the slots is passed only in a cluster without such writes
 *   (weak-writes.ts). A hint up to F that turns up all the same, as one that a crash brings back, makes no row (late-hints.ts).
 * - *An earlier owner* that is given the slot again and never hears that it had lost it. A member is passed only if it has said that it
 *   knows the slot's present owners, so it drops what it has.
 * - *A member that the first owner does not know of yet* and that has hints. All members answer only if they serve with
 *   the same document as the first owner. Whoever let the other one in served with a newer one before.
 * - *An entry of a journal*, whose ballot may be from before the fence. The journal's register is fenced too, and an entry from
 *   before is in the rows, or given up, before an owner says so.
 * - *An owner that is put back* to before the deletion. It votes on nothing before it has recovered, and learns there that
 *   what is up to the others' floor, and not with them, is gone (slot-recovery.ts).
 * - *A transaction's decision* that is applied late. It is a change of a row that has the transaction's lock, and locked rows
 *   are not gone.
 *
 * ```
 * PURGE request  u8 1 fence, 2 floor, 3 purge | u64 F | slots     answer  u8 1: done;  0: not now;  2: it keeps hints
 *                u8 4 floors | u64 0 | slots                              u64 of each slot in order
 * ```
 * `slots` as in slot-list.ts. Anything else is a `DamagedError`. Members of releases that do not know PURGE fail it: then
 * nothing is removed.
 */

import { maxOf } from '../../util/arrays.ts';
import { readU64 } from '../../cluster/big-endian.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { isCurrent, type Topology } from '../../cluster/topology.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';
import type { AskMember } from '../reads/row-lists.ts';
import { readSlots, slotRanges, type SlotRange, writeSlots } from '../owner/slot-list.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { Convergence, type ConvergenceOptions } from './convergence.ts';
import type { HashTrees } from '../owner/hash-trees.ts';
import { encodeTreeRequest, type TreeRequest } from '../repair/tree-answers.ts';
import type { WeakWrites } from './weak-writes.ts';

/** Ballots in use are mostly younger than this; a change under an older one begins again with PREPARE. */
const MARGIN_MS = 60_000;

/** Between two looks at what could be purged. */
const LOOK_MS = 30_000;

/**
 * Purging a slot reads the heads of all its rows, so it waits until so large a part of them is deleted, or until
 * PATIENCE_MS have passed since these owners purged something last.
 */
const DELETED_PART = 0.1;
const PATIENCE_MS = 6 * 3_600_000;

/** Groups of slots purged at a time: their owners make them durable together. */
const GROUPS_AT_A_TIME = 16;

const TIMEOUT_MS = 5_000;
/** A floor waits until a memtable is flushed. */
const FLOOR_TIMEOUT_MS = 60_000;

export type PurgeStep = 'fence' | 'floor' | 'purge' | 'floors';
const STEPS = ['fence', 'floor', 'purge', 'floors'] as const;

/** What a member says of a step. */
export const stepAnswer = { NOT_NOW: 0, DONE: 1, HAS_HINTS: 2 } as const;
export type StepAnswer = (typeof stepAnswer)[keyof typeof stepAnswer];

/** A member that keeps deleted rows from being removed. */
export interface PurgeHindrance {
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

/** Throws `DamagedError`. */
export function decodePurgeRequest(payload: Uint8Array): PurgeRequest {
  const reader = new ByteReader(payload);
  const step = STEPS[reader.u8() - 1];
  const floor = reader.u64();
  if (step === undefined || !Number.isSafeInteger(floor)) throw new DamagedError('a purge of no known kind');
  const slots = readSlots(reader);
  reader.finish();
  return { step, floor, slots };
}

export interface PurgeOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  readonly trees: HashTrees;
  /** Rows of the slot that are not deleted. */
  rowsIn(slot: number): number;
  readonly ask: AskMember;
  /** This node's own answer; undefined: it cannot be given now. */
  askSelf(request: TreeRequest): Promise<Uint8Array | undefined>;
  readonly versionAt: ConvergenceOptions['versionAt'];
  /** The epoch of a document that the member has made durable; 0: none is known of. */
  epochOf(member: MemberId): number;
  readonly weakWrites: Pick<WeakWrites, 'mayPass'>;
  /** The floor in force here. */
  floorOf(slot: number): number;
  /** Carries out a step at this node. */
  stepHere(request: PurgeRequest): Promise<StepAnswer>;
}

interface Group {
  readonly owners: readonly MemberId[];
  readonly slots: number[];
}

interface Round extends Group {
  /** Of the cluster, and in reach. */
  readonly members: readonly MemberId[];
  readonly floor: number;
  readonly epoch: number;
}

/** Why a member keeps rows from being removed. */
const AWAY = 'is away';
const SILENT = 'does not answer, or knows nothing of this';
const HAS_HINTS = 'still has writes to deliver';
const BUSY = 'cannot yet';

export class Purge {
  private readonly options: PurgeOptions;
  private isClosed = false;
  /** When slots with these owners were purged last. */
  private readonly purgedMs = new Map<string, number>();
  /** Since when each slot has been worth a purge; NaN: it is not. Before the margin has passed, its deleted rows would stay. */
  private readonly worthSinceMs = new Float64Array(SLOT_COUNT).fill(Number.NaN);
  /** Members that keep slots from being purged, as of the last look. */
  private hindrances = new Map<MemberId, string>();
  marginMs = MARGIN_MS;

  constructor(options: PurgeOptions) {
    this.options = options;
  }

  close(): void {
    this.isClosed = true;
  }

  async run(): Promise<void> {
    const { env } = this.options;
    while (!this.isClosed) {
      await sleep(env.timers, LOOK_MS);
      if (!this.isClosed) await this.look();
    }
  }

  get waitsFor(): readonly PurgeHindrance[] {
    return [...this.hindrances].map(([member, why]) => ({ member, why }));
  }

  /** Purges what is worth it; `atOnce`: everything that can be. */
  async look(atOnce = false): Promise<void> {
    const { env, view, weakWrites } = this.options;
    const { topology } = view;
    if (topology === undefined) return;
    const due = [...this.groups(topology, atOnce)];
    const all = topology.members.map(({ id }) => id);
    const absent = all.filter((id) => !view.isHealthy(id));
    const members = all.filter((id) => !absent.includes(id));
    this.hindrances = new Map();
    const groups = absent.reduce((left, id) => this.notHeldBy(id, topology, left), due);
    for (let at = 0; at < groups.length && !this.isClosed; at += GROUPS_AT_A_TIME) {
      const some = groups.slice(at, at + GROUPS_AT_A_TIME);
      const floor = Math.floor((env.clock.wallMs() - this.marginMs) * STAMPS_PER_MS);
      if (absent.length > 0 && !(await weakWrites.mayPass(floor))) {
        for (const id of absent) this.hindrances.set(id, AWAY);
        return;
      }
      for (const { owners } of some) this.purgedMs.set(owners.join(), monotonicMs(env.clock));
      await Promise.all(some.map((group) => this.purge({ ...group, members, floor, epoch: topology.epoch })));
    }
  }

  /** The groups without the slots that this absent member owns, or may believe that it owns. */
  private notHeldBy(member: MemberId, topology: Topology, groups: readonly Group[]): Group[] {
    const epoch = this.options.epochOf(member);
    return groups.flatMap(({ owners, slots }) => {
      const free = owners.includes(member) ? [] : slots.filter((slot) => isCurrent(topology, slot, epoch));
      if (free.length < slots.length) this.hindrances.set(member, AWAY);
      return free.length === 0 ? [] : [{ owners, slots: free }];
    });
  }

  /** Slots of which this node is the first owner and that are worth it, by their owners; `all`: with any deleted row. */
  private groups(topology: Topology, all: boolean): Iterable<Group> {
    const { env, view, trees, rowsIn } = this.options;
    const nowMs = monotonicMs(env.clock);
    const groups = new Map<string, Group>();
    for (const [slot, { owners }] of topology.slots.entries()) {
      const { current, incoming } = owners;
      const sinceMs = this.worthSinceMs[slot] as number;
      this.worthSinceMs[slot] = Number.NaN;
      if (current[0] !== view.self || incoming.length > 0) continue;
      const deleted = trees.deletedIn(slot);
      if (deleted === 0) continue;
      const name = current.join();
      if (!this.purgedMs.has(name)) this.purgedMs.set(name, nowMs);
      const isPatient = nowMs - (this.purgedMs.get(name) as number) < PATIENCE_MS;
      if (!all && isPatient && deleted < DELETED_PART * rowsIn(slot)) continue;
      this.worthSinceMs[slot] = Number.isNaN(sinceMs) ? nowMs : sinceMs;
      if (!all && !(nowMs - sinceMs >= this.marginMs)) continue;
      const group = groups.get(name);
      if (group === undefined) groups.set(name, { owners: current, slots: [slot] });
      else group.slots.push(slot);
    }
    return groups.values();
  }

  private async purge(round: Round): Promise<void> {
    const slots = await this.level(round);
    if (slots === undefined || slots.length === 0) return;
    const { floor } = round;
    if (!(await this.all(round, { step: 'fence', floor, slots: slotRanges(slots) }))) return;
    const equal = await this.converged(round, slots, floor);
    if (equal.length > 0) await this.enforce(round, floor, equal);
  }

  private async enforce(round: Round, floor: number, slots: readonly number[]): Promise<void> {
    const ranges = slotRanges(slots);
    if (!(await this.all(round, { step: 'floor', floor, slots: ranges }))) return;
    await this.all(round, { step: 'purge', floor, slots: ranges });
  }

  /** Has a floor that is in force at some owners hold at all; the slots in which it did, undefined: not all answered. */
  private async level(round: Round): Promise<number[] | undefined> {
    const { owners, slots, epoch } = round;
    const payload = encodePurgeRequest({ step: 'floors', floor: 0, slots: slotRanges(slots) });
    const request = { method: busMethod.PURGE, payload, epoch, timeoutMs: TIMEOUT_MS };
    const { floorOf, view } = this.options;
    const told = await Promise.all(
      owners.map(async (id) => {
        if (id === view.self) return slots.map(floorOf);
        const answer = await this.tell(id, request);
        if (answer?.length === 8 * slots.length) return decodeFloors(answer);
        this.hindrances.set(id, SILENT);
        return undefined;
      }),
    );
    if (told.includes(undefined)) return undefined;
    const floors = told as number[][];
    const level: number[] = [];
    const lagging = new Map<number, number[]>();
    for (const [i, slot] of slots.entries()) {
      const highest = maxOf(floors.map((each) => each[i] as number));
      if (floors.every((each) => each[i] === highest)) level.push(slot);
      else lagging.set(highest, [...(lagging.get(highest) ?? []), slot]);
    }
    for (const [floor, behind] of lagging) await this.enforce(round, floor, behind);
    return level;
  }

  /** Whether all members have taken the step. */
  private async all({ members, epoch }: Round, request: PurgeRequest): Promise<boolean> {
    const payload = encodePurgeRequest(request);
    const timeoutMs = request.step === 'floor' ? FLOOR_TIMEOUT_MS : TIMEOUT_MS;
    const answers = await Promise.all(
      members.map(async (id) => {
        if (id === this.options.view.self) return await this.options.stepHere(request);
        return (await this.tell(id, { method: busMethod.PURGE, payload, epoch, timeoutMs }))?.[0];
      }),
    );
    for (const [i, answer] of answers.entries()) {
      if (answer === stepAnswer.DONE) continue;
      const why = answer === stepAnswer.HAS_HINTS ? HAS_HINTS : answer === undefined ? SILENT : BUSY;
      this.hindrances.set(members[i] as MemberId, why);
    }
    return !this.isClosed && answers.every((answer) => answer === stepAnswer.DONE);
  }

  /** The slots in which all owners agree on what is up to the floor. */
  private converged({ owners, epoch }: Round, slots: readonly number[], floor: number): Promise<number[]> {
    const { env, view, askSelf, versionAt } = this.options;
    const askTrees = async (owner: MemberId, request: TreeRequest): Promise<Uint8Array | undefined> => {
      if (this.isClosed || view.topology?.epoch !== epoch) return undefined;
      if (owner === view.self) return await askSelf(request);
      const payload = encodeTreeRequest(request);
      return await this.tell(owner, { method: busMethod.TREE, payload, epoch, timeoutMs: TIMEOUT_MS });
    };
    return new Convergence({ env, self: view.self, floor, askTrees, versionAt }).among(owners, slots);
  }

  /** A copy of the answer; undefined: there was none. */
  private tell(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
  ): Promise<Uint8Array | undefined> {
    return new Promise((resolve) => this.options.ask(to, request, (answered) => resolve(answered?.slice())));
  }
}

/** The answer to `floors`. */
export function encodeFloors(floors: Float64Array, slots: readonly SlotRange[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { from, end } of slots) for (let slot = from; slot < end; slot++) writer.u64(floors[slot] as number);
  return writer.finish();
}

/** The floors that an owner has told, in the order of the slots. */
export function decodeFloors(answer: Uint8Array): number[] {
  const floors: number[] = [];
  for (let at = 0; at + 8 <= answer.length; at += 8) {
    floors.push(readU64(answer, at));
  }
  return floors;
}
