/**
 * Scripts and functions that have used other keys than their callers declared, or not all of those. In a cluster such a script
 * is run on guesses first, to learn which rows to lock (repl/transactions/transaction.ts); others are spared that.
 *
 * A script that declares no key at all is routed as if it had declared one like those that it last wrote.
 *
 * Only for speed: a script that is wrongly remembered, or not, does the same.
 */

import type { Args } from '../../commands/args.ts';
import type { AnyCommand } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { slotOf } from '../../schema/slot.ts';
import type { ScriptCache } from './script-cache.ts';

/** Names of 20 to 40 bytes each. */
const MAX_REMEMBERED = 10_000;

/** A longer argument is no prefix of keys, and a longer key is not worth its memory. */
const MAX_KEY_BYTES = 256;

/** ARGV begins here in a call without keys. */
const FIRST_ARGUMENT = 3;

interface ScriptCall {
  readonly command: AnyCommand;
  readonly args: Args;
}

export class RoamingScripts {
  private readonly scripts: Pick<ScriptCache, 'load'>;
  /** For each script, its last key, or the index of the argument that had the hash tag of that key. */
  private readonly names = new Map<string, RowName | number | undefined>();

  constructor(scripts: Pick<ScriptCache, 'load'>) {
    this.scripts = scripts;
  }

  has(call: ScriptCall): boolean {
    return this.names.size > 0 && this.names.has(this.nameOf(call));
  }

  note(call: ScriptCall): void {
    const name = this.nameOf(call);
    this.remember(name, this.names.get(name));
  }

  /** `row` is one of the keys that the script has written, if a single lease could cover them all. */
  noteWhereabouts(call: ScriptCall, row: RowName | undefined): void {
    const at = row === undefined ? undefined : argumentIn(call.args, slotOfRow(row));
    this.remember(this.nameOf(call), at ?? (row !== undefined && row.length <= MAX_KEY_BYTES ? row : undefined));
  }

  /** Returns a key near those that the script will probably use, or the index of an argument that can stand for one. */
  whereaboutsOf(call: ScriptCall): RowName | number | undefined {
    const known = this.names.size === 0 ? undefined : this.names.get(this.nameOf(call));
    return typeof known === 'number' && !mayBeKey(call.args, known) ? undefined : known;
  }

  private remember(name: string, whereabouts: RowName | number | undefined): void {
    if (this.names.size >= MAX_REMEMBERED) this.names.clear();
    this.names.set(name, whereabouts);
  }

  /** The SHA1 of a script; for a function its name after a blank. */
  private nameOf({ command, args }: ScriptCall): string {
    if (command.runs === 'function') return ` ${args.text(1).toLowerCase()}`;
    if (command.runs === 'digest') return args.text(1).toLowerCase();
    try {
      return this.scripts.load(args.at(1)).sha;
    } catch (thrown) {
      // The script does not compile. Its caller gets that error later.
      if (thrown instanceof CommandError) return '';
      throw thrown;
    }
  }
}

function mayBeKey(args: Args, at: number): boolean {
  return at < args.count && args.length(at) <= MAX_KEY_BYTES;
}

/** Returns the index of the first argument that would lie in this slot if it were a key. */
function argumentIn(args: Args, slot: number): number | undefined {
  const { bytes, starts, ends, count } = args;
  for (let i = FIRST_ARGUMENT; i < count; i++)
    if (mayBeKey(args, i) && slotOf(bytes, starts[i] as number, ends[i] as number) === slot) return i;
  return undefined;
}
