/**
 * Runs quorum reads: the I/O shell of register/read-core.ts. Most reads finish in their first round, which
 * read-groups.ts batches for a whole tick.
 *
 * If no majority agrees on a version, a node that is not a replica passes the read to one (read-message.ts). As the last
 * resort, the row's coordinator repeats the read as a no-op write.
 */

import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { ReadCore, type ReadEffect } from '../register/read-core.ts';
import type { ReplicaAsks } from './replica-asks.ts';
import { ReplicaRanking } from './replica-ranking.ts';
import { type Asked, type Read, ReadGroups, type ReadGroupsOptions } from './read-groups.ts';
import { type ElementsSent, type ReadDone, readOutcome, type RowTask, type NoOpDone, NoOpWrite } from './row-tasks.ts';
import type { Peers } from '../../cluster/peers.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { isDelta, MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import { tallyOf } from '../register/quorum.ts';
import type { Held } from '../register/register-deps.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { CoordinatorReplica } from './coordinator-deps.ts';
import { QUORUM_READ } from './read-message.ts';
import { isPrompt, worthWaitingMs } from '../../cluster/cluster-view.ts';

type Reader = Pick<Read, 'elements' | 'done'>;

/** A read in `ReadCore`. */
interface CoreRead extends Reader {
  /** The id of its current round. */
  attempt: number;
  /** Stops the reports of this node's versions. Undefined if this node is not a replica. */
  unfollow: (() => void) | undefined;
}

/**
 * Asks the row's coordinator for a no-op write. Returns false, without sending anything, if this node is the
 * coordinator.
 */
export type LookElsewhere = (row: RowName, elements: ElementsSent, deadlineMs: number, done: ReadDone) => boolean;

export interface RowReadsOptions extends Pick<ReadGroupsOptions, 'view' | 'bus' | 'replica'> {
  readonly lookElsewhere: LookElsewhere;
  readonly history: CoordinatorReplica['history'];
  readonly peers?: Pick<Peers, 'call'>;
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly asks: Pick<ReplicaAsks, 'ask' | 'answerOf'>;
  /** Counters for INFO. */
  readonly counts: { reads: number; repairs: number; settles: number; noQuorum: number; overloaded: number };
  nowMs(): number;
  /** Read repair: sends a chosen version to a replica that has an older one. */
  repair(to: MemberId, request: AcceptRequest<Uint8Array>): void;
  /** Runs a write of the row at this node. */
  change(row: RowName, task: RowTask, deadlineMs: number): void;
  /** Called when `RowReads.wakeAtMs` may have changed, so that the caller can reset its timer. */
  waits(): void;
}

export class RowReads {
  readonly ranking: ReplicaRanking;
  private readonly options: RowReadsOptions;
  private readonly groups: ReadGroups;
  private readonly core: ReadCore<Uint8Array>;
  /** The pending reads by id, and the ids that are free for reuse. */
  private readonly readers: (CoreRead | undefined)[] = [];
  private readonly freeReaders: number[] = [];

  constructor(options: RowReadsOptions) {
    const { env, view, bus, replica } = options;
    this.options = options;
    this.ranking = new ReplicaRanking({ view, clock: env.clock, random: env.random });
    this.groups = new ReadGroups({
      view,
      bus,
      replica,
      ranking: this.ranking,
      nowMs: () => options.nowMs(),
      waits: () => options.waits(),
      left: (read, asked) => this.startInCore(read, asked),
    });
    this.core = new ReadCore<Uint8Array>({
      deps: {
        replicas: (slot) => view.replicas(slot),
        rank: (members, changingMask) => this.ranking.rank(members, changingMask),
        hedgeAfterMs: (members) => this.ranking.hedgeAfterMs(members),
        patienceMs: (members) => worthWaitingMs(view, members),
        isReference: isDelta,
      },
    });
    // The hedging delay follows a replica's past latency, which an earlier failure may have raised far above the usual.
    view.onLateness(() => {
      this.ranking.refresh();
      if (this.pending === 0) return;
      const nowMs = options.nowMs();
      this.groups.skipLate(nowMs);
      this.carryOut(this.core.step({ kind: 'late' }, nowMs), nowMs);
    });
  }

