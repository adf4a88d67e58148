/** One step of two-phase commit on one key (repl/transactions/row-op.ts), run at this node or forwarded. */

import { ByteReader, DamagedError } from '../util/byte-cursor.ts';
import { pooledCopy } from '../util/bytes.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Env } from '../env/env.ts';
import type { Coordinator, Whole } from '../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../repl/coordinator/learner-reply.ts';
import type { ForwardFailure, ForwardTask } from '../repl/forwarding/forward.ts';
import { type DirectTask, type ElementsNeeded, onlyLearner } from '../repl/coordinator/row-tasks.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { applyRowOp, neededResult, type RowOp, type RowOpResult } from '../repl/transactions/row-op.ts';
import { decodeRowOpResult, encodeRowOpResult } from '../repl/transactions/row-op-codec.ts';
import { LockWaiters } from '../repl/transactions/lock-waiters.ts';
import { wholeLength } from '../keyspace/state/row-delta.ts';
import { isDelta, MAX_STATE_BYTES } from '../keyspace/state/row-state.ts';
import { lacksCells } from '../keyspace/state/row-upload.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { beginAnswer, encodeFailure, NOT_BEGUN, outcomeOf } from './codecs/forward-codec.ts';
import { readReplyValue, writeReplyValue } from './codecs/reply-codec.ts';
import type { Capability } from '../schema/capabilities.ts';
import type { StepWrite } from './route.ts';

export function answerTo(op: RowOp, outcome: ChangeOutcome<RowOpResult>): Uint8Array {
  if (outcome.kind !== 'done') return encodeFailure(outcome);
  const out = beginAnswer(outcome.version, false);
  writeReplyValue(out, encodeRowOpResult(neededResult(op, outcome.reply), op.lock.id));
  return pooledCopy(out.written());
}

function readResult(from: ByteReader): RowOpResult {
  const bytes = readReplyValue(from);
  if (!(bytes instanceof Uint8Array)) throw new DamagedError('the answer to a step of a transaction has no result');
  return decodeRowOpResult(bytes);
}

/** What a step needs from its node. `TransactionSteps` implements it. */
export interface OpTaskDeps {
  readonly coordinator: Coordinator;
  readonly clock: Env['clock'];
  readonly waiters: LockWaiters;
  /** Routes the step again at the end of the tick. */
  startSoon(task: OpTask): void;
  /** Routes the step again, without the fast path. */
  fallBack(task: OpTask): void;
}

/** A collection of up to this size comes with its lock, which costs less than a round trip for some of its elements. */
const MAX_LOCKED_BYTES = 4_096;

/** One step of two-phase commit that is in flight, such as locking a key. `ended` is called once. */
export class OpTask implements DirectTask, ForwardTask, StepWrite {
  readonly kind = 'step';
  readonly elements: ElementsNeeded;
  readonly looks: boolean;
  readonly isFence: boolean;
  readonly unlocks: boolean;
  readonly op: RowOp;
  readonly row: RowName;
  readonly deadlineMs: number;
  isFastPathDeclined: boolean;
  needs: Capability | undefined = undefined;
  private readonly deps: OpTaskDeps;
  private hasWaited = false;
  /**
   * For a forwarded step, `learners` lists the sending node if that node has asked for an early reply
   * (learner-reply.ts). `asked` sends the answer to the sending node.
   */
  learners: readonly MemberId[] = onlyLearner(0);
  asked: LearnerReply | undefined = undefined;
  private readonly ended: (outcome: ChangeOutcome<RowOpResult>) => void;
  private result: RowOpResult | undefined = undefined;

  constructor(deps: OpTaskDeps, options: { row: RowName; op: RowOp; deadlineMs: number; ended: OpTask['ended'] }) {
    const { op } = options;
    this.deps = deps;
    this.op = op;
    this.looks = op.kind === 'look';
    this.isFence = op.kind === 'look' && op.isFence === true;
    this.unlocks = op.kind === 'apply';
    this.elements = (op.kind === 'look' || op.kind === 'lock') && op.byReference !== true ? 'here' : 'none';
    // A lock request that may wait is for a contended key, and a no-op write must not outbid the key's coordinator.
    this.isFastPathDeclined = op.kind === 'lock' ? op.waits : op.kind !== 'apply';
    this.row = options.row;
    this.deadlineMs = options.deadlineMs;
    this.ended = options.ended;
  }

