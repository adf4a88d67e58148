/**
 * Runs a write of one key that another node, the origin, has forwarded to this node.
 *
 * Invariants:
 * - The write ends exactly once, and the origin gets one answer.
 * - A request may have an id and an expiry, which are both HLC timestamps (repl/forwarding/tracked-request.ts). If such
 *   a request changes its key, the key gets a new modification version between the two. The origin can then find the
 *   write by that version if the answer is lost.
 * - If such a request changes nothing, the origin cannot find it and sends it again. That is safe, because the origin
 *   publishes the effects of the one answer that it uses.
 */

import type { MemberId } from '../cluster/member.ts';
import { type DirectTask, onlyLearner } from '../repl/coordinator/row-tasks.ts';
import { LearnerReply, type NotChosen } from '../repl/coordinator/learner-reply.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import { MAX_RECEIPT_REPLY_BYTES } from '../repl/lineage/edge.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import { type OwnRun, withRun } from '../repl/forwarding/own-runs.ts';
import type { RunReceipt } from '../repl/lineage/edge-recorder.ts';
import { encodePostponed, mayRunAt, NOT_EXPIRED, type TrackedRequest } from '../repl/forwarding/tracked-request.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { isLockedState } from '../keyspace/state/row-state.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { Client } from '../dispatch/client.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';
import { encodeFailure, encodeForwardAnswer, NOT_BEGUN, type ForwardedRequest } from './codecs/forward-codec.ts';
import { type LongRead, readInSlices } from './long-read.ts';
import { isPublication } from '../dispatch/pubsub/notify-events.ts';
import { hasAnnouncements, type Publisher } from '../dispatch/effects/publisher.ts';
import { type Ran, runsOf } from '../dispatch/effects/run.ts';
import { ranBytes } from './codecs/run-codec.ts';
import { IN_PARTS } from '../commands/errors-cluster.ts';
import { MAX_CARRIED_BYTES } from '../cluster/frame.ts';
import type { RowCommand, RowHandler } from './row-handler.ts';
import type { Answer } from '../cluster/bus.ts';
import { traceable } from '../repl/lineage/traceable.ts';

const NO_RECEIPTS: readonly RunReceipt[] = [];

/** What a forwarded write needs from the node. `ForwardServer` implements it. */
export interface ServedDeps {
  readonly handler: RowHandler;
  readonly publisher: Pick<Publisher, 'announce'>;
  readonly forwarder: Pick<Forwarder, 'outcomes' | 'passed'>;
  readonly transactions: Pick<ClusterTransactions, 'whenUnlocked'>;
  /** The client object that handlers are given, because the real client is connected to another node. */
  readonly standIn: Client;
  /** The versions that this node has named in early replies (learner-reply.ts), but that were then not chosen. */
  readonly notChosen: NotChosen;
  /** Returns the answer which says that the request was not run, and that the client's node should send it again. */
  postponement(): Uint8Array;
  /** Queues the write to be proposed by this node, for the first time or again. */
  submit(run: ForwardedChange): void;
  /** Called once, when the write has ended. */
  release(): void;
}

export interface ForwardedChangeOptions {
  readonly request: Pick<ForwardedRequest, 'row' | 'isResp3' | 'isExec' | 'isCompact' | 'learner' | 'marks'>;
  /** The commands of the request. Without EXEC there is exactly one. */
  readonly calls: readonly RowCommand[];
  /** The client's deadline, on this node's monotonic clock. */
  readonly deadlineMs: number;
  readonly tracked: TrackedRequest | undefined;
  readonly answer: Answer;
}

export class ForwardedChange implements DirectTask {
  readonly elements = 'here';
  readonly row: RowName;
  readonly deadlineMs: number;
  /** The request's only command. Undefined for an EXEC. */
  readonly single: RowCommand | undefined;
  private readonly request: ForwardedChangeOptions['request'];
  private readonly calls: readonly RowCommand[];
  private readonly tracked: TrackedRequest | undefined;
  /** Sends the answer to the node that forwarded the write. */
  private readonly asked: LearnerReply;
  private readonly deps: ServedDeps;
  /** The key's state, if the last attempt found the key locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  /** The last run of the commands. */
  private ran: Ran = [];
  private modified: Version = ZERO_VERSION;
  /**
   * The result of a read that takes several ticks (long-read.ts), if the last attempt started one. Resolves to
   * undefined if the read fails.
   */
  private long: Promise<LongRead | undefined> | undefined = undefined;
  private mayReadInSlices = true;
  /**
   * Whether the request had expired (tracked-request.ts) by the time of the last attempt, which then changed nothing.
   */
  private isExpired = false;
  /** Whether any run of the handler has produced a new state for the row. */
  private hasChanged = false;
  /** The runs that have changed the key and left something to announce. */
  private runs: OwnRun<Ran> | undefined = undefined;
  /** Caches the encoded answer of the handler's last run. */
  private answer: Uint8Array | undefined = undefined;

  constructor(deps: ServedDeps, { request, calls, deadlineMs, tracked, answer }: ForwardedChangeOptions) {
    this.deps = deps;
    this.request = request;
    this.row = request.row;
    this.calls = calls;
    this.single = request.isExec ? undefined : calls[0];
    this.deadlineMs = deadlineMs;
    this.tracked = tracked;
    const toLearner = deps.forwarder.passed?.senderFor(tracked, request.learner, request.row);
    this.asked = new LearnerReply(deps.notChosen, toLearner);
    this.asked.answer = answer;
  }

