/**
 * Commands on whole databases (KEYS, SCAN, DBSIZE, RANDOMKEY) that a script runs in a cluster. Other nodes must be
 * asked, so the script is abandoned there, and starts over with the answer. These commands are not part of the atomic
 * change. commands/script-query.ts reconciles their answers with the script's own changes.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';

/** Keys of a reply that may be added to the script's transaction in advance. */
const MAX_LIKELY_ROWS = 10_000;

/** Thrown at such a command. */
export class WholeWanted extends Error {
  override readonly name = 'WholeWanted';
  readonly command: CommandRow;
  readonly args: Args;
  /** The logical database. */
  readonly database: number;
  /** The version of RESP that the script has chosen. */
  readonly protocol: 2 | 3;
  private readonly answers: Map<string, Reply>;
  private readonly question: string;

  constructor(options: {
    command: CommandRow;
    args: Args;
    database: number;
    protocol: 2 | 3;
    /** Where the answer is to be put, and under what name. */
    answers: Map<string, Reply>;
    question: string;
  }) {
    super('a script needs the result of a command over a whole database');
    this.command = options.command;
    this.args = options.args;
    this.database = options.database;
    this.protocol = options.protocol;
    this.answers = options.answers;
    this.question = options.question;
  }

  /** Stores the answer for when the script runs again. */
  answer(reply: Reply): void {
    this.answers.set(this.question, reply);
  }
}

/** Whether the command reads whole databases. */
export function readsWhole({ access, keys, systemRow }: CommandRow): boolean {
  return access === 'read' && keys === undefined && systemRow === undefined;
}

/** Returns the rows that a script is likely to read after it got these keys as replies. */
export function likelyRows(replies: readonly Reply[], rowOf: (key: Uint8Array) => RowName): RowName[] {
  const rows: RowName[] = [];
  for (const reply of replies) {
    const items = Array.isArray(reply) ? reply.flat() : [reply];
    for (const item of items) {
      if (!(item instanceof Uint8Array)) continue;
      if (rows.length === MAX_LIKELY_ROWS) return rows;
      rows.push(rowOf(item));
    }
  }
  return rows;
}
