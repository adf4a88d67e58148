/**
 * Splits the queue of a MULTI into atomic parts.
 *
 * Within a part, the commands that use keys run atomically. They run as one write if they and WATCH all concern the
 * same key (exec-run.ts), and as a transaction otherwise. Commands without keys run afterwards, at the client's node.
 * Commands on whole databases (KEYS, DBSIZE, FLUSHDB) also run afterwards, and are not atomic with the rest. Such a
 * command ends its part: the next command that uses keys begins a new one. Replies keep the order of the queue.
 */

import type { RowName } from '../keyspace/rows/row-name.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import type { QueuedCommand, WatchedKey } from '../dispatch/client.ts';
import { plan, Planned, planOf } from './cluster-plan.ts';
import { NO_SWAP, TOO_MANY_COMMANDS } from '../commands/errors-cluster.ts';
import { MAX_FORWARDED_COMMANDS } from './codecs/forward-codec.ts';
import { databaseAt } from '../commands/key-row.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { RowCommand } from './row-handler.ts';
import { keyIndexes } from '../commands/table.ts';

/**
 * Special values in `ExecPart.places`. `HERE` marks a command without keys, and `AFTERWARDS` a command on whole
 * databases, such as KEYS. Both kinds run at the client's node, after the commands that use keys.
 */
const HERE = -1;
export const AFTERWARDS = -2;

/**
 * Consecutive commands of a MULTI queue. The commands that use keys run first, atomically, and the others afterwards.
 */
export interface ExecPart {
  /** The keys named by the commands and by WATCH, with their watched versions. */
  readonly rows: ReadonlyMap<RowName, readonly RowMark[]>;
  readonly calls: readonly RowCommand[];
  /** For each queued command, its index in `calls`, or `HERE` or `AFTERWARDS`. */
  readonly places: readonly number[];
}

/**
 * Splits a client's MULTI queue into parts that run one after another. The first part checks whether a watched key has
 * changed. Returns an error if the queue cannot run in a cluster.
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
  for (const { command, args, denied } of queue) {
    if (denied !== undefined) {
      part.places.push(HERE);
      continue;
    }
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
