/**
 * Commands on whole databases (KEYS, SCAN, DBSIZE, RANDOMKEY) that a script runs in a cluster. Other nodes must be
 * asked, so the script is abandoned there, and starts over with the answer. These commands are not part of the atomic
 * change. commands/script-query.ts reconciles their answers with the script's own changes.
 */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';

/** A reply, or the result of a `compute`. */
export interface WholeAnswer {
  readonly database: number;
  readonly value: unknown;
}

/** Thrown at such a command. */
export class WholeWanted extends Error {
  override readonly name = 'WholeWanted';
  readonly command: CommandRow;
  readonly args: Args;
  /** The logical database. */
  readonly database: number;
  /** The version of RESP that the script has chosen. */
  readonly protocol: 2 | 3;
  /** Stores the answer for when the script runs again. */
  readonly answer: (reply: Reply) => void;

  constructor(options: Pick<WholeWanted, 'command' | 'args' | 'database' | 'protocol' | 'answer'>) {
    super('a script needs the result of a command over a whole database');
    this.command = options.command;
    this.args = options.args;
    this.database = options.database;
    this.protocol = options.protocol;
    this.answer = options.answer;
  }
}

/** Whether the command reads whole databases. */
export function readsWhole({ access, keys, systemRow }: CommandRow): boolean {
  return access === 'read' && keys === undefined && systemRow === undefined;
}

/** Longer strings are probably values. */
const MAX_LIKELY_KEY_BYTES = 1_024;

/** Yields the strings in an answer, which are mostly keys that the script goes on to use. */
export function* likelyKeys(value: unknown): Generator<Uint8Array> {
  if (Array.isArray(value)) for (const item of value) yield* likelyKeys(item);
  else if (value instanceof Uint8Array && value.length <= MAX_LIKELY_KEY_BYTES) yield value;
}
