/** Runs one command of a batch on the states that the commands before it have left. Nothing is stored. */

import { IN_PARTS, OTHER_ROWS } from '../../commands/errors-cluster.ts';
import { discardStreams, hasStreams } from '../../commands/streamed-bulk.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { isLoaded, Miss } from '../../keyspace/rows/miss.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isNameOf } from '../../keyspace/rows/row-namer.ts';
import { isPast, modifiedOf, tombstoneOf } from '../../keyspace/state/given-rows.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { MAX_VALUE_BYTES } from '../../repl/batch/batch-message.ts';
import type { Client } from '../../dispatch/client.ts';
import { errorTextOf, type Ran, runsOf } from '../../dispatch/effects/run.ts';
import { expiredNote } from '../../dispatch/pubsub/notify-feed.ts';
import type { RunDeps } from '../client-command.ts';
import { DamagedCopy, MIN_LARGE_BYTES, ownReplies } from '../row-handler.ts';
import type { BatchedCommand } from './pipeline-order.ts';
import type { GivenCells } from '../../keyspace/rows/row-source.ts';
import { isStandIn } from '../../dispatch/no-connection.ts';

/** A row whose state the commands of a batch replace one after another. */
export interface RunRow {
  readonly row: RowName;
  readonly ballot: Version | undefined;
  state: Uint8Array | undefined;
}

const NOT_RUN: Ran = [];

/** A command or an EXEC in a batch, and what it has produced. */
export class CommandRun<R extends RunRow = RunRow> {
  readonly call: BatchedCommand;
  readonly rows: readonly R[];
  /** For a read: the elements of the large collections that this node lacks. */
  cells: GivenCells | undefined = undefined;
  ran: Ran = NOT_RUN;
  hasChanged = false;
  /** The modification version that a write has left. */
  modified: Version = ZERO_VERSION;

  constructor(call: BatchedCommand, rows: readonly R[]) {
    this.call = call;
    this.rows = rows;
  }
}

/**
 * Why a command has not run. `alone`: it cannot be part of a batch. `expired`: it is a read that must delete a key which
 * is not claimed for that. `moved`: this node lacks that version of a large collection. `full`: the batch has used up
 * its time or its bytes.
 */
export type Obstacle = 'alone' | 'expired' | 'moved' | 'full';

export class CommandRunner {
  private readonly deps: Pick<RunDeps, 'handler' | 'reader'>;

  constructor(deps: CommandRunner['deps']) {
    this.deps = deps;
  }

  /** Changes the rows only if it returns undefined. After a promise has resolved to true, the caller may try again. */
  run(run: CommandRun, client: Client): Obstacle | Promise<boolean> | undefined {
    const { handler, reader } = this.deps;
    const { notify, env } = handler.server;
    const { rows, call } = run;
    if (rows.length === 0) return undefined;
    for (const { row, state } of rows)
      if (run.cells?.get(row) === undefined && !reader.isHere(row, state)) return 'moved';
    // The subscribers are at the keys' coordinators.
    notify.isForOthers =
      notify.isOn && (notify.isOnForCommands || rows.some(({ state }) => isPast(state, env.clock.wallMs() + 1)));
    try {
      return call.isRead ? this.read(run, client) : this.write(run, client);
    } catch (thrown) {
      if (thrown instanceof DamagedCopy || isStorageError(thrown)) return 'alone';
      if (!(thrown instanceof Miss)) throw thrown;
      return isLoaded(thrown);
    } finally {
      notify.isForOthers = false;
    }
  }

  private write(run: CommandRun, client: Client): Obstacle | undefined {
    const { handler } = this.deps;
    const { call } = run;
    const row = run.rows[0] as RunRow;
    const ballot = row.ballot as Version;
    const { ran, state: after } =
      call.group === undefined
        ? handler.runOnRow(call, client, row.row, row.state, ballot)
        : handler.runAll(call.group.calls, [], client, row.row, row.state, ballot);
    const error = errorTextOf(ran);
    if (error === IN_PARTS || error === OTHER_ROWS || (after?.length ?? 0) > MAX_VALUE_BYTES) return 'alone';
    if (handler.watchedStreams.needsTransaction(row.row, row.state, after, ballot)) return 'alone';
    run.ran = ownReplies(ran);
    run.modified = modifiedOf(after);
    run.hasChanged = after !== row.state;
    row.state = after;
    return undefined;
  }

  private read(run: CommandRun, client: Client): Obstacle | undefined {
    const { handler } = this.deps;
    const { call, rows, cells } = run;
    const { command, args, database, group } = call;
    const isComposed = call.command.runs !== undefined;
    let largest = 0;
    let hasCells = false;
    for (const { state } of rows) {
      hasCells ||= isDelta(state);
      if (state !== undefined) largest = Math.max(largest, wholeLength(state));
    }
    const mayBeLong = call.command.isLong !== undefined && largest >= MIN_LARGE_BYTES;
    if (
      mayBeLong &&
      handler.isLong({ command, args, database, cells }, new Map(rows.map(({ row, state }) => [row, state])))
    )
      return 'alone';
    handler.begin(call.database, !isComposed && largest > MAX_VALUE_BYTES);
    for (const { row, state } of rows) handler.given.give(row, state);
    handler.given.cells = cells;
    if (isComposed) handler.watchLength({ mayReadAtOnce: !isStandIn(client) });
    const ran = group ? handler.runEach(group.calls, client) : handler.run(call, client);
    const reply = runsOf(ran)[0]?.reply;
    if (cells?.isIncomplete === true) {
      discardStreams(reply);
      return 'moved';
    }
    if (isComposed && (handler.wanted !== undefined || handler.hasStaged || handler.needsParts)) return 'alone';
    if (handler.given.missed !== undefined || (largest > MAX_VALUE_BYTES && hasStreams(reply))) {
      discardStreams(reply);
      return 'alone';
    }
    run.ran = ran;
    if (handler.metExpired) {
      if (rows.some(({ ballot }) => ballot === undefined)) return 'expired';
      this.deleteExpired(run);
    }
    // A single string points into a state, which is never reused. Cells are valid only in this tick.
    if (hasCells || isComposed || !(reply instanceof Uint8Array)) ownReplies(ran);
    return undefined;
  }

  private deleteExpired(run: CommandRun): void {
    const { view, server } = this.deps.handler;
    for (let i = 0; i < view.rowCount; i++) {
      const seen = view.rows[i] as Row;
      const row = seen.expired ? run.rows.find((each) => isNameOf(each.row, seen.head, seen.headLength)) : undefined;
      if (row?.state === undefined) continue;
      row.state = tombstoneOf(row.state);
      if (server.notify.isOn) runsOf(run.ran)[0]?.addFirstNote(expiredNote(view, seen));
    }
  }
}
