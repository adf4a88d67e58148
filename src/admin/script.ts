/** Commands for Lua scripts: EVAL and variants, SCRIPT. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { CommandDoc, CommandTip, KeyFinder } from '../commands/command.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, NOT_AN_INTEGER } from '../commands/errors.ts';
import { parseInt64, parseSafeInteger } from '../commands/number.ts';
import { OK, type Reply, SimpleString } from '../commands/reply.ts';
import { luaTexts, luaWord } from '../dispatch/scripts/lua-text.ts';
import type { CachedScript, ScriptCache } from '../dispatch/scripts/script-cache.ts';
import { SYNC, usage } from '../commands/syntax-words.ts';

const HELP = [
  'SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:',
  'DEBUG (YES|SYNC|NO)',
  '    Always refused: the script debugger is not supported.',
  'EXISTS <sha1> [<sha1> ...]',
  '    Return information about the existence of the scripts in the script cache.',
  'FLUSH [ASYNC|SYNC]',
  '    Remove all scripts from the cache.',
  'KILL',
  '    Kill the running script, if it has not written anything. KV.KILL kills any script.',
  'LOAD <script>',
  '    Load a script into the script cache without executing it.',
  'SHOW <sha1>',
  '    Return the source of a cached script.',
  'HELP',
  '    Print this help.',
];

/** The keys counted by argument 2, which follow it. */
export const COUNTED_KEYS: KeyFinder = {
  range: { first: 0, last: 0, step: 0 },
  find: (args) => {
    const count = args.count < 3 ? 0 : parseSafeInteger(args.bytes, args.starts[2] as number, args.ends[2] as number);
    if (!(count > 0 && count <= args.count - 3)) return [];
    const indexes: number[] = [];
    for (let i = 0; i < count; i++) indexes.push(3 + i);
    return indexes;
  },
};

export function scriptDoc(summary: string, since: string, complexity: string): CommandDoc {
  return { summary, since, group: 'scripting', complexity };
}

function evalCommand(words: string, summary: string, since: string, isReadOnly: boolean): ServerCommand {
  const { name, syntax } = usage(words);
  const isBySha = name.startsWith('evalsha');
  return {
    name,
    arity: -3,
    syntax,
    flags: [
      ...(isReadOnly ? (['readonly'] as const) : []),
      'noscript',
      'stale',
      'skip_monitor',
      'no_mandatory_keys',
      'movablekeys',
    ],
    keys: COUNTED_KEYS,
    access: isReadOnly ? 'read' : 'transaction',
    runs: isBySha ? 'digest' : 'script',
    meetsOtherRows: 'perhaps',
    categories: ['scripting'],
    doc: scriptDoc(summary, since, 'Depends on the script that is executed.'),
    run: (view, args, context) => evaluate(view, args, context, isBySha, isReadOnly),
  };
}

const AT_ALL_NODES: readonly CommandTip[] = ['request_policy:all_nodes', 'response_policy:all_succeeded'];

const scriptSubcommands: readonly ServerCommand[] = [
  subcommand('debug (YES|SYNC|NO)', 3, 'Always refused: the script debugger is not supported.', '3.2.0', (args) => {
    if (!['YES', 'SYNC', 'NO'].includes(args.upper(2))) throw new CommandError('ERR Use SCRIPT DEBUG YES/SYNC/NO');
    if (args.upper(2) === 'NO') return OK;
    throw new CommandError('ERR SCRIPT DEBUG is not supported: there is no script debugger');
  }),
  {
    ...subcommand('exists sha1...', -3, 'Checks which scripts are in the cache.', '2.6.0', exists),
    tips: ['request_policy:all_shards', 'response_policy:agg_logical_and'],
  },
  { ...subcommand(`flush ${SYNC}`, -2, 'Removes all scripts from the cache.', '2.6.0', flush), tips: AT_ALL_NODES },
  {
    ...subcommand(
      'kill',
      2,
      'Kills the running script, if it has not written anything.',
      '2.6.0',
      (_args, { server }) => server.busy.kill('script'),
    ),
    flags: ['noscript', 'allow_busy'],
    tips: ['request_policy:all_shards', 'response_policy:one_succeeded'],
  },
  {
    ...subcommand('load script', 3, 'Compiles a script and caches it.', '2.6.0', load),
    flags: ['noscript', 'stale'],
    tips: AT_ALL_NODES,
  },
  {
    ...subcommand('show sha1', 3, 'Returns the source of a cached script.', '8.0.0', show),
    flags: ['noscript', 'stale'],
  },
  {
    ...subcommand('help', 2, 'Describes the subcommands of SCRIPT.', '5.0.0', () =>
      HELP.map((line) => new SimpleString(line)),
    ),
    flags: ['loading', 'stale'],
  },
];

