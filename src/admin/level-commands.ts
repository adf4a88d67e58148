/**
 * Commands by which clients choose consistency: KV.LEVEL, KV.WITH, KV.ORDER, KV.TOKEN, KV.POLICY, KV.EXPLAIN, KV.LEDGER.
 *
 * A node without a cluster accepts them too: with one copy every level is the same. A cluster of one node refuses
 * levels that ask for more replicas.
 */

import { bytesOf, compareBytes } from '../util/bytes.ts';
import { levelText, ONE, QUORUM } from '../repl/coordinator/level.ts';
import { MAX_LEDGER_ENTRIES } from '../repl/eventual/ledger.ts';
import { versionText } from '../keyspace/versions/version.ts';
import { leadingBytes } from '../keyspace/cells/string-pieces.ts';
import { rowType } from '../keyspace/rows/head.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import { decodeRowState } from '../keyspace/state/row-state.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { SessionToken } from '../repl/eventual/session-token.ts';
import type { View } from '../keyspace/rows/view.ts';
import { orderOf } from '../routing/pipeline/pipeline-order.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, wrongArity } from '../commands/errors.ts';
import { enableFeature } from '../commands/features.ts';
import { levelAt } from './level-words.ts';
import { optionName, syntaxError } from '../commands/options.ts';
import { policyAt, policyReply } from './policy-words.ts';
import { MapReply, OK, type Reply } from '../commands/reply.ts';
import { container, FAST, integerOf, plainRow, type PlainRow } from './server-row.ts';
import { LEVEL, REPLICAS } from '../commands/syntax-words.ts';
import { isOnlyAdditive, type Policy, withoutFollowers } from '../schema/policy.ts';
import type { Server } from '../dispatch/server-state.ts';

const NO_CLUSTER = 'ERR this node is not in a cluster';

/** KV.LEVEL [level | DEFAULT] */
function level(_view: View, args: Args, { client, server }: ServerContext): Reply {
  if (args.count === 1) {
    const named = client.cluster.level;
    const level = levelText(named ?? server.rows?.levels.defaultLevel ?? QUORUM);
    // READONLY concerns reads only, and a level chosen by the connection takes precedence.
    return client.readonly && named === undefined ? `${levelText(ONE)} for reads, ${level} for changes` : level;
  }
  if (args.count === 2 && args.text(1).toLowerCase() === 'default') {
    client.cluster.choose(undefined);
    return OK;
  }
  const { level: wanted, next } = levelAt(args, 1);
  if (next !== args.count) throw syntaxError();
  client.cluster.choose(wanted);
  return OK;
}

/** KV.ORDER [ALL | SLOT | DEFAULT] */
function order(_view: View, args: Args, { client, server }: ServerContext): Reply {
  if (args.count === 1) return orderOf(client, server.config.get('cluster-pipeline-order'));
  const wanted = args.text(1).toLowerCase();
  if (args.count > 2 || (wanted !== 'all' && wanted !== 'slot' && wanted !== 'default')) throw syntaxError();
  client.cluster.order = wanted === 'default' ? undefined : wanted;
  return OK;
}

const WITH = 'KV.WITH';

/** Whether the argument is the name by which clients call KV.WITH. */
function isWithAt(args: Args, at: number, { renamed }: Server): boolean {
  if (renamed !== undefined) return renamed.ownName(args.text(at))?.toUpperCase() === WITH;
  return args.length(at) === WITH.length && args.upper(at) === WITH;
}

/** The arguments of the inner command of KV.WITH; notes the level at the client. Throws `CommandError`. */
function unwrapWith(args: Args, { client, server }: ServerContext): Args {
  let at = 0;
  // Of nested KV.WITHs the innermost counts. The dispatcher would recurse for each of them.
  do {
    const { level: wanted, next } = levelAt(args, at + 1);
    if (next >= args.count) throw new CommandError(wrongArity('kv.with'));
    client.cluster.once = wanted;
    at = next;
  } while (at + 2 < args.count && isWithAt(args, at, server));
  return args.from(at);
}

/** KV.TOKEN [token] */
function token(_view: View, args: Args, { client }: ServerContext): Reply {
  const { session } = client.cluster;
  if (args.count === 1) return session.encode();
  const other = SessionToken.decode(args.text(1));
  if (other === undefined) throw new CommandError('ERR invalid session token; use one returned by KV.TOKEN');
  session.join(other);
  return OK;
}

