/** Runs an EXEC whose commands and WATCH all concern one key, as a single write of that key. */

import type { RowTask } from '../repl/coordinator/coordinator.ts';
import type { ForwardTask } from '../repl/forwarding/forward.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import { type OwnRun, withRun } from '../repl/forwarding/own-runs.ts';
import { slotOfRow, type RowName } from '../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { isDelta, isLockedState } from '../keyspace/state/row-state.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import type { Client } from '../dispatch/client.ts';
import { failureText, type Failure, OTHER_ROWS } from '../commands/errors-cluster.ts';
import { encodeForward, outcomeOf } from './codecs/forward-codec.ts';
import { NO_NOTES, type Note } from '../dispatch/pubsub/notify-events.ts';
import { ErrorReply, ownBytes, type Reply } from '../commands/reply.ts';
import type { RunDeps } from './client-command.ts';
import { findOwnOutcome, type RowResult } from './own-outcome.ts';
import type { ExecPart } from './exec-plan.ts';
import { route } from './route.ts';

/** One EXEC in flight. `ended` is called once, with the replies of its commands or with an error. */
export class ExecRun implements RowTask, ForwardTask {
  readonly elements = 'here';
  readonly recovery: 'row' | 'read';
  private readonly deps: RunDeps;
  private readonly client: Client;
  private readonly plan: ExecPart;
  private readonly row: RowName;
  private readonly marks: readonly RowMark[];
  /** The key's state, if the last attempt found the key locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  private readonly deadlineMs: number;
  private readonly ended: (reply: Reply) => void;
  private reply: Reply = null;
  private modified: Version = ZERO_VERSION;
  /** The keyspace notifications and other messages that the commands last produced, to be published on success. */
  private notes: readonly Note[] = NO_NOTES;
  private runs: OwnRun<RowResult> | undefined = undefined;

  constructor(options: {
    deps: RunDeps;
    client: Client;
    plan: ExecPart;
    row: RowName;
    onlyReads: boolean;
    deadlineMs: number;
    ended(reply: Reply): void;
  }) {
    this.deps = options.deps;
    this.client = options.client;
    this.plan = options.plan;
    this.row = options.row;
    this.recovery = options.onlyReads ? 'read' : 'row';
    this.marks = this.plan.rows.get(this.row) ?? [];
    this.deadlineMs = options.deadlineMs;
    this.ended = (reply) => options.ended(reply);
  }

  start(): void {
    const { deps, plan: queue, row, marks } = this;
    const { forwardTo } = route({ kind: 'exec', row }, deps.routeView);
    if (forwardTo === undefined) {
      this.runHere();
      return;
    }
    const payload = encodeForward({
      isResp3: this.client.protocol === 3,
      isExec: true,
      leftMs: this.deadlineMs - deps.coordinator.nowMs(),
      learner: deps.forwarder.learnerFor(slotOfRow(row)),
      row,
      marks,
      commands: queue.calls,
    });
    deps.forwarder.forward(forwardTo, row, payload, this, this.deadlineMs);
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { handler } = this.deps;
    const { calls } = this.plan;
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    let reply = handler.runAll(calls, this.marks, this.client, this.row, state, ballot);
    let { state: after, notes } = handler;
    // This error makes the caller run the commands as a transaction.
    if (handler.watchedStreams.needsTransaction(this.row, state, after, ballot))
      [reply, after, notes] = [new ErrorReply(OTHER_ROWS), state, NO_NOTES];
    // The reply may point to elements of a large collection in the engine's memory, which are valid only until the tick
    // ends. So such a reply is copied.
    this.reply = isDelta(state) ? ownBytes(reply) : reply;
    this.modified = modifiedOf(after);
    this.notes = notes;
    const result = { reply: this.reply, notes: this.notes };
    this.runs = withRun(this.runs, { row: this.row, ballot, before: state, after, result });
    return after;
  }

  passOn(): void {
    this.start();
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { locked } = this;
    if (outcome.kind === 'uncertain') void this.findOutcome();
    else if (outcome.kind !== 'done') this.failed(outcome.kind);
    else if (locked === undefined) {
      this.deps.handler.publish(this.notes);
      this.succeed(this.modified, ownBytes(this.reply));
    } else {
      const again = (): void => this.start();
      this.deps.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (reason) => this.failed(reason));
    }
  }

  private async findOutcome(): Promise<void> {
    const outcome = await findOwnOutcome(this.deps, this.recovery === 'read' ? undefined : this.runs, this.deadlineMs);
    this.runs = undefined;
    if (outcome === 'again') this.start();
    else if (typeof outcome === 'string') this.failed(outcome);
    else {
      this.deps.handler.publish(outcome.result.notes);
      this.succeed(outcome.modified, ownBytes(outcome.result.reply));
    }
  }

  runHere(): void {
    this.deps.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const outcome = outcomeOf(payload, start, end);
    if (outcome.kind !== 'done') {
      this.failed(outcome.kind);
      return;
    }
    if (outcome.messages !== undefined) this.deps.handler.publish(outcome.messages);
    this.succeed(outcome.version, outcome.reply);
  }

  failed(reason: Failure): void {
    this.ended(new ErrorReply(failureText(reason)));
  }

  private succeed(version: Version, reply: Reply): void {
    this.deps.noteChange(this.client, this.row, version, false);
    this.ended(reply);
  }
}
