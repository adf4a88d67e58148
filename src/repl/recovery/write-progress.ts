/**
 * Reports to the other members how far this node has written. They keep the newest report (peer-progress.ts), and can
 * then recognise a copy of this node's data directory that lacks any of these writes (roll-call.ts).
 *
 * ```
 * a row is written ─▶ it is as durable as appendfsync asks ─▶ report to its proposer, in the frame of the answer
 *                                                          └▶ report to the witnesses, unless they have just had one
 * ```
 *
 * In a small cluster (cluster/neighbours.ts) every member is a *witness*. In a large one only the row's other replicas
 * are, so that the cost of a write does not grow with the cluster. That suffices, because they are the members whose
 * answers the node awaits before it votes on the row. Their reports may be old, so they name no members that are down.
 *
 * A proposer logs its own vote after it has sent its request, so its report cannot travel with the request and needs a
 * separate message. While all members are healthy, these messages are limited to about a thousand per second, since all
 * replicas get the write anyway. While a member is down, the row's other replicas get the report immediately.
 *
 * ```
 * PROGRESS notice   u64 incarnation | u64 sequence number of the engine
 *                   | for each member that is down: u32 member | u64 sequence of the last write that it took part in
 * ```
 *
 * Invariant: a sequence number is reported only once it would survive a restart of the process.
 */

import { changedStretches, stretchesOf } from '../../cluster/slot-stretches.ts';
import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isFullMesh } from '../../cluster/neighbours.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { Store } from '../../engine/store.ts';
import type { Timer, Timers } from '../../env/env.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { priority } from '../../cluster/frame.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { assert } from '../../util/assert.ts';
import { memberWithActor } from '../register/actors.ts';

/**
 * After this node has told the witnesses how far it has written, it pauses for this long per witness before it does so
 * again.
 */
const PAUSE_MS_PER_MEMBER = 1;

export interface Progress {
  readonly incarnation: number;
  readonly sequence: number;
  /**
   * For each member that was down, the sequence number of the last write that the member took part in. No later write
   * was proposed by the member or sent to it.
   */
  readonly absent: ReadonlyMap<MemberId, number>;
}

const NOBODY: Progress['absent'] = new Map();
const scratch = new ByteWriter();

export function encodeProgress({ incarnation, sequence, absent }: Progress): Uint8Array {
  const writer = scratch.clear().u64(incarnation).u64(sequence);
  for (const [member, last] of absent) writer.u32(member).u64(last);
  return pooledCopy(writer.written());
}

/** Throws `DamagedError`. */
export function decodeProgress(bytes: Uint8Array): Progress {
  const reader = new ByteReader(bytes);
  const progress = { incarnation: reader.u64(), sequence: reader.u64(), absent: new Map<MemberId, number>() };
  while (reader.left > 0) progress.absent.set(reader.u32(), reader.u64());
  return progress;
}

export interface WriteProgressOptions {
  readonly timers: Pick<Timers, 'after'>;
  readonly store: Pick<Store, 'lastSequence' | 'durableSequence' | 'onDurable'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared' | 'isHealthy' | 'replicas'>;
  readonly incarnation: number;
  readonly actor: number;
  tell(member: MemberId, report: Uint8Array): void;
}

/** For each member, the WAL sequence numbers of the first and the last write that it is waiting to hear of. */
type Debts = Map<MemberId, { readonly first: number; last: number }>;

function addDebt(debts: Debts, member: MemberId, sequence: number): void {
  const debt = debts.get(member);
  if (debt === undefined) debts.set(member, { first: sequence, last: sequence });
  else debt.last = sequence;
}

export class WriteProgress implements RowListener {
  private readonly options: WriteProgressOptions;
  /** The members whose release understands this node's reports of how far it has written. */
  private readonly listeners = new Set<MemberId>();
  /** For each member, this node's WAL sequence number at the last write that the member proposed or was sent. */
  private readonly shared = new Map<MemberId, number>();
  /** For each member, the writes that must be reported to it as soon as they are durable. */
  private readonly owed: Debts = new Map();
  /** Like `owed`, but for the witnesses, whose reports may wait for the end of a pause. */
  private readonly due: Debts = new Map();
  /** The replica sets of the rows that were written since the last report. Used only in a large cluster. */
  private readonly touched = new Set<Replicas>();
  /** The members whose last report names a member that is down. They rely on getting every later report. */
  private readonly relying = new Set<MemberId>();
  private isSmall = true;
  /** For each member, the last WAL sequence number that this node has reported to it. */
  private readonly reported = new Map<MemberId, number>();
  /**
   * `actors` has the ids of the nodes that proposed the writes stored here since the last report. While a member is
   * down, `slots` collects the slots of the writes that this node proposed itself.
   */
  private actors: number[] = [];
  private slots: number[] = [];
  /** The WAL sequence number of the last row that this node has written. */
  private written = 0;
  private absent: readonly MemberId[] = [];
  private pause: Timer | undefined = undefined;
  private readonly stop: () => void;

  constructor(options: WriteProgressOptions) {
    this.options = options;
    this.stop = options.store.onDurable(() => this.report());
  }

  get isListening(): boolean {
    return this.options.view.isShared;
  }

  /** Whether this process has written a row as a member of a cluster. */
  get hasWritten(): boolean {
    return this.written > 0;
  }

  close(): void {
    this.stop();
    this.pause?.cancel();
  }

