/**
 * EXEC in a cluster. If all queued commands (and WATCH) are about one row, they are one change of that row; with
 * several rows they are a transaction (cluster-run.ts). Commands that touch no row run at the client's node
 * afterwards. So do commands on whole databases (KEYS, DBSIZE, FLUSHDB), which are not part of the atomic change:
 * commands after one of them form another change. Replies keep the order of the queue.
 */

import type { RowTask } from '../../repl/coordinator/coordinator.ts';
import type { ForwardTask } from '../../repl/forwarding/forward.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type OwnRun, withRun } from '../../repl/forwarding/own-runs.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../../repl/register/register-deps.ts';
import { isDelta, isLockedState } from '../../keyspace/state/row-state.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { Client, QueuedCommand, WatchedKey } from '../client.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';
import { failureText, NO_SWAP, TOO_MANY_COMMANDS, type Failure } from '../../commands/errors-cluster.ts';
import { encodeForward, MAX_FORWARDED_COMMANDS, outcomeOf } from './codecs/forward-codec.ts';
import { databaseAt } from '../../commands/key-row.ts';
import { NO_NOTES, type Note } from '../pubsub/notify-events.ts';
import { ErrorReply, ownBytes, type Reply } from '../../commands/reply.ts';
import type { RowCommand } from './row-handler.ts';
import type { RunDeps } from './client-command.ts';
import { findOwnOutcome, type RowResult } from './own-outcome.ts';
import { keyIndexes } from '../../commands/table.ts';

/**
 * `HERE`: touches no row, and runs at the client's node. `AFTERWARDS`: on whole databases, and runs when the rows are
 * changed.
 */
const HERE = -1;
export const AFTERWARDS = -2;

/** Successive commands of a queue, by where they run; those on rows come first, as one change. */
export interface ExecPart {
  /** The rows named by commands and WATCH, with the marks of WATCH. */
  readonly rows: ReadonlyMap<RowName, readonly RowMark[]>;
  readonly calls: readonly RowCommand[];
  /** For each queued command its index in `calls`, or HERE or AFTERWARDS. */
  readonly places: readonly number[];
}

/**
 * Splits the queue of a client into parts; an error if it cannot run in a cluster. The parts run one after the other;
 * the first has the marks of WATCH.
 */
export function planExec(
  queue: readonly QueuedCommand[],
  watched: readonly WatchedKey[],
  options: { database: number; databases: number; physicalDatabase(logical: number): number },
): readonly ExecPart[] | ErrorReply {
  let part = newPart();
  const parts = [part];
  const planned = new Planned();
  let calls = 0;
  let isPartOver = false;
  let { database } = options;
  for (const { key, database: of, mark } of watched) {
    const row = rowNameOf(options.physicalDatabase(of), key, 0, key.length);
    const marks = part.rows.get(row);
    if (marks === undefined) part.rows.set(row, [mark]);
    else marks.push(mark);
  }
  for (const { command, args } of queue) {
    planOf(command, args, planned);
    if (planned.kind === plan.LOCAL) {
      if (command.selectsDatabase === true) database = databaseAfter(args, database, options.databases);
      part.places.push(HERE);
      continue;
    }
    if (planned.kind === plan.KEYSPACE) {
      if (command.needsUnsharedRows === true) return new ErrorReply(NO_SWAP);
      part.places.push(AFTERWARDS);
      isPartOver = true;
      continue;
    }
    if (++calls > MAX_FORWARDED_COMMANDS) return new ErrorReply(TOO_MANY_COMMANDS);
    if (isPartOver) parts.push((part = newPart()));
    isPartOver = false;
    for (const i of keyIndexes(command, args)) {
      const physical = options.physicalDatabase(database);
      const row = rowNameOf(physical, args.bytes, args.starts[i] as number, args.ends[i] as number);
      if (!part.rows.has(row)) part.rows.set(row, []);
    }
    part.places.push(part.calls.length);
    part.calls.push({ command, args, database });
  }
  return parts;
}

function newPart(): { rows: Map<RowName, RowMark[]>; calls: RowCommand[]; places: number[] } {
  return { rows: new Map(), calls: [], places: [] };
}