  get pending(): number {
    return this.groups.pending + this.core.pending;
  }

  get wakeAtMs(): number {
    return Math.min(this.groups.wakeAtMs, this.core.wakeAtMs);
  }

  wake(nowMs: number): void {
    this.groups.wake(nowMs);
    if (this.core.wakeAtMs <= nowMs) this.carryOut(this.core.step({ kind: 'wake' }, nowMs), nowMs);
  }

  start(row: RowName, elements: ElementsSent, deadlineMs: number, done: ReadDone): void {
    this.options.counts.reads++;
    if (!this.groups.add(row, elements, deadlineMs, done)) this.startInCore({ row, elements, deadlineMs, done });
  }

  /**
   * Starts a read in `ReadCore`. If the read began in a batch (read-groups.ts), `asked` is the request that it has
   * already sent. The read then keeps that request and its start time.
   */
  private startInCore(read: Read, asked?: Asked): void {
    const { row, elements, deadlineMs, done } = read;
    const reader: CoreRead = { elements, done, attempt: 0, unfollow: undefined };
    reader.unfollow = this.options.history?.follow(row, (held) => this.accepted(reader, held));
    const own = reader.unfollow && this.options.view.self;
    let id = this.freeReaders.pop();
    if (id === undefined) id = this.readers.push(reader) - 1;
    else this.readers[id] = reader;
    const nowMs = this.options.nowMs();
    // A request that the read has already sent can be reused only if the topology epoch has not changed since, because
    // `ReadCore` counts a quorum of the current epoch's replicas.
    const begun = asked?.epoch === this.options.view.topology?.epoch ? asked : undefined;
    const start = { kind: 'start', id, row, deadlineMs, byReference: elements === 'none', own } as const;
    this.carryOut(this.core.step(start, begun?.sentMs ?? nowMs), nowMs, begun);
  }

  private accepted({ elements, attempt }: CoreRead, held: Held<Uint8Array>): void {
    if (elements === 'whole' && isDelta(held.value)) return;
    const nowMs = this.options.nowMs();
    this.carryOut(this.core.step({ kind: 'accepted', attempt, held }, nowMs), nowMs);
  }

  private carryOut(effects: ReadEffect<Uint8Array>[], nowMs: number, asked?: Asked): void {
    const { counts, view } = this.options;
    // This comes first, because an answer may arrive at once, end its read, and free the id for another.
    for (const effect of effects) {
      const reader = effect.kind === 'ask' ? this.readers[effect.id] : undefined;
      if (effect.kind === 'ask' && reader !== undefined) reader.attempt = effect.attempt;
    }
    for (let i = 0; i < effects.length; i++) {
      const effect = effects[i] as ReadEffect<Uint8Array>;
      switch (effect.kind) {
        case 'ask':
          if (effect.to === asked?.replica && effect.request.digest) this.listen(effect.attempt, asked);
          else this.ask(effect.attempt, effect.to, effect.request, nowMs);
          break;
        case 'done': {
          const { elements, done } = this.readerOf(effect.id);
          done(readOutcome(effect.version, effect.value, elements));
          break;
        }
        case 'fail':
          if (effect.reason === 'overloaded') counts.overloaded++;
          else counts.noQuorum++;
          this.readerOf(effect.id).done({ kind: effect.reason });
          break;
        case 'settle':
          this.disagreed(effect.row, this.readerOf(effect.id), effect.deadlineMs);
          break;
        case 'repair':
          counts.repairs++;
          this.options.repair(effect.to, effect.request);
          break;
        case 'learn':
          view.learn(effect.from, effect.epoch);
          break;
      }
    }
    this.options.waits();
  }

