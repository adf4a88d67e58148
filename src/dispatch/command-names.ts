/** Finds commands by the full names that clients use, such as `config|get`, after `rename-command`. */

import type { AnyCommand } from './client.ts';
import { RenamedCommands } from './renamed-commands.ts';

interface CommandNames {
  /** Undefined if no command is renamed. */
  readonly renamed: RenamedCommands | undefined;
  readonly find: (fullName: string) => AnyCommand | undefined;
}

export function commandNames(commands: readonly AnyCommand[], renames: ReadonlyMap<string, string>): CommandNames {
  const byName = new Map<string, AnyCommand>();
  for (const command of commands) {
    byName.set(command.name, command);
    for (const sub of command.subcommands ?? []) byName.set(`${command.name}|${sub.name}`, sub);
  }
  if (renames.size === 0) return { renamed: undefined, find: (name) => byName.get(name.toLowerCase()) };
  const renamed = new RenamedCommands(renames, (name) => byName.has(name));
  const find = (fullName: string): AnyCommand | undefined => {
    const [name = '', ...sub] = fullName.toLowerCase().split('|');
    return byName.get([renamed.ownName(name), ...sub].join('|'));
  };
  return { renamed, find };
}
