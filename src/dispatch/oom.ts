/** The commands that Redis 7.0 refuses when it is above `maxmemory` and cannot evict. */

import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client } from './client.ts';

export const OOM = "OOM command not allowed when used memory > 'maxmemory'.";

export interface ScriptFlags {
  /** Returns the flags of the script or function that the command runs, or undefined if it declares none. */
  flagsOfCall(command: AnyCommand, args: Args): readonly string[] | undefined;
}

/** The commands that end a transaction. */
const ENDS_TRANSACTION: ReadonlySet<string> = new Set(['discard', 'quit', 'reset']);

export function isRefusedWhenFull(scripts: ScriptFlags, client: Client, command: AnyCommand, args: Args): boolean {
  const { queue } = client;
  if (command.runs === 'queue') return queue?.some((each) => needsRoom(scripts, each.command, each.args)) === true;
  // Redis refuses to queue anything, because the queue itself takes memory.
  if (queue !== undefined) return !ENDS_TRANSACTION.has(command.name);
  return needsRoom(scripts, command, args);
}

/** A script without flags may start, and is refused when it calls a command that adds data (scripts/script-run.ts). */
function needsRoom(scripts: ScriptFlags, command: AnyCommand, args: Args): boolean {
  if (command.runs === undefined) return command.flags.includes('denyoom');
  const flags = scripts.flagsOfCall(command, args);
  return flags !== undefined && !flags.includes('allow-oom') && !flags.includes('no-writes');
}

/** Whether the command may add data, and so waits while eviction is behind. */
export function mayAddData({ queue }: Client, command: AnyCommand): boolean {
  return command.runs === 'queue' ? queue?.some((each) => mayAdd(each.command)) === true : mayAdd(command);
}

function mayAdd({ flags, access }: AnyCommand): boolean {
  return access === 'transaction' || flags.includes('denyoom');
}
