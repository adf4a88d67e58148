/**
 * `rename-command`: a command that answers to another name, or to none. Clients and scripts see the new names; rules of
 * the ACL, INFO and other nodes know a command by its own.
 */

import { Args } from '../commands/args.ts';
import { ABSENT_COMMANDS } from './absent-commands.ts';

export class RenamedCommands {
  /** Name in lower case → the command's own. Undefined if no command has this name any more. */
  private readonly owner = new Map<string, string | undefined>();

  /** Throws an error for the operator if a command is not known: it would stay open. */
  constructor(renamed: ReadonlyMap<string, string>, isCommand: (name: string) => boolean) {
    for (const [command, name] of renamed) {
      if (!isCommand(command)) {
        if (ABSENT_COMMANDS.has(command)) continue;
        throw new Error(`rename-command ${command}: there is no such command`);
      }
      if (!this.owner.has(command)) this.owner.set(command, undefined);
      if (name === '') continue;
      const isFree = this.owner.has(name) ? this.owner.get(name) === undefined : !isCommand(name);
      if (!isFree) throw new Error(`rename-command ${command} ${name}: the command ${name} already exists`);
      this.owner.set(name, command);
    }
  }

  /** The command's own name. Returns undefined if no command is called so. */
  ownName(name: string): string | undefined {
    const lower = name.toLowerCase();
    return this.owner.has(lower) ? this.owner.get(lower) : lower;
  }

  /**
   * The request with the command's own name. If it is switched off, with a name that no command has: a zero byte ends
   * the name in errors, which so show what the client has sent.
   */
  withOwnName(args: Args): Args {
    const name = args.text(0).toLowerCase();
    if (!this.owner.has(name)) return args;
    const own = this.owner.get(name) ?? `${args.text(0)}\0`;
    return Args.ofList([own, ...args.words().slice(1)]);
  }
}
