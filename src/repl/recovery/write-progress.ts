/**
 * Reports to the other members how far this node has written. They keep the newest report (peer-progress.ts), and can
 * then recognise a copy of this node's data directory that lacks any of these writes (roll-call.ts).
 *
 * ```
 * a row is written ─▶ it is as durable as appendfsync asks ─▶ report to its proposer, in the frame of the answer
 *                                                          └▶ report to all members, unless they have just had one
 * ```
 *
 * A proposer logs its own vote after it has sent its request, so its report cannot travel with the request and needs a
 * separate message. While all members are healthy, these messages are limited to about a thousand per second, since all
 * replicas get the write anyway. While a member is down, the row's other replicas get the report immediately.
 *
 * ```
 * PROGRESS notice   u64 run | u64 sequence number of the engine
 *                   | for each member that is down: u32 member | u64 sequence of the last write that it took part in
 * ```
 *
 * Invariant: a sequence number is reported only once it would survive a restart of the process.
 */

import type { Bytes } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctOwners } from '../../cluster/owners.ts';
import type { Store } from '../../engine/store.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { memberWithActor } from '../../keyspace/versions/version.ts';
import type { Head } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';

/**
 * After this node has told all members how far it has written, it pauses for this long per member before it does so
 * again.
 */
const PAUSE_MS_PER_MEMBER = 1;

export interface Progress {
  readonly run: number;
  readonly sequence: number;
  /**
   * For each member that was down, the sequence number of the last write that the member took part in. No later write
   * was proposed by the member or sent to it.
   */
  readonly absent: ReadonlyMap<MemberId, number>;
}

export function encodeProgress({ run, sequence, absent }: Progress): Uint8Array {
  const writer = new ByteWriter().u64(run).u64(sequence);
  for (const [member, last] of absent) writer.u32(member).u64(last);
  return writer.finish();
}

/** Throws `DamagedError`. */
export function decodeProgress(bytes: Uint8Array): Progress {
  const reader = new ByteReader(bytes);
  const progress = { run: reader.u64(), sequence: reader.u64(), absent: new Map<MemberId, number>() };
  while (reader.left > 0) progress.absent.set(reader.u32(), reader.u64());
  return progress;
}

export interface WriteProgressOptions {
  readonly timers: Pick<Timers, 'after'>;
  readonly store: Pick<Store, 'lastSequence' | 'durableSequence' | 'onDurable'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared' | 'isHealthy' | 'owners'>;
  readonly run: number;
  readonly actor: number;
  tell(member: MemberId, report: Uint8Array): void;
}

export class WriteProgress implements RowListener {
  private readonly options: WriteProgressOptions;
  /** The members whose release understands this node's reports of how far it has written. */
  private readonly listeners = new Set<MemberId>();
  /** For each member, this node's WAL sequence number at the last write that the member proposed or was sent. */
  private readonly shared = new Map<MemberId, number>();
  /**
   * For each member, a WAL sequence number of this node that must be reported to the member as soon as it is durable.
   */
  private readonly owed = new Map<MemberId, number>();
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
    if (this.absent.length > 0 && actor === this.options.actor) {
      this.slots.push(((key[start] as number) << 8) | (key[start + 1] as number));
    }
  }

  /**
   * Records whether the member's release understands reports of how far this node has written. A member that does is
   * sent the current report, because it may have missed earlier ones.
   */
  setListening(member: MemberId, isListening: boolean): void {
    if (isListening) this.listeners.add(member);
    else this.listeners.delete(member);
    this.reported.delete(member);
    this.membersChanged();
  }

  /** Must be called when the membership or the health of a member changes. */
  membersChanged(): void {
    const { view } = this.options;
    // Record which members took part in the writes so far before `absent` is updated, because those writes were sent to
    // the members that were healthy until now.
    this.noteProposers();
    this.absent = this.others().filter((member) => !view.isHealthy(member));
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
    this.slots = [];
    for (const actor of actors) {
      if (actor === own) {
        for (const member of this.others()) if (!this.absent.includes(member)) this.shared.set(member, written);
        continue;
      }
      const proposer = memberWithActor(view.topology, actor);
      if (proposer === undefined) continue;
      this.shared.set(proposer, written);
      this.owed.set(proposer, written);
    }
    for (const owners of new Set(slots.map((slot) => view.owners(slot)))) {
      for (const member of distinctOwners(owners)) this.owed.set(member, written);
    }
  }

  private report(): void {
    const { store, timers } = this.options;
    this.noteProposers();
    const sequence = Math.min(this.written, store.durableSequence);
    for (const [member, owed] of this.owed) {
      this.tell(member, sequence);
      if (owed <= sequence) this.owed.delete(member);
    }
    if (this.pause !== undefined) return;
    let isAnyReported = false;
    for (const member of this.listeners) isAnyReported = this.tell(member, sequence) || isAnyReported;
    if (!isAnyReported) return;
    this.pause = timers.after(PAUSE_MS_PER_MEMBER * (this.listeners.size + 1), () => {
      this.pause = undefined;
      this.report();
    });
  }

  /**
   * Tells a member that this node has written up to the WAL sequence number `sequence`. Returns false if the member
   * knows that already, does not understand such reports, or is down.
   */
  private tell(member: MemberId, sequence: number): boolean {
    const { run, view } = this.options;
    if (sequence <= (this.reported.get(member) ?? 0) || !this.listeners.has(member) || !view.isHealthy(member))
      return false;
    this.reported.set(member, sequence);
    const absent = new Map(this.absent.map((each) => [each, this.shared.get(each) ?? 0]));
    this.options.tell(member, encodeProgress({ run, sequence, absent }));
    return true;
  }
}