  wrote(key: Bytes, start: number, _end: number, _before: Head | undefined, { actor }: Head): void {
    this.written = this.options.store.lastSequence;
    if (!this.actors.includes(actor)) this.actors.push(actor);
    const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
    if (!this.isSmall) this.touched.add(this.options.view.replicas(slot));
    if (this.absent.length > 0 && actor === this.options.actor) this.slots.push(slot);
  }

  /**
   * Records whether the member's release understands reports of how far this node has written. A member that does is
   * sent the current report, because it may have missed earlier ones.
   */
  setListening(member: MemberId, isListening: boolean): void {
    if (isListening) this.listeners.add(member);
    else this.listeners.delete(member);
    this.reported.delete(member);
    addDebt(this.due, member, this.written);
    this.report();
  }

  /** The new replicas of this node's slots become witnesses of the writes that it has made so far. */
  topologyChanged(next: Topology, previous: Topology | undefined): void {
    const { self } = this.options.view;
    if (!isFullMesh(next.members.length) && this.hasWritten && next.slots !== previous?.slots) {
      const changed = previous === undefined ? stretchesOf(next.slots) : changedStretches(next.slots, previous.slots);
      for (const { entry } of changed)
        if (distinctReplicas(entry.replicas).includes(self)) this.touched.add(entry.replicas);
    }
    this.membersChanged();
  }

  /** Must be called when the membership or the health of a member changes. */
  membersChanged(): void {
    const { view } = this.options;
    // Record which members took part in the writes so far before `absent` is updated, because those writes were sent to
    // the members that were healthy until now.
    this.noteProposers();
    const others = this.others();
    const isSmall = isFullMesh(others.length + 1);
    if (isSmall !== this.isSmall) {
      // In a large cluster nothing is recorded in `shared`, so assume that every member took part in every write.
      for (const member of others) {
        this.shared.set(member, this.written);
        addDebt(this.due, member, this.written);
      }
    }
    this.isSmall = isSmall;
    this.absent = others.filter((member) => !view.isHealthy(member));
    this.report();
  }

  private others(): MemberId[] {
    const { topology, self } = this.options.view;
    return (topology?.members ?? []).map(({ id }) => id).filter((id) => id !== self);
  }

  private noteProposers(): void {
    const { view, actor: own } = this.options;
    const { written, actors, slots } = this;
    if (actors.length === 0) return;
    this.actors = [];
    for (const actor of actors) {
      if (actor === own) {
        if (!this.isSmall) continue;
        for (const { id } of view.topology?.members ?? [])
          if (id !== view.self && !this.absent.includes(id)) this.shared.set(id, written);
        continue;
      }
      const proposer = memberWithActor(view.topology, actor);
      if (proposer === undefined) continue;
      this.shared.set(proposer, written);
      addDebt(this.owed, proposer, written);
    }
    if (slots.length === 0) return;
    this.slots = [];
    for (const replicas of new Set(slots.map((slot) => view.replicas(slot)))) {
      for (const member of distinctReplicas(replicas)) addDebt(this.owed, member, written);
    }
  }

  private noteReplicas(): void {
    const { due, written } = this;
    if (this.touched.size === 0) return;
    for (const replicas of this.touched) for (const member of distinctReplicas(replicas)) addDebt(due, member, written);
    this.touched.clear();
    due.delete(this.options.view.self);
  }

  private report(): void {
    const { store, timers } = this.options;
    this.noteProposers();
    const sequence = Math.min(this.written, store.durableSequence);
    this.pay(this.owed, sequence);
    this.noteReplicas();
    if (this.pause !== undefined) return;
    for (const member of this.isSmall ? this.listeners : this.relying) addDebt(this.due, member, this.written);
    const witnesses = this.due.size;
    if (!this.pay(this.due, sequence)) return;
    this.pause = timers.after(PAUSE_MS_PER_MEMBER * (witnesses + 1), () => {
      this.pause = undefined;
      this.report();
    });
  }

  /** Reports `sequence` to the members that are waiting for a write up to it. Returns whether any was sent a report. */
  private pay(debts: Debts, sequence: number): boolean {
    let isAnyReported = false;
    for (const [member, { first, last }] of debts) {
      const isWaiting = first <= sequence && (this.reported.get(member) ?? 0) < last;
      if (isWaiting && this.tell(member, sequence)) isAnyReported = true;
      if (last <= sequence) debts.delete(member);
    }
    return isAnyReported;
  }

  /**
   * Tells a member that this node has written up to the WAL sequence number `sequence`. Returns false if the member
   * knows that already, does not understand such reports, or is down.
   */
  private tell(member: MemberId, sequence: number): boolean {
    const { incarnation, view } = this.options;
    if (sequence <= (this.reported.get(member) ?? 0) || !this.listeners.has(member) || !view.isHealthy(member))
      return false;
    assert(sequence <= this.options.store.durableSequence, 'only durable writes are reported');
    this.reported.set(member, sequence);
    const namesAbsent = this.isSmall && this.absent.length > 0;
    const absent = namesAbsent ? new Map(this.absent.map((each) => [each, this.shared.get(each) ?? 0])) : NOBODY;
    if (namesAbsent) this.relying.add(member);
    else this.relying.delete(member);
    this.options.tell(member, encodeProgress({ incarnation, sequence, absent }));
    return true;
  }
}

/** Its priority puts a report at the start of its frame, so the member stores it together with that frame's rows. */
export const PROGRESS = notice({
  name: 'PROGRESS',
  number: 57,
  since: '9acbb08',
  route: 'replica → proposer and other replicas, or all of a small cluster',
  purpose: 'report how far its log is written',
  priority: priority.CONTROL,
  request: wire.rest,
});
