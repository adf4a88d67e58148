/** COMMAND: the command table itself, for clients. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import { categoriesOf } from '../commands/categories.ts';
import { commandDoc } from './command-docs.ts';
import { commandInfo } from './command-info.ts';
import type { AnyCommand } from '../dispatch/client.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import { globMatches } from '../util/glob.ts';
import { keyFlagsOfCall } from '../commands/key-flags.ts';
import { MapReply, type Reply, SetReply, SimpleString } from '../commands/reply.ts';
import { container, plainRow, type PlainRow, syntaxError } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { keyIndexes } from '../commands/table.ts';
import { isOfModule } from './modules.ts';

const FLAGS = ['loading', 'stale'] as const;

/** Every command with its full name and container, subcommands after their container. */
function* named(
  server: Server,
): Generator<readonly [name: string, command: AnyCommand, container: string | undefined]> {
  for (const command of server.commands) {
    yield [command.name, command, undefined];
    for (const sub of command.subcommands ?? []) yield [`${command.name}|${sub.name}`, sub, command.name];
  }
}

/** The commands named by arguments 2 and on, `undefined` for unknown ones; without arguments all except subcommands. */
function asked(server: Server, args: Args): (readonly [AnyCommand, string | undefined] | undefined)[] {
  if (args.count === 2) return server.commands.map((command) => [command, undefined]);
  return Array.from({ length: args.count - 2 }, (_, i) => {
    const name = args.text(i + 2).toLowerCase();
    const command = server.findCommand(name);
    const bar = name.indexOf('|');
    return command === undefined ? undefined : [command, bar < 0 ? undefined : name.slice(0, bar)];
  });
}

function info(_view: View, args: Args, { server }: ServerContext): Reply {
  return asked(server, args).map((found) => (found === undefined ? null : commandInfo(found[0], found[1])));
}

function docs(_view: View, args: Args, { server }: ServerContext): Reply {
  return new MapReply(
    asked(server, args).flatMap((found) => (found === undefined ? [] : [commandDoc(found[0], found[1])])),
  );
}

function list(_view: View, args: Args, { server }: ServerContext): Reply {
  const all = [...named(server)];
  if (args.count === 2) return all.map(([name]) => name);
  if (args.count !== 5 || args.upper(2) !== 'FILTERBY') throw syntaxError();
  const value = args.text(4).toLowerCase();
  switch (args.upper(3)) {
    case 'MODULE':
      return all.filter(([name]) => isOfModule(name, value)).map(([name]) => name);
    case 'ACLCAT':
      return all.filter(([, command]) => categoriesOf(command).includes(value)).map(([name]) => name);
    case 'PATTERN': {
      const pattern = Buffer.from(value, 'latin1');
      return all.filter(([name]) => globMatches(pattern, Buffer.from(name))).map(([name]) => name);
    }
    default:
      throw syntaxError();
  }
}

interface KeysOf {
  readonly command: AnyCommand;
  readonly words: Args;
  readonly keys: readonly number[];
}

/** The command given in arguments 2 and on, with its arguments and the indexes of its keys. */
function keysOf(server: Server, args: Args): KeysOf {
  const words = args.from(2);
  const name = words.text(0);
  const container = server.findCommand(name);
  const hasSubcommands = container?.subcommands !== undefined && words.count > 1;
  const fullName = (hasSubcommands ? `${name}|${words.text(1)}` : name).toLowerCase();
  const command = server.findCommand(fullName);
  if (command === undefined || name.includes('|')) throw new CommandError('ERR Invalid command specified');
  if (command.keys === undefined) throw new CommandError('ERR The command has no key arguments');
  if (command.arity > 0 ? words.count !== command.arity : words.count < -command.arity) {
    throw new CommandError('ERR Invalid number of arguments specified for command');
  }
  return { command, words, keys: keyIndexes(command, words) };
}

function getKeys(_view: View, args: Args, { server }: ServerContext): Reply {
  const { words, keys } = keysOf(server, args);
  return keys.map((i) => words.at(i));
}

function getKeysAndFlags(_view: View, args: Args, { server }: ServerContext): Reply {
  const { command, words, keys } = keysOf(server, args);
  return keys.map((i, position) => {
    const flags = keyFlagsOfCall(command, words, position).map((flag) => new SimpleString(flag));
    return [words.at(i), new SetReply(flags)];
  });
}

const rows: readonly PlainRow[] = [
  {
    name: 'count',
    arity: 2,
    flags: FLAGS,
    since: '2.8.13',
    summary: 'Returns the number of commands.',
    run: (_view, _args, { server }) => server.commands.length,
  },
  {
    name: 'info',
    arity: -2,
    syntax: '[command-name]...',
    tips: ['nondeterministic_output_order'],
    flags: FLAGS,
    since: '2.8.13',
    summary: 'Returns the arity, flags and key positions of commands.',
    complexity: 'O(N) for N commands',
    run: info,
  },
  {
    name: 'docs',
    arity: -2,
    syntax: '[command-name]...',
    tips: ['nondeterministic_output_order'],
    flags: FLAGS,
    since: '7.0.0',
    summary: 'Returns the documentation of commands.',
    complexity: 'O(N) for N commands',
    run: docs,
  },
  {
    name: 'list',
    arity: -2,
    syntax: '[FILTERBY (MODULE module-name|ACLCAT category|PATTERN pattern:p)]',
    tips: ['nondeterministic_output_order'],
    flags: FLAGS,
    since: '7.0.0',
    summary: 'Lists the command names.',
    complexity: 'O(N) for N commands',
    run: list,
  },
  {
    name: 'getkeys',
    arity: -4,
    syntax: '',
    flags: FLAGS,
    since: '2.8.13',
    summary: 'Extracts the keys from a full command.',
    complexity: 'O(N) for N arguments',
    run: getKeys,
  },
  {
    name: 'getkeysandflags',
    arity: -4,
    syntax: '',
    flags: FLAGS,
    since: '7.0.0',
    summary: 'Extracts the keys and their access flags from a full command.',
    complexity: 'O(N) for N arguments',
    run: getKeysAndFlags,
  },
];

const group = container({
  name: 'command',
  group: 'server',
  since: '2.8.13',
  summary: 'Describes the commands of the server.',
  categories: ['connection'],
  subcommands: rows.map((row) => plainRow('server', { ...row, categories: ['connection'] })),
  help: [
    '(no subcommand)',
    '    Return arity, flags and keys of all commands.',
    'COUNT',
    '    Return the number of commands.',
    'INFO [<command> ...]',
    '    Return arity, flags and keys of these commands, or of all.',
    'DOCS [<command> ...]',
    '    Return the documentation of these commands, or of all.',
    'LIST [FILTERBY MODULE <name> | ACLCAT <category> | PATTERN <pattern>]',
    '    Return the names of the commands.',
    'GETKEYS <command> [<arg> ...] | GETKEYSANDFLAGS <command> [<arg> ...]',
    '    Return the keys in a full command.',
  ],
});

export const commandCommands: readonly ServerCommand[] = [
  {
    ...group,
    arity: -1,
    tips: ['nondeterministic_output_order'],
    flags: FLAGS,
    categories: ['connection'],
    run: (_view, _args, { server }) => server.commands.map((command) => commandInfo(command)),
  },
];
