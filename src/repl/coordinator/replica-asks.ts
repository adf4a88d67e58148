/**
 * Sends requests to replicas: to the local one directly, and to others over the bus (method REPLICA).
 *
 * The outcome of a bus request maps to a replica's answer as follows:
 * ```
 * answered              the replica's answer, or `unable` if it is malformed
 * unsent                `unsent`: the request certainly had no effect
 * unknown, busy, failed `unable`: the request may or may not have had an effect
 * ```
 *
 * A request is encoded once for all its recipients. An answer's state is copied out of the bus's buffer before it is
 * passed on.
 */

import { pooledCopy } from '../../util/bytes.ts';
import type { Asker } from '../../cluster/bus-batch.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import { busMethod, METHOD_ANSWERED } from '../../cluster/bus-method.ts';
import { priority, type Priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import type { CoordinatorBus, CoordinatorReplica } from './coordinator-deps.ts';
import { decodeAnswer, encodeRequest, isAccepted } from '../register/replica-codec.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { tallyOf } from '../register/quorum.ts';
import { PHASE_TIMEOUT_MS, transferMs } from '../register/register-limits.ts';

export const UNSENT = { kind: 'unsent' } as const;
export const REFUSED = { kind: 'unable', reason: 'refused' } as const;
const ACCEPTED = { kind: 'accepted' } as const;

export type Answered = (answer: ReplicaAnswer<Uint8Array>) => void;

/** The request that one Paxos attempt sends to all replicas. */
export interface AskedChange {
  readonly attempt: number;
  readonly request: ReplicaRequest<Uint8Array>;
}

export type AnsweredChange = (from: MemberId, asked: AskedChange, answer: ReplicaAnswer<Uint8Array>) => void;

export interface ReplicaAsksOptions {
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly view: {
    readonly topology: { readonly epoch: number } | undefined;
    readonly self: MemberId;
    replicas(slot: number): Replicas;
    nameOf(id: MemberId): string;
    isHealthy(id: MemberId): boolean;
  };
  readonly bus: CoordinatorBus;
  readonly replica: Pick<CoordinatorReplica, 'ask' | 'answerPlain' | 'whenDurable'>;
}

export class ReplicaAsks {
  private readonly env: ReplicaAsksOptions['env'];
  private readonly view: ReplicaAsksOptions['view'];
  private readonly bus: ReplicaAsksOptions['bus'];
  private readonly replica: ReplicaAsksOptions['replica'];
  /** The most recently encoded request, and its encoding for the bus. */
  private encoded: ReplicaRequest<Uint8Array> | undefined = undefined;
  private outgoing: Outgoing | undefined = undefined;
  /** One reusable receiver of answers for each remote replica. */
  private readonly askers = new Map<MemberId, Asker<AskedChange>>();
  private readonly answeredChange: AnsweredChange;

  /** `answeredChange` receives the answers to the requests of `askForChange`. */
  constructor(options: ReplicaAsksOptions, answeredChange: AnsweredChange) {
    this.answeredChange = answeredChange;
    this.env = options.env;
    this.view = options.view;
    this.bus = options.bus;
    this.replica = options.replica;
  }

  /** Sends a request to a replica, which may be this node. Calls `answered` at most once, possibly synchronously. */
  ask(to: MemberId, request: ReplicaRequest<Uint8Array>, level: Priority, answered: Answered): void {
    const { view } = this;
    if (to === view.self) {
      // The local replica handles an encoded ACCEPT faster. Encoding costs nothing extra here, since the same bytes are
      // sent to the other replicas.
      const isTaken = request.kind === 'accept' && this.takePlain(this.outgoingFor(request, level).payload, answered);
      if (!isTaken) this.replica.ask(request, this.epoch, answered);
      return;
    }
    const outgoing = this.outgoingFor(request, level);
    this.bus.request(view.nameOf(to), outgoing, (outcome) => answered(this.answerOf(to, outcome)));
  }

  /**
   * Offers an encoded ACCEPT to the local replica, which can handle the most common ones without decoding them. Returns
   * false, with no effect, if the caller must pass the decoded request instead.
   */
  private takePlain(request: Uint8Array, answered: Answered): boolean {
    const group = { sequence: 0 };
    if (this.replica.answerPlain(request, 0, request.length, this.epoch, group) === undefined) return false;
    this.replica.whenDurable(group.sequence, () => answered(ACCEPTED));
    return true;
  }

  /**
   * Sends the request of a Paxos attempt to one replica. These are the most frequent requests, so this method, unlike
   * `ask`, allocates no closure for a remote replica.
   */
  askForChange(to: MemberId, asked: AskedChange): void {
    const { view } = this;
    const { request } = asked;
    if (to === view.self) this.ask(to, request, priority.CLIENT, (answer) => this.answeredChange(to, asked, answer));
    else this.bus.ask(view.nameOf(to), this.outgoingFor(request, priority.CLIENT), this.askerOf(to), asked);
  }

  private askerOf(replica: MemberId): Asker<AskedChange> {
    let asker = this.askers.get(replica);
    if (asker === undefined) {
      asker = { ended: (outcome, asked) => this.answeredChange(replica, asked, this.answerOf(replica, outcome)) };
      this.askers.set(replica, asker);
    }
    return asker;
  }

  /** Whether to skip a replica because it is unreachable and the healthy replicas form a quorum. */
  isLeftOut(to: MemberId, row: RowName): boolean {
    const { view } = this;
    if (view.isHealthy(to)) return false;
    const tally = tallyOf(view.replicas(slotOfRow(row)));
    let healthy = 0;
    for (const member of tally.members) if (view.isHealthy(member)) healthy |= tally.bitOf(member);
    return tally.isQuorum(healthy);
  }

  private get epoch(): number {
    return this.view.topology?.epoch ?? 0;
  }

  /** Encodes the request for the bus, reusing the previous encoding if the request is the same. */
  private outgoingFor(request: ReplicaRequest<Uint8Array>, level: Priority): Outgoing {
    const { epoch } = this;
    let { outgoing } = this;
    if (this.encoded !== request || outgoing === undefined || outgoing.epoch !== epoch || outgoing.priority !== level) {
      const payload = encodeRequest(request);
      const deadlineMs = monotonicMs(this.env.clock) + PHASE_TIMEOUT_MS + transferMs(payload.length);
      outgoing = { method: busMethod.REPLICA, priority: level, deadlineMs, epoch, payload };
      this.encoded = request;
      this.outgoing = outgoing;
    }
    return outgoing;
  }

  /** Converts the outcome of a bus request into the replica's answer. */
  answerOf(from: MemberId, outcome: BusOutcome): ReplicaAnswer<Uint8Array> {
    if (outcome.kind === 'unsent') return UNSENT;
    if (outcome.kind === 'unknown' || outcome.message.method !== METHOD_ANSWERED) return REFUSED;
    if (isAccepted(outcome.message)) return ACCEPTED;
    try {
      return ownState(decodeAnswer(outcome.message.payload));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.env.log.error('received a malformed answer from a replica', { from, cause: thrown.message });
      return REFUSED;
    }
  }
}

/**
 * Returns the answer with a copy of its state. The original points into the bus's receive buffer, which is valid only
 * during the bus's callback.
 */
function ownState(answer: ReplicaAnswer<Uint8Array>): ReplicaAnswer<Uint8Array> {
  if ((answer.kind !== 'held' && answer.kind !== 'promised') || answer.value === undefined) return answer;
  return { kind: answer.kind, version: answer.version, value: pooledCopy(answer.value) };
}
