/** A forwarded request in flight (forward.ts), and how long its answer is awaited. */

import type { Outgoing } from '../../cluster/bus-core.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { assert } from '../../util/assert.ts';
import type { LearnerNotice } from '../coordinator/learner-reply.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { Tracking, WriteKind } from './outcomes.ts';
import type { Capability } from '../../schema/capabilities.ts';

/**
 * How long to wait for the answer of an unhealthy node. A node that resumes after a pause declines requests that may
 * have waited longer than DELAYED_MS (cluster/bus-silence.ts). This timeout is longer, so the node never starts a request
 * that its sender has given up.
 */
const FORWARD_TIMEOUT_MS = 600;

/**
 * A pessimistic estimate of how many bytes of a command's arguments a coordinator processes per millisecond. The
 * coordinator answers no heartbeats during that time, so it may look unhealthy.
 */
const RUN_BYTES_PER_MS = 250;

/** The same for bytes that it only receives and copies. */
const COPIED_BYTES_PER_MS = 32_000;

/** Each hedge of a request makes the next one wait this many times as long. */
const HEDGE_BACKOFF = 8;

/** The time that is added to a deadline to allow for the round trip. */
const ROUND_TRIP_MS = 100;

/** Why a forwarded request has failed. With `uncertain` it may have taken effect; with any other reason it has not. */
export type ForwardFailure = 'uncertain' | 'overloaded' | 'no-quorum' | 'unknown-command';

/** A request that is being forwarded. The forwarder calls exactly one of these methods, once. */
export interface ForwardTask {
  /**
   * What the forwarder does if the answer is lost. With `read` it sends the request again. With a `WriteKind` it finds
   * out whether the write took effect. If the field is undefined, the task fails as `uncertain`.
   */
  readonly recovery?: WriteKind | 'read' | undefined;
  /** The first key, if the request is a transaction. */
  readonly firstRow?: RowName;
  /** The home slot of the lease, if the request is for one. */
  readonly anchor?: number;
  /** How many bytes of the request are known to be only copied, as a long string is. */
  readonly copiedBytes?: number;
  /** What a node must support to understand the request. It is sent again only to such a node. */
  readonly needs?: Capability | undefined;
  /** Called before the request is sent again. If it returns false, `runHere` is called instead. */
  redirect?(member: MemberId): boolean;
  /**
   * Called with the other node's answer in payload[start, end), which is valid only during the call. It is never called
   * for an answer that declines the request (`NOT_NOW`).
   */
  answered(payload: Uint8Array, start: number, end: number): void;
  /** Called if this node has to run the request itself. */
  runHere(): void;
  failed(reason: ForwardFailure): void;
}

/**
 * A coordinator's early reply to a write. The reply becomes valid once this node's copy of the key has the version that
 * the reply names (learner-reply.ts).
 */
export interface Learned extends LearnerNotice {
  /** A copy of the coordinator's message, which contains the answer to the forwarded request. */
  readonly reply: Uint8Array;
  readonly sinceMs: number;
  /**
   * Whether this node has accepted the version that the reply names. The reply then only waits for that write to become
   * durable.
   */
  isHere: boolean;
  isAsked: boolean;
}

/** A forwarded request in flight: the message for the bus, and the task that waits for its answer. */
export class Underway implements Outgoing {
  readonly method = busMethod.FORWARD;
  readonly priority = priority.CLIENT;
  /**
   * When the bus stops waiting for the answer: the client's deadline, plus the timeout of one Paxos phase, plus a round
   * trip.
   */
  readonly deadlineMs: number;
  epoch = 0;
  /**
   * The bytes that are sent. If the outcome must be findable after a lost answer, the request is wrapped with an id and
   * an expiry (tracked-request.ts).
   */
  payload: Uint8Array;
  readonly request: Uint8Array;
  readonly clientDeadlineMs: number;
  tracking: Tracking | undefined = undefined;
  /** How many times a coordinator has returned the request without running it, for example because it had expired. */
  postponed = 0;
  /** How many times this node has stopped waiting for an unhealthy node's answer to the request. */
  givenUp = 0;
  /** How many times the request has been hedged, and whether the current attempt has. */
  hedges = 0;
  isHedged = false;
  readonly row: RowName;
  readonly task: ForwardTask;
  target: MemberId;
  sentMs = 0;
  /** The index in `Forwarder.underway`, or -1 if it is not in that list. */
  place = -1;
  /** The replicas that have declined the request. */
  declined: MemberId[] | undefined = undefined;
  isOver = false;
  learned: Learned | undefined = undefined;

  constructor(row: RowName, payload: Uint8Array, task: ForwardTask, deadlineMs: number, target: MemberId) {
    this.row = row;
    this.payload = this.request = payload;
    this.clientDeadlineMs = deadlineMs;
    this.task = task;
    this.deadlineMs = deadlineMs + PHASE_TIMEOUT_MS + ROUND_TRIP_MS;
    this.target = target;
  }

  /** How long the coordinator may be blocked by running the request. */
  get runMs(): number {
    const { copiedBytes = 0 } = this.task;
    return Math.floor((this.request.length - copiedBytes) / RUN_BYTES_PER_MS + copiedBytes / COPIED_BYTES_PER_MS);
  }

  /**
   * Returns how long to wait for the answer of a late node. A long command blocks its coordinator, which then looks
   * late or unhealthy. Sending the command to another replica would block that one too. So the wait grows with the size
   * of the request, and with each attempt that was given up.
   */
  hedgeAfterMs(patienceMs: number): number {
    return (patienceMs + this.runMs) * HEDGE_BACKOFF ** this.hedges;
  }

  /** The same for an unhealthy node. */
  get giveUpAfterMs(): number {
    return (FORWARD_TIMEOUT_MS + this.runMs) * 2 ** this.givenUp;
  }

  end(): void {
    assert(!this.isOver, 'a forwarded request ends once');
    this.isOver = true;
  }
}
