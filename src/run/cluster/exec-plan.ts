/**
 * EXEC in a cluster. If all queued commands (and WATCH) are about one row, they are one change of that row; with
 * several rows they are a transaction (cluster-run.ts). Commands that touch no row run at the client's node
 * afterwards. So do commands on whole databases (KEYS, DBSIZE, FLUSHDB), which are not part of the atomic change:
 * commands after one of them form another change. Replies keep the order of the queue.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { QueuedCommand, WatchedKey } from '../client.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';
import { NO_SWAP, TOO_MANY_COMMANDS } from '../../commands/errors-cluster.ts';
import { MAX_FORWARDED_COMMANDS } from './codecs/forward-codec.ts';
import { databaseAt } from '../../commands/key-row.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { RowCommand } from './row-handler.ts';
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
