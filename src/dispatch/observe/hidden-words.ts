/** Which arguments of a command are secrets, never shown by MONITOR, SLOWLOG or the log. */

import type { Args } from '../../commands/args.ts';
import { isSecretDirective } from '../../config/config.ts';
import type { RenamedCommands } from '../renamed-commands.ts';

const NONE: ReadonlySet<number> = new Set();

/** The longest name of a command that takes a secret, or wraps a command. */
const LONGEST_NAME = 'KV.EXPLAIN'.length;

/** What may follow the first word of a consistency level, as in `R 2 W 3`. */
const COUNTS = /^(?:\d+|[RW])$/;

/** `args` has the command's own name, but a command inside it is called as `renamed` says. */
export function hiddenWords(args: Args, renamed?: RenamedCommands): ReadonlySet<number> {
  if (args.length(0) > LONGEST_NAME) return NONE;
  let at = 0;
  let name = args.upper(0);
  for (let inner = innerAt(name, args, at); inner < args.count; inner = innerAt(name, args, at)) {
    at = inner;
    name = renamed?.ownName(args.text(at))?.toUpperCase() ?? args.upper(at);
  }
  return secretsOf(name, args, at);
}

/** Returns where the command begins that the one at `at` takes as its arguments, or Infinity if it takes none. */
export function innerAt(name: string, args: Args, at: number): number {
  switch (name) {
    case 'KV.EXPLAIN':
      return at + 1;
    case 'KV.WITH': {
      let inner = at + 2;
      while (inner < args.count && COUNTS.test(args.upper(inner))) inner++;
      return inner;
    }
    case 'ACL':
      return subcommandOf(args, at) === 'DRYRUN' ? at + 3 : Infinity;
    case 'COMMAND':
      return subcommandOf(args, at).startsWith('GETKEYS') ? at + 2 : Infinity;
    default:
      return Infinity;
  }
}

function secretsOf(name: string, args: Args, at: number): ReadonlySet<number> {
  switch (name) {
    case 'AUTH':
      return range(at + 1, args.count);
    case 'HELLO':
      return afterOption(args, at + 1, 'AUTH', 2);
    case 'MIGRATE':
      return new Set([...afterOption(args, at + 6, 'AUTH', 1), ...afterOption(args, at + 6, 'AUTH2', 2)]);
    case 'ACL':
      return subcommandOf(args, at) === 'SETUSER' ? range(at + 2, args.count) : NONE;
    case 'CONFIG':
      return subcommandOf(args, at) === 'SET' ? secretValues(args, at + 2) : NONE;
    default:
      return NONE;
  }
}

function subcommandOf(args: Args, at: number): string {
  return at + 1 < args.count ? args.upper(at + 1) : '';
}

function range(from: number, to: number): Set<number> {
  const indexes = new Set<number>();
  for (let i = from; i < to; i++) indexes.add(i);
  return indexes;
}

/** The arguments after each `option` from argument `from` on. */
function afterOption(args: Args, from: number, option: string, count: number): Set<number> {
  const indexes = new Set<number>();
  for (let i = from; i < args.count; i++) {
    if (args.upper(i) !== option) continue;
    for (let k = i + 1; k <= i + count && k < args.count; k++) indexes.add(k);
  }
  return indexes;
}

function secretValues(args: Args, from: number): Set<number> {
  const indexes = new Set<number>();
  for (let i = from; i + 1 < args.count; i += 2) if (isSecretDirective(args.text(i))) indexes.add(i + 1);
  return indexes;
}
