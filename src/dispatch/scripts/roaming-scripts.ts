/**
 * Scripts and functions that have used other keys than their callers declared, or not all of those. In a cluster such a script
 * is run on guesses first, to learn which rows to lock (repl/transactions/transaction.ts); others are spared that.
 *
 * Only for speed: a script that is wrongly remembered, or not, does the same.
 */

import type { Args } from '../../commands/args.ts';
import type { AnyCommand } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import type { ScriptCache } from './script-cache.ts';

/** Names of 20 to 40 bytes each. */
const MAX_REMEMBERED = 10_000;

interface ScriptCall {
  readonly command: AnyCommand;
  readonly args: Args;
}

export class RoamingScripts {
  private readonly scripts: Pick<ScriptCache, 'load'>;
  private readonly names = new Set<string>();

  constructor(scripts: Pick<ScriptCache, 'load'>) {
    this.scripts = scripts;
  }

  has(call: ScriptCall): boolean {
    return this.names.size > 0 && this.names.has(this.nameOf(call));
  }

  note(call: ScriptCall): void {
    if (this.names.size >= MAX_REMEMBERED) this.names.clear();
    this.names.add(this.nameOf(call));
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