function databaseAfter(args: QueuedCommand['args'], before: number, databases: number): number {
  try {
    return databaseAt(args, 1, databases);
  } catch {
    // SELECT will report the error; the client stays in its database.
    return before;
  }
}

/** The change of one EXEC under way. `ended` is called once, with the replies of `calls` or an error. */
export class ExecRun implements RowTask, ForwardTask {
  readonly elements = 'here';
  readonly recovery: 'row' | 'read';
  private readonly host: RunDeps;
  private readonly client: Client;
  private readonly plan: ExecPart;
  private readonly row: RowName;
  private readonly marks: readonly RowMark[];
  /** The row as the last run found it, if it was locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  private readonly deadlineMs: number;
  private readonly ended: (reply: Reply) => void;
  private reply: Reply = null;
  private modified: Version = ZERO_VERSION;
  /** Events of the last run. */
  private notes: readonly Note[] = NO_NOTES;
  private runs: OwnRun<RowResult> | undefined = undefined;

  constructor(options: {
    host: RunDeps;
    client: Client;
    plan: ExecPart;
    row: RowName;
    onlyReads: boolean;
    deadlineMs: number;
    ended(reply: Reply): void;
  }) {
    this.host = options.host;
    this.client = options.client;
    this.plan = options.plan;
    this.row = options.row;
    this.recovery = options.onlyReads ? 'read' : 'row';
    this.marks = this.plan.rows.get(this.row) ?? [];
    this.deadlineMs = options.deadlineMs;
    this.ended = (reply) => options.ended(reply);
  }

  start(): void {
    const { host, plan: queue, row, marks } = this;
    const target = host.forwarder.coordinatorOf(slotOfRow(row));
    if (target === host.self) {
      this.runHere();
      return;
    }
    const payload = encodeForward({
      isResp3: this.client.protocol === 3,
      isExec: true,
      leftMs: this.deadlineMs - host.coordinator.nowMs(),
      learner: host.forwarder.learnerFor(slotOfRow(row)),
      row,
      marks,
      commands: queue.calls,
    });
    host.forwarder.forward(target, row, payload, this, this.deadlineMs);
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { handler } = this.host;
    const { calls } = this.plan;
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    const reply = handler.runAll(calls, this.marks, this.client, this.row, state, ballot);
    // Elements of a large collection belong to the engine and are valid until the turn ends.
    this.reply = isDelta(state) ? ownBytes(reply) : reply;
    this.modified = modifiedOf(handler.state);
    this.notes = handler.notes;
    const result = { reply: this.reply, notes: this.notes };
    this.runs = withRun(this.runs, { row: this.row, ballot, before: state, after: handler.state, result });
    return handler.state;
  }

  passOn(): void {
    this.start();
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { locked } = this;
    if (outcome.kind === 'uncertain') void this.findOutcome();
    else if (outcome.kind !== 'done') this.failed(outcome.kind);
    else if (locked === undefined) {
      this.host.handler.publish(this.notes);
      this.succeed(this.modified, ownBytes(this.reply));
    } else {
      const again = (): void => this.start();
      this.host.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (reason) => this.failed(reason));
    }
  }

  private async findOutcome(): Promise<void> {
    const outcome = await findOwnOutcome(this.host, this.recovery === 'read' ? undefined : this.runs, this.deadlineMs);
    this.runs = undefined;
    if (outcome === 'again') this.start();
    else if (typeof outcome === 'string') this.failed(outcome);
    else {
      this.host.handler.publish(outcome.result.notes);
      this.succeed(outcome.modified, ownBytes(outcome.result.reply));
    }
  }

  runHere(): void {
    this.host.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const outcome = outcomeOf(payload, start, end);
    if (outcome.kind === 'done') this.succeed(outcome.version, outcome.reply);
    else this.failed(outcome.kind);
  }

  failed(reason: Failure): void {
    this.ended(new ErrorReply(failureText(reason)));
  }

  private succeed(version: Version, reply: Reply): void {
    this.host.noteChange(this.client, this.row, version, false);
    this.ended(reply);
  }
}
