/** Runs an EXEC whose commands and WATCH all concern one key, as a single write of that key. */

import type { RowTask } from '../repl/coordinator/coordinator.ts';
import type { ForwardTask } from '../repl/forwarding/forward.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import { type OwnRun, withRun } from '../repl/forwarding/own-runs.ts';
import { slotOfRow, type RowName } from '../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { isLockedState } from '../keyspace/state/row-state.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import type { Client } from '../dispatch/client.ts';
import { failureText, type Failure, OTHER_ROWS } from '../commands/errors-cluster.ts';
import { encodeForward, outcomeOnRow } from './codecs/forward-codec.ts';
import { failedRun, type Ran } from '../dispatch/effects/run.ts';
import { ByteReader } from '../util/byte-cursor.ts';
import { needsOf } from './codecs/run-codec.ts';
import { ownReplies } from './row-handler.ts';
import type { RunDeps } from './client-command.ts';
import { findOwnOutcome } from './own-outcome.ts';
import type { ExecPart } from './exec-plan.ts';
import { route } from './route.ts';

/** One EXEC in flight. `ended` is called once, with the runs of its commands or with an error. */
export class ExecRun implements RowTask, ForwardTask {
  readonly elements = 'here';
  readonly recovery: 'row' | 'read';
  needs: ForwardTask['needs'] = undefined;
  private readonly deps: RunDeps;
  private readonly client: Client;
  private readonly plan: ExecPart;
  private readonly row: RowName;
  private readonly marks: readonly RowMark[];
  /** The key's state, if the last attempt found the key locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  private deadlineMs: number;
  private readonly ended: (ran: Ran) => void;
  private ran: Ran = [];
  private modified: Version = ZERO_VERSION;
  private runs: OwnRun<Ran> | undefined = undefined;

  constructor(options: {
    deps: RunDeps;
    client: Client;
    plan: ExecPart;
    row: RowName;
    onlyReads: boolean;
    deadlineMs: number;
    ended(ran: Ran): void;
  }) {
    this.deps = options.deps;
    this.client = options.client;
    this.plan = options.plan;
    this.row = options.row;
    this.recovery = options.onlyReads ? 'read' : 'row';
    this.marks = this.plan.rows.get(this.row) ?? [];
    this.deadlineMs = options.deadlineMs;
    this.ended = (ran) => options.ended(ran);
  }

  start(): void {
    const { deps, plan: queue, row, marks } = this;
    const { forwardTo } = route({ kind: 'exec', row }, deps.routeView);
    if (forwardTo === undefined) {
      this.runHere();
      return;
    }
    this.needs = needsOf(deps.view, forwardTo);
    const payload = encodeForward({
      isResp3: this.client.protocol === 3,
      isExec: true,
      isCompact: this.needs !== undefined,
      leftMs: this.deadlineMs - deps.coordinator.nowMs(),
      learner: deps.forwarder.learnerFor(slotOfRow(row), this.recovery === 'row' ? forwardTo : undefined),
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
    let { ran, state: after } = handler.runAll(calls, this.marks, this.client, this.row, state, ballot);
    // This error makes the caller run the commands as a transaction.
    if (handler.watchedStreams.needsTransaction(this.row, state, after, ballot))
      [ran, after] = [handler.dropped(OTHER_ROWS), state];
    this.ran = ran;
    this.modified = modifiedOf(after);
    this.runs = withRun(this.runs, { row: this.row, ballot, before: state, after, result: ran });
    return after;
  }

  passOn(): void {
    this.start();
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { locked } = this;
    if (outcome.kind === 'uncertain') void this.findOutcome();
    else if (outcome.kind !== 'done') this.failed(outcome.kind);
    else if (locked === undefined) this.succeed(this.modified, ownReplies(this.ran));
    else {
      const again = (): void => this.start();
      this.deps.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (reason) => this.failed(reason));
    }
  }

  private async findOutcome(): Promise<void> {
    const outcome = await findOwnOutcome(this.deps, this.recovery === 'read' ? undefined : this.runs, this.deadlineMs);
    this.runs = undefined;
    if (outcome === 'again') this.start();
    else if (typeof outcome === 'string') this.failed(outcome);
    else this.succeed(outcome.modified, ownReplies(outcome.result));
  }

  runHere(): void {
    this.deps.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const from = new ByteReader(payload, start, end).compact(this.needs !== undefined);
    const outcome = outcomeOnRow(from, { keys: [this.row], stats: this.deps.server.stats.commands }, true);
    if (outcome.kind === 'done') this.succeed(outcome.version, outcome.result);
    else this.failed(outcome.kind);
  }

  failed(reason: Failure): void {
    const { deps } = this;
    if (reason === 'no-quorum' && deps.transfers.running.hasDelayed([this.row], this.deadlineMs)) {
      this.deadlineMs = deps.deadlineMs();
      this.start();
    } else this.ended(failedRun(failureText(reason)));
  }

  private succeed(version: Version, ran: Ran): void {
    this.deps.server.publisher.announce(ran);
    this.client.cluster.noteWrite(this.row, version, false);
    this.ended(ran);
  }
}
