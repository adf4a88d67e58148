/**
 * Commands about the server that cover all shards of a machine when they arrive at its client port (docs/shards.md). The
 * shard that has the connection runs the command, has the supervisor run it at the others, and combines the replies. At a
 * shard port they cover that shard alone, because Redis Cluster clients ask every shard themselves.
 */

import { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { ErrorReply, isArray, OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import type { Client } from '../dispatch/client.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import type { MachineShard, ShardReply } from '../dispatch/machine.ts';
import { isStandIn, standInFor } from '../dispatch/no-connection.ts';
import type { Server } from '../dispatch/server-state.ts';
import { bytesOf } from '../util/bytes.ts';
import { withOtherFollowers } from './follower-fields.ts';
import { asksFor } from './info.ts';
import { sumInfo } from './info-sums.ts';
import { isReadyCheck } from './sentinel.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { listText, sumSlowlog } from './slowlog-sums.ts';

interface Rule {
  /** Whether the command waits for a shard however long that takes, as an order must. */
  readonly waits: boolean;
  /** What the others run instead of the client's command. */
  readonly words?: readonly Uint8Array[];
  isLocal?(client: Client, args: Args): boolean;
  combine(own: Reply, others: readonly ShardReply[], args: Args): Reply;
}

/** By the command's full name. */
export type Rules = Readonly<Record<string, Rule>>;

/** Returns undefined if the client's commands cover no other node. */
type OthersOf = (context: ServerContext) => Pick<MachineShard, 'runOnOthers'> | undefined;

export const ALL_SUCCEED: Rule = {
  waits: true,
  combine(own, others) {
    const failed = others.find((reply) => reply.kind === 'error');
    return own instanceof ErrorReply || failed === undefined ? own : new ErrorReply(failed.text);
  },
};

/** The old form of CLIENT KILL replies with OK or an error instead of a number. */
export const COUNTED: Rule = {
  waits: false,
  combine(own, others) {
    if (typeof own !== 'number') return others.some(({ kind }) => kind === 'done') ? OK : own;
    return others.reduce((sum, reply) => sum + (reply.kind === 'number' ? reply.value : 0), own);
  },
};

function textsOf(replies: readonly ShardReply[]): string[] {
  return replies.flatMap((reply) => (reply.kind === 'text' ? [reply.text] : []));
}

export function joining(join: (texts: readonly string[], args: Args) => string): Rule {
  return {
    waits: false,
    combine(own, others, args) {
      const texts = textsOf(others);
      // INFO at `sentinel-port` is a bulk string.
      if (typeof own === 'string') return join([own, ...texts], args);
      return own instanceof VerbatimReply ? new VerbatimReply(own.format, join([own.text, ...texts], args)) : own;
    },
  };
}

/** Each new connection of ioredis sends an INFO, and needs no totals. A guest at `sentinel-port` may not see them. */
export function isLocalInfo(client: Client, args: Args): boolean {
  return asksFor(args, 'shard') || isReadyCheck(client) || !client.authenticated;
}

const rulesOf = ({ supervisorId }: MachineShard): Rules => ({
  info: {
    ...joining((texts) => sumInfo(texts, supervisorId)),
    isLocal: isLocalInfo,
  },
  role: {
    waits: false,
    words: ['info', 'replication'].map((word) => bytesOf(word)),
    isLocal: (client) => !client.authenticated,
    combine: (own, others) => withOtherFollowers(own, textsOf(others)),
  },
  'client|list': joining((texts) => texts.join('')),
  'client|kill': COUNTED,
  'client|unblock': COUNTED,
  'client|pause': ALL_SUCCEED,
  'client|unpause': ALL_SUCCEED,
  'slowlog|get': { waits: false, combine: (own, others, args) => sumSlowlog(own, textsOf(others), args) },
  'slowlog|len': COUNTED,
  'slowlog|reset': ALL_SUCCEED,
  'config|resetstat': ALL_SUCCEED,
  save: ALL_SUCCEED,
  bgsave: ALL_SUCCEED,
  bgrewriteaof: ALL_SUCCEED,
});

/** Returns the rows with which a shard replaces these. */
export function acrossShards(rows: readonly ServerCommand[], shard: MachineShard): ServerCommand[] {
  return across(rows, rulesOf(shard), ({ client }) =>
    isStandIn(client) || client.connection.portKind.isShard ? undefined : shard,
  );
}

export function across(rows: readonly ServerCommand[], rules: Rules, othersOf: OthersOf, prefix = ''): ServerCommand[] {
  return rows.map((row) => {
    const { name, run, subcommands } = row;
    if (subcommands !== undefined) return { ...row, subcommands: across(subcommands, rules, othersOf, `${name}|`) };
    const rule = rules[prefix + name];
    return rule === undefined || run === undefined ? row : { ...row, run: runEverywhere(run, rule, othersOf) };
  });
}

type Handler = NonNullable<ServerCommand['run']>;

function runEverywhere(run: Handler, rule: Rule, othersOf: OthersOf): Handler {
  return (view, args, context) => {
    const nodes = othersOf(context);
    if (nodes === undefined || rule.isLocal?.(context.client, args) === true) return run(view, args, context);
    const words = Array.from({ length: args.count }, (_, i) => Uint8Array.from(args.at(i)));
    const replies = [
      orError(() => run(view, args, context)),
      nodes.runOnOthers(rule.words ?? words, rule.waits),
    ] as const;
    return Promise.all(replies).then(([own, others]) => rule.combine(own, others, Args.ofList(words)));
  };
}

/** Runs a command that a client has sent to another shard or machine, which has checked the client's permissions. */
export async function runForShard(
  server: Server,
  { table }: Dispatcher,
  words: readonly Uint8Array[],
): Promise<ShardReply> {
  const args = Args.ofList(words);
  const run = table.resolve(args)?.run;
  if (run === undefined) return { kind: 'error', text: 'ERR another node does not know the command' };
  const { context } = standInFor(server, { isResp3: false, database: 0 });
  const reply = await orError(() => run(server.keyspace.newView(), args, context));
  if (reply instanceof ErrorReply) return { kind: 'error', text: reply.message };
  if (reply instanceof VerbatimReply) return { kind: 'text', text: reply.text };
  if (isArray(reply)) return { kind: 'text', text: listText(reply) };
  return typeof reply === 'number' ? { kind: 'number', value: reply } : { kind: 'done' };
}

async function orError(run: () => Reply | Promise<Reply>): Promise<Reply> {
  try {
    return await run();
  } catch (thrown) {
    if (thrown instanceof CommandError) return new ErrorReply(thrown.message);
    throw thrown;
  }
}