  get learners(): readonly MemberId[] {
    return onlyLearner(this.request.learner);
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { deps, row, single } = this;
    const { handler, standIn } = deps;
    this.asked.noteRun();
    this.answer = undefined;
    this.isExpired = this.tracked !== undefined && !mayRunAt(this.tracked, ballot.stamp);
    if (this.isExpired) return state;
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    standIn.protocol = this.request.isResp3 ? 3 : 2;
    this.long = this.mayReadInSlices ? this.readLong(state) : undefined;
    if (this.long !== undefined) return state;
    const { ran, state: changed } =
      single === undefined
        ? handler.runAll(this.calls, this.request.marks, standIn, row, state, ballot)
        : handler.runOnRow(single, standIn, row, state, ballot);
    const needsReceipt = this.tracked !== undefined && changed !== state;
    const bytes = ranBytes(ran);
    if (needsReceipt ? bytes > MAX_RECEIPT_REPLY_BYTES : bytes > MAX_CARRIED_BYTES && handler.large.isOn) {
      // The answer is too large for a receipt or a message. So change nothing, and answer with an error that makes the
      // client's node run the command itself.
      this.ran = handler.dropped(IN_PARTS);
      return state;
    }
    // Even a watched stream needs a new version here, or the client's node could make the write a second time.
    const after = needsReceipt ? traceable(changed, ballot) : changed;
    this.ran = ran;
    this.hasChanged ||= after !== state;
    this.modified = modifiedOf(after);
    if (hasAnnouncements(ran, this.request.isCompact))
      this.runs = withRun(this.runs, { row, ballot, before: state, after, result: ran });
    return after;
  }

  receipts(): readonly RunReceipt[] {
    const { tracked, request, ran } = this;
    if (tracked === undefined || !this.hasReply) return NO_RECEIPTS;
    const publishes = !request.isCompact && runsOf(ran).some(({ notes }) => notes.some(isPublication));
    return [{ origin: tracked.origin, id: tracked.id, answer: this.encodedAnswer(), publishes }];
  }

  /** Whether the last attempt ran the handler to its end, so that `ran` holds its result. */
  private get hasReply(): boolean {
    return !this.isExpired && this.locked === undefined && this.long === undefined;
  }

  /**
   * If the command is a read that is large enough to take several ticks, starts it. Returns undefined otherwise. Throws
   * `Miss`.
   */
  private readLong(state: Uint8Array | undefined): Promise<LongRead | undefined> | undefined {
    const { handler, standIn } = this.deps;
    const { single } = this;
    if (single?.command.access !== 'read' || single.command.isLong === undefined) return undefined;
    const states = new Map([[this.row, state]]);
    if (!handler.isLong(single, states)) return undefined;
    this.modified = modifiedOf(state);
    this.ran = [];
    // If this read fails, `endLong` runs the command again within a single tick, and that run reports the error.
    return readInSlices(handler.server, single, standIn.context, states).catch(() => undefined);
  }

  /**
   * Waits for a read that takes several ticks, and sends its reply. If the read failed or may have seen several
   * versions of the key, runs the command again within a single tick. Requires: the state that the read started from
   * has been chosen.
   */
  private async endLong(long: Promise<LongRead | undefined>): Promise<void> {
    const read = await long;
    if (read?.isOfOneMoment === true) {
      this.ran = read.run;
      this.end(this.encodedAnswer());
      return;
    }
    this.mayReadInSlices = false;
    this.deps.submit(this);
  }

  /**
   * Sends the reply to the client's node before the write is chosen (learner-reply.ts). Does nothing if the write has
   * notifications, because they must be published before the client is answered.
   */
  tellLearner(version: Version, _learner: MemberId, home?: number): void {
    if (this.hasReply && !hasAnnouncements(this.ran, this.request.isCompact))
      this.asked.tellLearner(version, this.encodedAnswer, home);
  }

  private readonly encodedAnswer = (): Uint8Array =>
    (this.answer ??= encodeForwardAnswer(this.modified, this.ran, this.request.isCompact));

  done(outcome: ChangeOutcome<undefined>): void {
    const { deps, locked, long } = this;
    if (outcome.kind === 'uncertain' && this.runs !== undefined) void this.announceIfApplied(this.runs);
    // If no run of the handler has changed the key, the request has had no effect even though the proposal's outcome is
    // uncertain. The client's node sends it again. If it were declined, it would make the next replica a rival proposer.
    if (outcome.kind === 'uncertain' && !this.hasChanged)
      this.end(this.tracked === undefined ? NOT_BEGUN : encodePostponed(NOT_EXPIRED));
    else if (outcome.kind !== 'done') this.end(encodeFailure(outcome));
    else if (this.isExpired) this.end(deps.postponement());
    else if (long !== undefined && locked === undefined) void this.endLong(long);
    else if (this.asked.isTold) {
      // The client's node already has an early reply. The handler may still have left lines for MONITOR to publish.
      if (locked === undefined) this.announce(this.ran);
      deps.release();
    } else if (locked !== undefined) {
      const again = (): void => deps.submit(this);
      deps.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (kind) => {
        this.end(encodeFailure({ kind }));
      });
    } else {
      this.announce(this.ran);
      this.end(this.encodedAnswer());
    }
  }

  /** The client's node finds the answer by itself, but only this node has the write's events. */
  private async announceIfApplied(runs: OwnRun<Ran>): Promise<void> {
    const outcome = await this.deps.forwarder.outcomes?.ofOwn(runs, this.deadlineMs);
    if (typeof outcome === 'object') this.announce(outcome.result.result);
  }

  private announce(ran: Ran): void {
    this.deps.publisher.announce(ran, this.request.isCompact);
  }

  passOn(): void {
    this.end(NOT_BEGUN);
  }

  collided(): void {
    this.deps.submit(this);
  }

  private end(payload: Uint8Array): void {
    this.asked.end(payload);
    this.deps.release();
  }
}
