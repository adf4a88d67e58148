/**
 * Records the commands that a script runs, for MONITOR and the statistics. They are reported when its writes are
 * committed.
 */

import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { CommandStat } from '../observe/command-stats.ts';

export interface ScriptTrace {
  /** The command that runs the script, if MONITOR is to show it with its calls. */
  readonly line: TracedLine | undefined;
  readonly calls: TracedCall[];
}

interface TracedLine {
  readonly client: Client;
  readonly args: Args;
}

export interface TracedCall {
  readonly command: AnyCommand;
  readonly stat: CommandStat;
  /** A copy of the arguments, or undefined if no client is in MONITOR. */
  readonly args: Args | undefined;
  readonly database: number;
  /** The duration of each call. */
  readonly tookUs: number;
  /** Calls that were alike; one, if MONITOR is to show it. */
  times: number;
  /** `rejected`: it was refused before it ran. */
  readonly outcome: 'done' | 'failed' | 'rejected';
}

/** Whether these notes can be delivered late without a waiting client noticing. */
export function areTraces(notes: readonly object[]): boolean {
  for (const note of notes) if (!('calls' in note)) return false;
  return true;
}