  /** Returns the op in a form that the member understands, and notes what that form `needs`. */
  opFor(member: MemberId, view: Pick<ClusterView, 'supports'>): RowOp {
    const { op } = this;
    if (op.kind !== 'decide' || op.isBrief !== true) return op;
    this.needs = view.supports(member, 'brief-decisions') ? 'brief-decisions' : undefined;
    return this.needs === undefined ? { ...op, isBrief: false } : op;
  }

  passOn(): void {
    // The lock will be removed at another node, so those who wait for it here must follow.
    if (this.unlocks) this.deps.waiters.wake(this.row);
    if (this.asked === undefined) this.deps.startSoon(this);
    else this.asked.end(NOT_BEGUN);
  }

  collided(): void {
    this.deps.fallBack(this);
  }

  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined {
    const { op } = this;
    this.asked?.noteRun();
    const after = applyRowOp(op, state, ballot, this.deps.clock.wallMs(), whole);
    const { result } = after;
    // Locking a large collection changes only its head, so `result.state` has no elements. They are added below only if
    // the step asked for them.
    const isTold = result.kind === 'locked' && isDelta(result.state) && this.elements !== 'none';
    const mayBeLarge = op.kind !== 'lock' || op.whole === true;
    // If a collection does not fit into a message, a reference to the replica's copy is returned instead of the
    // elements.
    const isWhole =
      isTold &&
      !lacksCells(result.state) &&
      wholeLength(result.state) <= (mayBeLarge ? MAX_STATE_BYTES : MAX_LOCKED_BYTES) &&
      (mayBeLarge || !this.deps.coordinator.isCopied(result.state));
    this.result = isWhole ? { kind: 'locked', state: whole(result.state) } : result;
    return after.state;
  }

  tellLearner(version: Version, _learner: MemberId, home?: number): void {
    const { op, result } = this;
    // Under a lease (`home` is set), `version` is the version of the lease's journal. The answer to a step must contain
    // the key's own version, so this node sends no early reply.
    if (home !== undefined) return;
    if (result === undefined || (op.kind === 'lock' && op.waits && this.mayWait())) return;
    this.asked?.tellLearner(version, () => answerTo(op, { kind: 'done', version, reply: result }));
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { op, row } = this;
    if (op.kind === 'apply') this.deps.waiters.wake(row);
    if (outcome.kind !== 'done') this.ended(outcome);
    else if (op.kind === 'lock' && op.waits && this.mayWait()) void this.wait();
    else this.ended({ kind: 'done', version: outcome.version, reply: this.result as RowOpResult });
  }

  private mayWait(): boolean {
    return this.result?.kind === 'busy' && !this.hasWaited && this.deps.coordinator.nowMs() < this.deadlineMs;
  }

  /**
   * Waits for another transaction's lock, then tries again. After a wait that timed out, the step does not wait again.
   */
  private async wait(): Promise<void> {
    // A lock request without `waits` may come from a transaction that is not locking in row order. A long wait could
    // then deadlock, so such a request waits only as long as the removal of a lock takes.
    const awaited = this.op.kind === 'lock' && this.op.waits ? 'transaction' : 'write';
    this.hasWaited = !(await this.deps.waiters.wait(
      this.row,
      awaited,
      this.deadlineMs - this.deps.coordinator.nowMs(),
      this.result?.kind === 'busy' ? this.result.lock : undefined,
    ));
    this.runHere();
  }

  /**
   * Starts the step. A lock request queues behind the requests that already wait for the key, so that it cannot starve
   * them.
   */
  runInLine(): void {
    if (this.op.kind === 'apply') this.deps.waiters.noteRelease(this.row);
    if (this.op.kind === 'lock' && this.deps.waiters.has(this.row)) void this.wait();
    else this.runHere();
  }

  runHere(): void {
    this.deps.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const outcome = outcomeOf(new ByteReader(payload, start, end), readResult);
    this.ended(outcome.kind === 'done' ? { kind: 'done', version: outcome.version, reply: outcome.result } : outcome);
  }

  failed(reason: ForwardFailure): void {
    // A step of two-phase commit contains no Redis command, so `unknown-command` is not expected here.
    this.ended({ kind: reason === 'unknown-command' ? 'uncertain' : reason });
  }
}