/** KV.LEDGER [COUNT n | RESET] */
function ledger(_view: View, args: Args, { server }: ServerContext): Reply {
  const kept = server.ledger;
  if (args.count === 2 && optionName(args, 1) === 'RESET') {
    kept.clear();
    return OK;
  }
  if (args.count !== 1 && (args.count !== 3 || optionName(args, 1) !== 'COUNT')) throw syntaxError();
  const limit = args.count === 3 ? integerOf(args, 2, 'ERR COUNT must be a number', 0, MAX_LEDGER_ENTRIES) : 10;
  return kept
    .entries(limit)
    .map(
      (entry) =>
        new MapReply([
          ['key', keyOfHead(Buffer.from(entry.row, 'latin1'))],
          ['database', entry.row.charCodeAt(2)],
          ['time', entry.atMs],
          ['level', entry.level],
          ['version', versionText(entry.version)],
          ['newer', entry.newer === undefined ? null : versionText(entry.newer)],
          ['value', valueOf(entry.state)],
          ...(entry.field === undefined ? [] : [['field', bytesOf(entry.field)] as const]),
        ]),
    );
}

function valueOf(state: Uint8Array | undefined): Reply {
  if (state === undefined) return null;
  try {
    const { type, value } = decodeRowState(state);
    return (type === rowType.PIECED_STRING ? leadingBytes(value) : value).slice();
  } catch (thrown) {
    if (thrown instanceof DamagedError) return null;
    throw thrown;
  }
}

// --- KV.POLICY -------------------------------------------------------------------------------------------------------

export async function changePolicies(
  server: Server,
  change: (before: readonly Policy[]) => readonly Policy[],
): Promise<Reply> {
  await server.links?.recordPolicies();
  if (server.rows !== undefined) return await server.rows.changePolicies(change);
  await server.localPolicies.change(change);
  return OK;
}

async function setPolicy(_view: View, args: Args, { server }: ServerContext): Promise<Reply> {
  const policy = policyAt(args, 2);
  const { conflict, evictable, ordered, changes, prefix: _prefix, ...others } = policy;
  const isStandalone = server.rows === undefined;
  // Without replicas, a policy can only link keys with other centres, make them evictable or ordered,
  // record their changes, or exempt a longer prefix.
  if (isStandalone && Object.keys(others).length > 0) throw new CommandError(NO_CLUSTER);
  if (changes === true) await enableFeature(server.keyspace.features, 'change-feed');
  if (ordered === true) await enableFeature(server.keyspace.features, 'ordered-prefixes');
  if (conflict === 'crdt' || (isStandalone && !isOnlyAdditive(policy)))
    await enableFeature(server.keyspace.features, 'linked');
  if (evictable === true) await enableFeature(server.keyspace.features, 'evictable-prefixes');
  return await changePolicies(server, (before) => [...before.filter((each) => each.prefix !== policy.prefix), policy]);
}

async function deletePolicy(_view: View, args: Args, { server }: ServerContext): Promise<Reply> {
  const prefix = args.text(2);
  let removed = 0;
  const reply = await changePolicies(server, (before) => {
    const after = before.filter((each) => each.prefix !== prefix);
    removed = before.length - after.length;
    return after;
  });
  return reply === OK ? removed : reply;
}

export function policiesOf({ rows, keyspace }: Server): readonly Policy[] {
  return rows?.levels.policies ?? keyspace.linkedKeys.policies;
}

function getPolicy(_view: View, args: Args, { server }: ServerContext): Reply {
  const policy = policiesOf(server).find((each) => each.prefix === args.text(2));
  return policy === undefined ? null : policyReply(policy);
}

function listPolicies(_view: View, _args: Args, { server }: ServerContext): Reply {
  const policies = withoutFollowers(policiesOf(server));
  policies.sort((a, b) => compareBytes(Buffer.from(a.prefix, 'latin1'), Buffer.from(b.prefix, 'latin1')));
  return policies.map(policyReply);
}

// --- KV.EXPLAIN ------------------------------------------------------------------------------------------------------

