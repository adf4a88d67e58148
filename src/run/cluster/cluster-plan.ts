/** How a command is carried out in a cluster of several nodes, by its row of the table and its words. */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { keyIndexes } from '../../commands/table.ts';

/**
 * `LOCAL`: no row; `ROW`: one row; `READ`: reads of several rows; `EXEC`; `KEYSPACE`: whole
 * databases; `ROWS`: changes of several rows.
 */
export const plan = { LOCAL: 0, ROW: 1, READ: 2, EXEC: 3, KEYSPACE: 4, ROWS: 5 } as const;
export type Plan = (typeof plan)[keyof typeof plan];

/** What the command's row of the table tells without its words. */
interface Shape {
  /** Index of the word with its only key; 0: its keys must be searched for. */
  readonly keyAt: number;
  /** The plan if the words do not have exactly one key. */
  readonly otherwise: Plan;
}

/** Index of the word with the command's only key, if its plan is `ROW`; filled by `planOf`. */
export class Planned {
  kind: Plan = plan.LOCAL;
  keyAt = 0;
  /** Of the command that was planned last, which mostly comes again. */
  command: CommandRow | undefined = undefined;
  shape: Shape = { keyAt: 0, otherwise: plan.LOCAL };
}

/** Fills `planned`. */
export function planOf(command: CommandRow, args: Args, planned: Planned): void {
  if (command !== planned.command) {
    planned.command = command;
    planned.shape = shapeOf(command);
  }
  const { shape } = planned;
  planned.kind = shape.otherwise;
  planned.keyAt = shape.keyAt;
  if (shape.keyAt !== 0) {
    planned.kind = plan.ROW;
    return;
  }
  if (shape.otherwise !== plan.READ && shape.otherwise !== plan.ROWS) return;
  if (command.marksClient === true) return;
  const keys = keyIndexes(command, args);
  const { meetsOtherRows } = command;
  if (typeof meetsOtherRows === 'function' ? meetsOtherRows(args) : meetsOtherRows !== undefined) return;
  if (keys.length === 1) {
    planned.kind = plan.ROW;
    planned.keyAt = keys[0] as number;
  } else if (keys.length === 0) planned.kind = plan.LOCAL;
}

/** Whether it is about whole databases. */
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
