/** Builders for rows of the table that connection and server commands share. */

import { CommandError, SYNTAX_ERROR } from '../commands/errors.ts';
import type { Args } from '../commands/args.ts';
import type { CommandFlag, KeyFinder, KeyRange, Run, Command } from '../commands/command.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { clampToSafe, parseInt64 } from '../commands/number.ts';
import { type Reply, SimpleString } from '../commands/reply.ts';

export interface PlainRow<C = ServerContext> extends Pick<
  ServerCommand,
  | 'syntax'
  | 'keyFlags'
  | 'events'
  | 'tips'
  | 'isNeverQueued'
  | 'inPipeline'
  | 'isForSubscribers'
  | 'selectsDatabase'
  | 'tellsMisses'
  | 'changesPrefixAt'
> {
  readonly name: string;
  readonly arity: number;
  readonly flags: readonly CommandFlag[];
  readonly summary: string;
  readonly since: string;
  readonly complexity?: string;
  readonly categories?: readonly string[];
  readonly keys?: KeyRange | KeyFinder;
  readonly needsAllKeys?: NonNullable<ServerCommand['needsAllKeys']>;
  readonly run: Run<C>;
}

/** A command that touches no row, or only reads, as `access` says. */
export function plainRow<C = ServerContext>(
  group: string,
  row: PlainRow<C>,
  access: ServerCommand['access'] = 'none',
): Command<C> {
  const { summary, since, complexity = 'O(1)', categories = [], keys, ...rest } = row;
  return {
    ...rest,
    ...(keys === undefined ? {} : { keys }),
    access,
    categories,
    doc: { summary, since, group, complexity },
  };
}

export const FAST: readonly CommandFlag[] = ['loading', 'stale', 'fast'];
export const ADMIN: readonly CommandFlag[] = ['admin', 'noscript', 'loading', 'stale'];
export const OPEN: readonly CommandFlag[] = ['noscript', 'loading', 'stale'];
export const EARLY: readonly CommandFlag[] = ['noscript', 'loading', 'stale', 'fast', 'no_auth', 'allow_busy'];

/** A command that only has subcommands: CONFIG, CLIENT. */
export function container<C = ServerContext>(options: {
  name: string;
  group: string;
  since: string;
  summary: string;
  categories?: readonly string[];
  subcommands: readonly Command<C>[];
  help: readonly string[];
}): Command<C> {
  const { name, group, since, summary, categories = [] } = options;
  const upper = name.toUpperCase();
  const lines = [
    `${upper} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`,
    ...options.help,
    'HELP',
    '    Prints this help.',
  ].map((line) => new SimpleString(line));
  const help = plainRow<C>(group, {
    name: 'help',
    arity: 2,
    flags: ['loading', 'stale'],
    categories,
    since,
    summary: `Lists the subcommands of ${upper}.`,
    run: () => lines,
  });
  return {
    name,
    arity: -2,
    flags: [],
    access: 'none',
    categories: [],
    doc: { summary, since, group, complexity: 'Depends on the subcommand.' },
    subcommands: [...options.subcommands, help],
  };
}

/** Argument i as an integer within the limits, else throws the error; beyond 2^53 it counts as 2^53 − 1. */
export function integerOf(
  args: Args,
  i: number,
  message: string,
  min: number | bigint = 0,
  max = Number.MAX_SAFE_INTEGER,
): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < min) throw new CommandError(message);
  const clamped = clampToSafe(value);
  if (clamped > max) throw new CommandError(message);
  return clamped;
}

export function syntaxError(): CommandError {
  return new CommandError(SYNTAX_ERROR);
}

/** The error for a subcommand with a wrong number of arguments, where Redis has no better one. */
export function wrongSubcommand(args: Args): CommandError {
  return new CommandError(
    `ERR unknown subcommand or wrong number of arguments for '${args.text(1).slice(0, 128)}'. Try ${args.upper(0)} HELP.`,
  );
}

/** A handler that answers every call with the same error. */
export function refusing(message: string): Run<ServerContext> {
  return (): Reply => {
    throw new CommandError(message);
  };
}