async function explain(_view: View, args: Args, { client, server }: ServerContext): Promise<Reply> {
  if (server.rows === undefined) throw new CommandError(NO_CLUSTER);
  return await server.rows.explain(client, args.from(1).copy());
}

const POLICY_ROWS: readonly PlainRow[] = [
  {
    name: 'set',
    arity: -4,
    syntax: `prefix [LEVEL (${LEVEL})] ${REPLICAS} [CONFLICT (REGISTER|SIBLINGS|CRDT)] [TTL milliseconds:i] [EVICTABLE] [ORDERED] [CHANGES]`,
    flags: ['admin'],
    since: '0.1.0',
    summary: 'Sets the policy of the keys with a prefix: LEVEL, R, W, CONFLICT, TTL, EVICTABLE, ORDERED, CHANGES.',
    run: setPolicy,
  },
  {
    name: 'get',
    arity: 3,
    syntax: 'prefix',
    flags: FAST,
    since: '0.1.0',
    summary: 'Returns the policy of a prefix.',
    run: getPolicy,
  },
  { name: 'list', arity: 2, flags: FAST, since: '0.1.0', summary: 'Returns all policies.', run: listPolicies },
  {
    name: 'del',
    arity: 3,
    syntax: 'prefix',
    flags: ['admin'],
    since: '0.1.0',
    summary: 'Removes a policy.',
    run: deletePolicy,
  },
];

const rows: readonly PlainRow[] = [
  {
    name: 'kv.level',
    arity: -1,
    syntax: `[${LEVEL}|(${REPLICAS})|DEFAULT]`,
    flags: FAST,
    since: '0.1.0',
    summary: 'Returns or sets the consistency level of the connection.',
    run: level,
  },
  {
    name: 'kv.order',
    arity: -1,
    syntax: '[ALL|SLOT|DEFAULT]',
    flags: FAST,
    since: '0.1.0',
    summary:
      'Returns or sets which pipelined commands of the connection take effect in order: all, or those of one slot.',
    run: order,
  },
  {
    name: 'kv.token',
    arity: -1,
    syntax: '[token]',
    flags: FAST,
    since: '0.1.0',
    summary: 'Returns the session token of the connection, or adopts the token of another session.',
    run: token,
  },
  {
    name: 'kv.ledger',
    arity: -1,
    syntax: '[COUNT count:i|RESET]',
    flags: FAST,
    since: '0.1.0',
    summary: 'Lists the writes that last-write-wins discarded, newest first.',
    needsAllKeys: () => 'NOPERM this user has no permissions to read all keys, whose values the ledger shows',
    run: ledger,
  },
  {
    name: 'kv.explain',
    arity: -2,
    syntax: 'command [arg]...',
    flags: ['no_multi', 'noscript'],
    since: '0.1.0',
    summary:
      'Runs a single-key command and reports its route, its level and the version on each replica. ' +
      'Other commands are not run.',
    run: explain,
  },
];

export const levelCommands: readonly ServerCommand[] = [
  ...rows.map((row) => plainRow('connection', { ...row, categories: ['connection'] })),
  {
    ...plainRow('connection', {
      name: 'kv.with',
      arity: -3,
      syntax: `(${LEVEL}|(${REPLICAS})) command [arg]...`,
      flags: FAST,
      since: '0.1.0',
      summary: 'Runs one command at the given consistency level.',
      categories: ['connection'],
      run: () => {
        throw new CommandError('ERR KV.WITH cannot be used here');
      },
    }),
    unwrap: unwrapWith,
  },
  container({
    name: 'kv.policy',
    group: 'server',
    since: '0.1.0',
    summary: 'Manages the policies of key prefixes.',
    subcommands: POLICY_ROWS.map((row) => plainRow('server', row)),
    help: [
      'SET <prefix> [LEVEL <level>] [R <owners>] [W <owners>] [CONFLICT register|siblings|crdt] [TTL <ms>] [EVICTABLE] [ORDERED] [CHANGES]',
      '    Sets the policy of the keys with this prefix; the longest matching prefix applies.',
      'GET <prefix>',
      '    Returns the policy of a prefix.',
      'LIST',
      '    Returns all policies.',
      'DEL <prefix>',
      '    Removes a policy; returns the number removed.',
    ],
  }),
];