  private ask(attempt: number, to: MemberId, request: ReplicaRequest<Uint8Array>, sentMs: number): void {
    this.options.asks.ask(to, request, priority.CLIENT, (answer) => {
      const nowMs = this.options.nowMs();
      if (answer.kind === 'held') this.ranking.took(to, nowMs - sentMs);
      this.tellCore(attempt, to, answer, nowMs);
    });
  }

  private listen(attempt: number, asked: Asked): void {
    const { options } = this;
    const { replica } = asked;
    asked.whenEnded((outcome) =>
      this.tellCore(attempt, replica, options.asks.answerOf(replica, outcome), options.nowMs()),
    );
  }

  private tellCore(attempt: number, from: MemberId, answer: ReplicaAnswer<Uint8Array>, nowMs: number): void {
    this.carryOut(this.core.step({ kind: 'answer', attempt, from, answer }, nowMs), nowMs);
  }

  private disagreed(row: RowName, reader: CoreRead, deadlineMs: number): void {
    const { view, peers, counts } = this.options;
    const { elements, done } = reader;
    const settle = (): void => {
      counts.settles++;
      this.settle(row, reader, deadlineMs);
    };
    const { members } = tallyOf(view.replicas(slotOfRow(row)));
    const replica = members.includes(view.self) ? undefined : members.find((member) => isPrompt(view, member));
    if (replica === undefined || peers === undefined) {
      settle();
      return;
    }
    // Half of the time is left for the no-op write, in case the replica does not answer.
    const timeoutMs = Math.min(PHASE_TIMEOUT_MS, (deadlineMs - this.options.nowMs()) / 2);
    peers.call(
      replica,
      QUORUM_READ,
      { row, isWhole: elements === 'whole' },
      { timeoutMs, untilLate: true },
      (answer) => {
        if (answer === undefined) settle();
        else done(readOutcome(answer.version, answer.state.length === 0 ? undefined : answer.state, elements));
      },
    );
  }

  /**
   * Completes a read whose replicas disagree, by making a no-op write. The row's coordinator makes that write, because
   * any other proposer would outbid the coordinator's writes in progress and make their outcome unknown. If the no-op
   * write fails, for example because its cached ballot is stale, the read is repeated, which is always safe.
   */
  settle(row: RowName, { elements, done }: Reader, deadlineMs: number): void {
    const again = (): boolean => {
      if (this.options.nowMs() >= deadlineMs) return false;
      this.start(row, elements, deadlineMs, done);
      return true;
    };
    const isElsewhere = this.options.lookElsewhere(row, elements, deadlineMs, (outcome) => {
      if (outcome.kind !== 'done') {
        if (outcome.kind === 'overloaded' || !again()) done(outcome);
        return;
      }
      const { version, state } = outcome;
      // A coordinator cannot send the elements of an upload that it installs in the same ACCEPT. The replicas have them by now.
      const isWithheld = elements === 'whole' && isDelta(state) && wholeLength(state) <= MAX_STATE_BYTES;
      if (!isWithheld) done(readOutcome(version, state, elements));
      else if (!again()) done({ kind: 'no-quorum' });
    });
    const passOn = (): void => this.settle(row, { elements, done }, deadlineMs);
    const ended: NoOpDone = (outcome) => {
      // For a large collection, the state holds no elements, only a reference to a stored copy that may have changed by
      // now. The read is repeated in that case. It should succeed, because the no-op write has made the replicas agree.
      if (outcome.kind === 'done' && !isDelta(outcome.state)) done(outcome);
      else if ((outcome.kind !== 'uncertain' && outcome.kind !== 'done') || !again())
        done({ kind: outcome.kind === 'overloaded' ? 'overloaded' : 'no-quorum' });
    };
    if (!isElsewhere) this.options.change(row, new NoOpWrite(ended, passOn), deadlineMs);
  }

  private readerOf(id: number): CoreRead {
    const reader = this.readers[id] as CoreRead;
    reader.unfollow?.();
    this.readers[id] = undefined;
    this.freeReaders.push(id);
    return reader;
  }
}
