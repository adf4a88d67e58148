/** Classifies a command by the keys that it uses, from its entry in the command table and its arguments. */

import type { Args } from '../commands/args.ts';
import type { CommandRow } from '../commands/command.ts';
import { keyIndexes } from '../commands/table.ts';

/**
 * The kinds of command. A `LOCAL` command uses no key, and a `ROW` command one key. `READ` reads several keys, and
 * `ROWS` may write several. `EXEC` runs a MULTI queue, and `KEYSPACE` works on whole databases.
 */
export const plan = { LOCAL: 0, ROW: 1, READ: 2, EXEC: 3, KEYSPACE: 4, ROWS: 5 } as const;
export type Plan = (typeof plan)[keyof typeof plan];

/** What the command table says about a command, whatever its arguments. */
interface Shape {
  /** The index of the argument with the only key. Zero if the keys depend on the arguments. */
  readonly keyAt: number;
  /** The kind of the command (see `plan`) if its arguments do not name exactly one key. */
  readonly otherwise: Plan;
}

/** The result of `planOf`, reused to avoid allocation. If `kind` is `ROW`, `keyAt` is the index of the key argument. */
export class Planned {
  kind: Plan = plan.LOCAL;
  keyAt = 0;
  /** Caches the result of `shapeOf` for the last command, since the next command is usually the same. */
  command: CommandRow | undefined = undefined;
  shape: Shape = { keyAt: 0, otherwise: plan.LOCAL };
}

/** Classifies the command, and stores the result in `planned`. */
export function planOf(command: CommandRow, args: Args, planned: Planned): void {
  if (command !== planned.command) {
    planned.command = command;
    planned.shape = shapeOf(command);
  }
  const { shape } = planned;
  planned.kind = shape.otherwise;
  planned.keyAt = shape.keyAt;
  if (shape.keyAt !== 0) {
    // A form such as JSON.DEBUG HELP ends before its key.
    planned.kind = shape.keyAt < args.count ? plan.ROW : plan.LOCAL;
    return;
  }
  if (shape.otherwise !== plan.READ && shape.otherwise !== plan.ROWS) return;
  if (command.marksClient === true) return;
  const keys = keyIndexes(command, args);
  if (mayMeetOtherRows(command, args)) return;
  if (keys.length === 1) {
    planned.kind = plan.ROW;
    planned.keyAt = keys[0] as number;
  } else if (keys.length === 0) planned.kind = plan.LOCAL;
}

/** Whether the command may use keys that these arguments do not name. */
export function mayMeetOtherRows({ meetsOtherRows }: Pick<CommandRow, 'meetsOtherRows'>, args: Args): boolean {
  return typeof meetsOtherRows === 'function' ? meetsOtherRows(args) : meetsOtherRows !== undefined;
}

/** Whether the command works on whole databases, like KEYS or FLUSHDB. */
export function isOnDatabases(command: CommandRow): boolean {
  return shapeOf(command).otherwise === plan.KEYSPACE;
}

function shapeOf(command: CommandRow): Shape {
  const { access, keys } = command;
  if (access === 'none') return { keyAt: 0, otherwise: plan.LOCAL };
  if (command.runs === 'queue') return { keyAt: 0, otherwise: plan.EXEC };
  if (keys === undefined) return { keyAt: 0, otherwise: plan.KEYSPACE };
  const several = access === 'read' ? plan.READ : plan.ROWS;
  const isOne =
    'first' in keys && keys.first === keys.last && access !== 'transaction' && command.meetsOtherRows === undefined;
  return { keyAt: isOne ? keys.first : 0, otherwise: several };
}

export function isScript({ runs }: CommandRow): boolean {
  return runs !== undefined && runs !== 'queue';
}
