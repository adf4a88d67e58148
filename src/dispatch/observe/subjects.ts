/** Names a command and its first key as the subject of a long tick (util/activity.ts). No other argument is shown. */

import type { Args } from '../../commands/args.ts';
import type { Command, CommandRow } from '../../commands/command.ts';
import { firstKeyIndex } from '../../commands/table.ts';
import { activity, type Cause } from '../../util/activity.ts';
import { EMPTY } from '../../util/bytes.ts';
import type { CommandStats } from './command-stats.ts';

/** For a command that is about to run. It reads the clock, so the commands of a standalone node use `blame` instead. */
export function announce(stats: CommandStats, command: Command<never>, args: Args): void {
  if (!activity.isOn) return;
  const at = firstKeyIndex(command, args);
  const { name } = stats.of(command);
  if (at === undefined) activity.about(name);
  else activity.about(name, args.bytes, args.starts[at], args.ends[at]);
}

/** For a command that has turned out to be slow. */
export function blame(cause: Cause, command: CommandRow, args: Args): void {
  const at = firstKeyIndex(command, args);
  // The commands of an EXEC have announced themselves.
  if (command.runs === 'queue') activity.blame(cause);
  else activity.blame(cause, at === undefined ? EMPTY : args.at(at));
}
