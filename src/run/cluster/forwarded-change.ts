/**
 * A write of one key that another node has forwarded, while it runs at this node.
 *
 * Invariants:
 * - The write ends exactly once, and its origin gets one answer.
 * - A tracked request (repl/forwarding/tracked-request.ts) changes its key only under a modification version that its
 *   envelope allows, and gives the key that version.
 */

import type { MemberId } from '../../cluster/member.ts';
import { type DirectTask, onlyLearner } from '../../repl/coordinator/row-tasks.ts';
import { LearnerReply, type NotChosen } from '../../repl/coordinator/learner-reply.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { RunReceipt } from '../../repl/lineage/link-recorder.ts';
import { mayRunAt, type TrackedRequest } from '../../repl/forwarding/tracked-request.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isDelta, isDeletedState, isLockedState, modifiedState } from '../../keyspace/state/row-state.ts';
import type { ChangeOutcome } from '../../repl/register/register-deps.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Client } from '../client.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';
import { encodeForwardAnswer, NOT_BEGUN, type ForwardedRequest } from './codecs/forward-codec.ts';
import { type LongRead, readInSlices } from './long-read.ts';
import { NO_NOTES, type Note } from '../pubsub/notify-events.ts';
import { areTraces } from '../scripts/script-trace.ts';
import { ownBytes, type Reply } from '../../commands/reply.ts';
import type { RowCommand, RowHandler } from './row-handler.ts';
import type { Answer } from '../../cluster/bus.ts';

const NO_RECEIPTS: readonly RunReceipt[] = [];

/** What a forwarded write needs from the node. `ForwardServer` implements it. */
export interface ServedDeps {
  readonly handler: RowHandler;
  readonly transactions: Pick<ClusterTransactions, 'whenUnlocked'>;
  /** The client object that handlers see in place of the client at the other node. */
  readonly standIn: Client;
  /** Versions that were sent in learner replies, but were not chosen. */
  readonly notChosen: NotChosen;
  /** Returns the answer that makes the origin send a tracked request again. */
  postponement(): Uint8Array;
  /** Submits the write to this node's coordinator, for the first time or again. */
  submit(run: ForwardedChange): void;
  /** Called once, when the write has ended. */
  release(): void;
}

export interface ForwardedChangeOptions {
  readonly request: Pick<ForwardedRequest, 'row' | 'isResp3' | 'isExec' | 'learner' | 'marks'>;
  /** The commands of the request. Without EXEC there is exactly one. */
  readonly calls: readonly RowCommand[];
  /** On the coordinator's clock. */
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
  /** Sends the answer to the origin. */
  private readonly asked: LearnerReply;
  private readonly deps: ServedDeps;
  /** The key's state, if the last run found it locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  private reply: Reply = null;
  private modified: Version = ZERO_VERSION;
  /** The notifications from the last run. */
  private notes: readonly Note[] = NO_NOTES;
  /** Set if the last run started a read over several ticks (long-read.ts). Resolves to undefined if that fails. */
  private long: Promise<LongRead | undefined> | undefined = undefined;
  private mayReadInSlices = true;
  /** Whether the last run came after the expiry of the tracked request, and so changed nothing. */
  private isExpired = false;
  /** Whether any run has changed the row. */
  private hasChanged = false;
  /** Caches the encoded answer of the last run. */
  private answer: Uint8Array | undefined = undefined;

  constructor(deps: ServedDeps, { request, calls, deadlineMs, tracked, answer }: ForwardedChangeOptions) {
    this.deps = deps;
    this.request = request;
    this.row = request.row;
    this.calls = calls;
    this.single = request.isExec ? undefined : calls[0];
    this.deadlineMs = deadlineMs;
    this.tracked = tracked;
    this.asked = new LearnerReply(deps.notChosen);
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
    const reply =
      single === undefined
        ? handler.runAll(this.calls, this.request.marks, standIn, row, state, ballot)
        : handler.runOnRow(single, standIn.context, row, state, ballot);
    // Elements of a large collection are in the engine's memory, and are valid only until the tick ends.
    this.reply = isDelta(state) ? ownBytes(reply) : reply;
    const after =
      this.tracked === undefined || handler.state === state ? handler.state : traceable(handler.state, ballot);
    this.hasChanged ||= after !== state;
    this.modified = modifiedOf(after);
    this.notes = handler.notes;
    return after;
  }

  receipts(): readonly RunReceipt[] {
    const { tracked } = this;
    if (tracked === undefined || !this.hasReply) return NO_RECEIPTS;
    return [
      { origin: tracked.origin, id: tracked.id, answer: this.encodedAnswer(), publishes: !areTraces(this.notes) },
    ];
  }

  /** Whether the last run has produced the reply. */
  private get hasReply(): boolean {
    return !this.isExpired && this.locked === undefined && this.long === undefined;
  }

  /** Starts a read over several ticks. Returns undefined if the command is not such a read. Throws `Miss`. */
  private readLong(state: Uint8Array | undefined): Promise<LongRead | undefined> | undefined {
    const { handler, standIn } = this.deps;
    const { single } = this;
    if (single?.command.access !== 'read' || single.command.isLong === undefined) return undefined;
    const states = new Map([[this.row, state]]);
    if (!handler.isLong(single, states)) return undefined;
    this.modified = modifiedOf(state);
    this.notes = NO_NOTES;
    // After a failure the command runs again within one tick, and that run reports the error.
    return readInSlices(handler.server, single, standIn.context, states).catch(() => undefined);
  }

  /** Answers when the long read has ended. Requires: the state that it started from has been chosen. */
  private async endLong(long: Promise<LongRead | undefined>): Promise<void> {
    const read = await long;
    if (read?.isOfOneMoment === true) {
      this.reply = read.reply;
      this.end(this.encodedAnswer());
      return;
    }
    this.mayReadInSlices = false;
    this.deps.submit(this);
  }

  /**
   * Sends the reply early, unless the write has notifications, which must be published before the client is answered.
   */
  tellLearner(version: Version, _learner: MemberId, home?: number): void {
    if (this.hasReply && areTraces(this.notes)) this.asked.tellLearner(version, this.encodedAnswer, home);
  }

  private readonly encodedAnswer = (): Uint8Array =>
    (this.answer ??= encodeForwardAnswer({ kind: 'done', version: this.modified, reply: this.reply }));

  done(outcome: ChangeOutcome<undefined>): void {
    const { deps, locked, long } = this;
    // A request that has changed nothing in any run is safe to send again.
    if (outcome.kind === 'uncertain' && !this.hasChanged) this.end(NOT_BEGUN);
    else if (outcome.kind !== 'done') this.end(encodeForwardAnswer(outcome));
    else if (this.isExpired) this.end(deps.postponement());
    else if (long !== undefined && locked === undefined) void this.endLong(long);
    else if (this.asked.isTold) {
      // The origin already has its reply. The last run may still have lines for MONITOR to publish.
      if (locked === undefined) deps.handler.publish(this.notes);
      deps.release();
    } else if (locked !== undefined) {
      const again = (): void => deps.submit(this);
      deps.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (kind) => {
        this.end(encodeForwardAnswer({ kind }));
      });
    } else {
      deps.handler.publish(this.notes);
      this.end(this.encodedAnswer());
    }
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

/**
 * Gives the state a new modification version if it lacks one. Consumer group commands keep a stream's modification
 * version so that WATCH ignores them. The lineage would then miss them too, and they could be applied twice.
 */
function traceable(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
  if (state === undefined || isDeletedState(state) || equalVersions(modifiedOf(state), ballot)) return state;
  return modifiedState(state, ballot);
}
