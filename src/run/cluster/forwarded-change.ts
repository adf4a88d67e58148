/**
 * A change forwarded by another node, while it is under way here.
 *
 * Invariants:
 * - A run ends once, with its answer; it is then reused, so nobody may keep a reference to it.
 * - A tracked request (repl/forwarding/) changes its row only under a modification version that its envelope allows, and then
 *   gives the row that version.
 */

import { EMPTY } from '../../util/bytes.ts';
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
import type { RowMark } from '../../keyspace/rows/row.ts';
import { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';
import { encodeForwardAnswer, NOT_BEGUN, type SingleCommand } from './codecs/forward-codec.ts';
import { type LongRead, readInSlices } from './long-read.ts';
import { NO_NOTES, type Note } from '../pubsub/notify-events.ts';
import { areTraces } from '../scripts/script-trace.ts';
import { ownBytes, type Reply } from '../../commands/reply.ts';
import type { RowCommand, RowHandler } from './row-handler.ts';
import type { CommandWrite } from './route.ts';
import { QUORUM } from '../../repl/coordinator/level.ts';

const NO_RECEIPTS: readonly RunReceipt[] = [];

/** What all runs share. */
export interface ServedDeps {
  readonly handler: RowHandler;
  readonly transactions: Pick<ClusterTransactions, 'whenUnlocked'>;
  /** Stands in for clients of other nodes. */
  readonly standIn: Client;
  /** Versions that learners were told of and that were not chosen. */
  readonly notChosen: NotChosen;
  /** The answer that has the origin send a tracked request again. */
  postponement(): Uint8Array;
  /** Starts the change, or restarts it. */
  submit(run: ForwardedChange): void;
  release(run: ForwardedChange): void;
}

/** The commands of an EXEC, and the marks of its WATCH. */
export interface ServedExec {
  readonly calls: readonly RowCommand[];
  readonly marks: readonly RowMark[];
}

export class ForwardedChange implements CommandWrite, DirectTask, RowCommand, SingleCommand {
  readonly elements = 'here';
  readonly kind = 'command';
  /** The origin confirms a higher level itself, and does not forward eventual writes. */
  readonly level = QUORUM;
  readonly isFastPathDeclined = false;
  row: RowName = '';
  isResp3 = false;
  leftMs = 0;
  learner = 0;
  /** On the coordinator's clock. */
  deadlineMs = 0;
  /** The command, unless there is an `exec`. Its words must not change before the answer. */
  command!: AnyCommand;
  readonly args = new Args(EMPTY, 8);
  database = 0;
  exec: ServedExec | undefined = undefined;
  tracked: TrackedRequest | undefined = undefined;
  /** The reply to the node that asked. */
  readonly asked: LearnerReply;
  private readonly host: ServedDeps;
  /** The row as the last run found it, if it was locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  private reply: Reply = null;
  private modified: Version = ZERO_VERSION;
  /** Events of the last run. */
  private notes: readonly Note[] = NO_NOTES;
  /** The reply in the making, if the last run was a long read (long-read.ts); undefined in it: it has failed. */
  private long: Promise<LongRead | undefined> | undefined = undefined;
  private mayTakeTurns = true;
  /** The last run came after the expiry of the tracked request, and has changed nothing. */
  private isExpired = false;
  /** Whether any run has changed the row. */
  private hasChanged = false;
  /** The answer of the last run, once it was needed. */
  private answer: Uint8Array | undefined = undefined;

  constructor(host: ServedDeps) {
    this.host = host;
    this.asked = new LearnerReply(host.notChosen);
  }

  get learners(): readonly MemberId[] {
    return onlyLearner(this.learner);
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { host, row, exec } = this;
    const { handler, standIn } = host;
    this.asked.noteRun();
    this.answer = undefined;
    this.isExpired = this.tracked !== undefined && !mayRunAt(this.tracked, ballot.stamp);
    if (this.isExpired) return state;
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    standIn.protocol = this.isResp3 ? 3 : 2;
    this.long = this.mayTakeTurns ? this.readLong(state) : undefined;
    if (this.long !== undefined) return state;
    const reply =
      exec === undefined
        ? handler.runOnRow(this, standIn.context, row, state, ballot)
        : handler.runAll(exec.calls, exec.marks, standIn, row, state, ballot);
    // Elements of a large collection belong to the engine and are valid until the turn ends.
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

  /** Begins a long read; undefined: it is none. Throws `Miss`. */
  private readLong(state: Uint8Array | undefined): Promise<LongRead | undefined> | undefined {
    const { handler, standIn } = this.host;
    if (this.exec !== undefined || this.command.access !== 'read' || this.command.isLong === undefined)
      return undefined;
    const states = new Map([[this.row, state]]);
    if (!handler.isLong(this, states)) return undefined;
    this.modified = modifiedOf(state);
    this.notes = NO_NOTES;
    // What goes wrong shows again in one turn.
    return readInSlices(handler.server, this, standIn.context, states).catch(() => undefined);
  }

  /** The row was what the long read has begun with: answers when that is done. */
  private async endLong(long: Promise<LongRead | undefined>): Promise<void> {
    const read = await long;
    if (read?.isOfOneMoment === true) {
      this.reply = read.reply;
      this.end(this.encodedAnswer());
      return;
    }
    this.mayTakeTurns = false;
    this.host.submit(this);
  }

  /** Publishes events now: the client gets its reply as soon as its node has the version. */
  tellLearner(version: Version, _learner: MemberId, home?: number): void {
    if (this.hasReply && areTraces(this.notes)) this.asked.tellLearner(version, this.encodedAnswer, home);
  }

  private readonly encodedAnswer = (): Uint8Array =>
    (this.answer ??= encodeForwardAnswer({ kind: 'done', version: this.modified, reply: this.reply }));

  done(outcome: ChangeOutcome<undefined>): void {
    const { host, locked, long } = this;
    // A request that has changed nothing in any run can be made again.
    if (outcome.kind === 'uncertain' && !this.hasChanged) this.end(NOT_BEGUN);
    else if (outcome.kind !== 'done') this.end(encodeForwardAnswer(outcome));
    else if (this.isExpired) this.end(host.postponement());
    else if (long !== undefined && locked === undefined) void this.endLong(long);
    else if (this.asked.isTold) {
      // Unless the change had to run again, its events were published when the learner was told.
      if (locked === undefined) host.handler.publish(this.notes);
      host.release(this);
    } else if (locked !== undefined) {
      const again = (): void => host.submit(this);
      host.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (kind) => {
        this.end(encodeForwardAnswer({ kind }));
      });
    } else {
      host.handler.publish(this.notes);
      this.end(this.encodedAnswer());
    }
  }

  passOn(): void {
    this.end(NOT_BEGUN);
  }

  collided(): void {
    this.host.submit(this);
  }

  private end(payload: Uint8Array): void {
    this.asked.end(payload);
    this.host.release(this);
  }

  /** Releases its request, and above all the batch that contained it. */
  letGo(): void {
    this.asked.clear();
    this.args.bytes = EMPTY;
    this.notes = NO_NOTES;
    this.exec = undefined;
    this.reply = null;
    this.locked = undefined;
    this.long = undefined;
    this.mayTakeTurns = true;
    this.tracked = undefined;
    this.isExpired = false;
    this.hasChanged = false;
    this.answer = undefined;
  }
}

/**
 * Commands of consumer groups keep a stream's modification version, so that WATCH does not notice them. The lineage would not
 * show them either, and they could be made twice.
 */
function traceable(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
  if (state === undefined || isDeletedState(state) || equalVersions(modifiedOf(state), ballot)) return state;
  return modifiedState(state, ballot);
}