export const scriptCommands: readonly ServerCommand[] = [
  evalCommand('eval script numkeys:i [key]... [arg]...', 'Runs a Lua script.', '2.6.0', false),
  evalCommand('evalsha sha1 numkeys:i [key]... [arg]...', 'Runs a cached Lua script by its SHA1.', '2.6.0', false),
  evalCommand('eval_ro script numkeys:i [key]... [arg]...', 'Runs a read-only Lua script.', '7.0.0', true),
  evalCommand(
    'evalsha_ro sha1 numkeys:i [key]... [arg]...',
    'Runs a cached read-only Lua script by its SHA1.',
    '7.0.0',
    true,
  ),
  {
    name: 'script',
    arity: -2,
    flags: [],
    access: 'none',
    categories: [],
    doc: scriptDoc('Manages the script cache.', '2.6.0', 'Depends on subcommand.'),
    subcommands: scriptSubcommands,
  },
  {
    name: 'kv.kill',
    arity: 1,
    flags: ['admin', 'noscript', 'no_multi', 'allow_busy'],
    access: 'none',
    categories: ['scripting'],
    doc: scriptDoc(
      'Kills the running script or function, even if it has written, and discards its writes.',
      '1.0.0',
      'O(1)',
    ),
    run: (_view, _args, { server }) => server.busy.killWithWrites(),
  },
];

function subcommand(
  words: string,
  arity: number,
  summary: string,
  since: string,
  run: (args: Args, context: ServerContext) => Reply | Promise<Reply>,
): ServerCommand {
  return {
    ...usage(words),
    arity,
    flags: ['noscript'],
    access: 'none',
    categories: ['scripting'],
    doc: scriptDoc(summary, since, 'O(N) for N scripts or bytes of a script'),
    run: (_view, args, context) => run(args, context),
  };
}

function evaluate(view: View, args: Args, context: ServerContext, isBySha: boolean, isReadOnly: boolean): Reply {
  const { scripts } = context.server;
  const resumed = scripts.runner.resume(view);
  if (resumed !== undefined) return resumed;
  scripts.runner.begin(view, args, context);
  const keyCount = keyCountOf(args);
  const script = isBySha ? findByDigest(scripts, luaWord(args, 1)) : scripts.loadWord(args, 1);
  if (script === undefined) throw new CommandError('NOSCRIPT No matching script. Please use EVAL.');
  const keys = luaTexts(args, 3, 3 + keyCount);
  const argv = luaTexts(args, 3 + keyCount, args.count);
  const { flags = [] } = script;
  const call = { view, context, isReadOnly: isReadOnly || flags.includes('no-writes'), flags };
  return scripts.runner.run(script, call, keys, argv);
}

/** Clients mostly write the digest as we do. */
function findByDigest(scripts: ScriptCache, digest: string): CachedScript | undefined {
  return scripts.find(digest) ?? scripts.find(digest.toLowerCase());
}

function keyCountOf(args: Args): number {
  const count = parseInt64(args.bytes, args.starts[2] as number, args.ends[2] as number);
  if (count === undefined) throw new CommandError(NOT_AN_INTEGER);
  if (count > args.count - 3) throw new CommandError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new CommandError("ERR Number of keys can't be negative");
  return Number(count);
}

function exists(args: Args, { server }: ServerContext): Reply | Promise<Reply> {
  const { scripts, rows } = server;
  const names = Array.from({ length: args.count - 2 }, (_, i) => args.text(2 + i).toLowerCase());
  if (rows?.isShared === true) return scripts.exchange.exist(names);
  return names.map((name) => Number(scripts.has(name)));
}

function show(args: Args, { server: { scripts, rows } }: ServerContext): Reply | Promise<Reply> {
  const name = args.text(2).toLowerCase();
  const source = (): Reply => scripts.find(name)?.body ?? new CommandError('NOSCRIPT No matching script.').reply;
  const fetching = rows?.isShared === true ? scripts.exchange.bringOne(name) : undefined;
  return fetching === undefined ? source() : fetching.then(source);
}

function load(args: Args, { server }: ServerContext): Reply | Promise<Reply> {
  const { scripts, rows } = server;
  const { sha, body } = scripts.keep(args.at(2));
  return rows?.isShared === true ? scripts.exchange.spread(body).then(() => sha) : sha;
}

function flush(args: Args, { server }: ServerContext): Reply | Promise<Reply> {
  if (args.count > 3 || (args.count === 3 && !['ASYNC', 'SYNC'].includes(args.upper(2)))) {
    throw new CommandError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  }
  const { scripts, rows } = server;
  scripts.flush();
  return rows?.isShared === true ? scripts.exchange.flushOthers().then(() => OK) : OK;
}
