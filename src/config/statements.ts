/**
 * Directives that are not options. They take effect at startup and may appear several times. CONFIG GET does not show
 * them, and CONFIG REWRITE keeps their lines.
 */

import type { Directive } from './config-file.ts';
import { OptionError } from './option.ts';

/** `user <name> <rules>`, in the syntax of ACL SETUSER. */
export interface UserLine {
  readonly place: string;
  readonly name: string;
  readonly rules: readonly string[];
}

const NO_MODULES = 'Redis modules are not supported; JSON and search are built in';

/** Options of the modules that come with Redis 8, and those of others, `module.option`. */
const MODULE_OPTION = /^(?:bf|cf|search|ts)-[a-z0-9_-]+$|^[a-z0-9_-]+\.[a-z0-9._-]+$/;

export class Statements {
  /** `rename-command`: maps a command to its new name, in lower case. An empty name disables the command. */
  readonly renamed = new Map<string, string>();
  readonly users: UserLine[] = [];

  /** Takes a directive. Returns false if it is none of these. Throws `OptionError`. */
  take({ place, name, words }: Directive): boolean {
    // A third word that begins with # is a comment, which Redis wants on a line of its own.
    if (name === 'rename-command') this.rename(words[2]?.startsWith('#') === true ? words.slice(0, 2) : words);
    else if (name === 'user') this.users.push(userOf(place, words));
    else if (name === 'sentinel') {
      throw new OptionError('this is a Redis Sentinel configuration; a Kvorum cluster needs no Sentinel');
    } else return insteadOf(name) !== undefined;
    return true;
  }

  private rename(words: readonly string[]): void {
    const [command, to] = words;
    if (command === undefined || to === undefined || words.length !== 2) {
      throw new OptionError('usage: rename-command COMMAND newname, or "" to disable the command');
    }
    if (to !== '' && !/^[\x21-\x7e]+$/.test(to)) throw new OptionError('the new name must be one ASCII word');
    this.renamed.set(command.toLowerCase(), to.toLowerCase());
  }
}

function userOf(place: string, words: readonly string[]): UserLine {
  const [name, ...rules] = words;
  if (name === undefined || name === '') throw new OptionError('usage: user NAME RULES, as in ACL SETUSER');
  return { place, name, rules };
}

/** Returns what happens instead of a statement that has no effect, or undefined for any other name. */
export function insteadOf(name: string): string | undefined {
  return name === 'loadmodule' || name === 'loadmodule-ex' || MODULE_OPTION.test(name) ? NO_MODULES : undefined;
}

export const STATEMENT_NAMES: readonly string[] = ['include', 'loadmodule', 'rename-command', 'user'];
