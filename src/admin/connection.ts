/** PING ECHO AUTH HELLO SELECT QUIT RESET READONLY READWRITE ASKING: commands about the client's own connection. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { Client } from '../dispatch/client.ts';
import { isGuest } from '../dispatch/sentinel-port.ts';
import { modeFor } from './sentinel.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, SYNTAX_ERROR, wrongArity } from '../commands/errors.ts';
import { databaseAt } from '../commands/key-row.ts';
import { parseInt64 } from '../commands/number.ts';
import { DEFAULT_USER } from '../dispatch/acl/acl-users.ts';
import { authenticate, isOpenToAll } from './password.ts';
import { MapReply, OK, PONG, type Reply, SimpleString } from '../commands/reply.ts';
import { EARLY, FAST, plainRow, type PlainRow } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { forgetTransaction } from '../dispatch/transaction.ts';

const NO_PASSWORD_CONFIGURED =
  'ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?';
const HELLO_WITHOUT_AUTH =
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time';
export const BAD_CLIENT_NAME = 'ERR Client names cannot contain spaces, newlines or special characters.';

function ping(_view: View, args: Args, { client }: ServerContext): Reply {
  if (args.count > 2) throw new CommandError(wrongArity('ping'));
  if (client.subscriptions !== undefined && client.protocol === 2) return ['pong', args.count === 1 ? '' : args.at(1)];
  return args.count === 1 ? PONG : args.at(1);
}

function auth(_view: View, args: Args, { client, server }: ServerContext): Reply {
  if (args.count > 3) throw new CommandError(SYNTAX_ERROR);
  if (args.count === 2 && isOpenToAll(server)) throw new CommandError(NO_PASSWORD_CONFIGURED);
  const user = args.count === 2 ? DEFAULT_USER : args.utf8(1);
  authenticate(server, client, user, args.at(args.count - 1), args.text(0));
  return OK;
}

/** The options of HELLO besides the protocol. */
interface HelloOptions {
  auth: { readonly user: string; readonly password: Uint8Array } | undefined;
  name: string | undefined;
}

function helloOptions(args: Args): HelloOptions {
  const options: HelloOptions = { auth: undefined, name: undefined };
  for (let i = 2; i < args.count; i++) {
    const name = args.upper(i);
    if (name === 'AUTH' && i + 2 < args.count) {
      options.auth = { user: args.utf8(i + 1), password: args.at(i + 2) };
      i += 2;
    } else if (name === 'SETNAME' && i + 1 < args.count) {
      options.name = clientName(args, i + 1);
      i += 1;
    } else throw new CommandError(`ERR Syntax error in HELLO option '${args.text(i)}'`);
  }
  return options;
}

/** Argument i as a client name: printable ASCII without spaces. */
export function clientName(args: Args, i: number): string {
  const name = args.text(i);
  if (/[^!-~]/.test(name)) throw new CommandError(BAD_CLIENT_NAME);
  return name;
}

function hello(_view: View, args: Args, { client, server }: ServerContext): Reply {
  let { protocol } = client;
  if (args.count > 1) {
    const asked = parseInt64(args.bytes, args.starts[1] as number, args.ends[1] as number);
    if (asked === undefined) throw new CommandError('ERR Protocol version is not an integer or out of range');
    if (asked !== 2 && asked !== 3) throw new CommandError('NOPROTO unsupported protocol version');
    protocol = asked;
  }
  const options = helloOptions(args);
  if (options.auth !== undefined) authenticate(server, client, options.auth.user, options.auth.password, args.text(0));
  if (!client.authenticated && !isGuest(server.config, client)) throw new CommandError(HELLO_WITHOUT_AUTH);
  if (options.name !== undefined) client.name = options.name;
  client.protocol = protocol;
  client.connection.setProtocol(protocol);
  const mode = modeFor(server, client);
  return new MapReply([
    ['server', 'redis'],
    ['version', server.config.get('reported-redis-version')],
    ['proto', protocol],
    ['id', client.id],
    ['mode', mode],
    ...(mode === 'sentinel' ? [] : [['role', 'master'] as const]),
    ['modules', []],
  ]);
}

function select(_view: View, args: Args, { client, server }: ServerContext): Reply {
  client.database = databaseAt(args, 1, server.settings.databases);
  return OK;
}

function quit(_view: View, _args: Args, { client }: ServerContext): Reply {
  client.connection.closeAfterReply();
  return OK;
}

/** Resets the connection to its initial state. */
function resetClient(server: Server, client: Client): void {
  forgetTransaction(client);
  server.monitors.remove(client);
  server.pubsub.drop(client);
  server.tracking.end(client);
  client.connection.setReplyMode('on');
  client.connection.setProtocol(2);
  client.protocol = 2;
  client.database = 0;
  client.name = '';
  client.readonly = false;
  client.cluster.reset();
  client.noEvict = false;
  client.noTouch = false;
  server.users.logOut(client);
  const standard = server.users.find(DEFAULT_USER);
  if (standard !== undefined && isOpenToAll(server)) server.users.become(client, standard);
}

function reset(_view: View, _args: Args, { client, server }: ServerContext): Reply {
  resetClient(server, client);
  return new SimpleString('RESET');
}

/** Whether reads run at level `one` from now on; a lone node always returns the newest value. */
function setReadonly(readonly: boolean): ServerCommand['run'] {
  return (_view, _args, { client }) => {
    client.readonly = readonly;
    return OK;
  };
}

const rows: readonly PlainRow[] = [
  {
    name: 'ping',
    inPipeline: 'in-turn',
    arity: -1,
    isForSubscribers: true,
    syntax: '[message]',
    tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
    flags: ['fast'],
    since: '1.0.0',
    summary: 'Returns PONG, or the given message.',
    run: ping,
  },
  {
    name: 'echo',
    inPipeline: 'in-turn',
    arity: 2,
    syntax: 'message',
    flags: FAST,
    since: '1.0.0',
    summary: 'Returns the given message.',
    run: (_, args) => args.at(1),
  },
  {
    name: 'auth',
    arity: -2,
    syntax: '[username] password',
    flags: EARLY,
    since: '1.0.0',
    summary: 'Authenticates the connection.',
    complexity: 'O(N) for N passwords of the user',
    run: auth,
  },
  {
    name: 'hello',
    arity: -1,
    syntax: '[protover:i [(AUTH username password)] [SETNAME clientname]]',
    flags: EARLY,
    since: '6.0.0',
    summary: 'Chooses the protocol, and authenticates and names the connection.',
    run: hello,
  },
  {
    name: 'select',
    arity: 2,
    selectsDatabase: true,
    syntax: 'index:i',
    flags: FAST,
    since: '1.0.0',
    summary: 'Chooses the database of the connection.',
    run: select,
  },
  {
    name: 'quit',
    arity: -1,
    syntax: '',
    isForSubscribers: true,
    isNeverQueued: true,
    flags: EARLY,
    since: '1.0.0',
    summary: 'Closes the connection.',
    run: quit,
  },
  {
    name: 'reset',
    arity: 1,
    isForSubscribers: true,
    isNeverQueued: true,
    flags: EARLY,
    since: '6.2.0',
    summary: 'Resets the state of the connection.',
    run: reset,
  },
  {
    name: 'readonly',
    arity: 1,
    flags: FAST,
    since: '3.0.0',
    summary: 'Allows reads to be answered by a single replica.',
    run: setReadonly(true) as NonNullable<ServerCommand['run']>,
  },
  {
    name: 'readwrite',
    arity: 1,
    flags: FAST,
    since: '3.0.0',
    summary: 'Reverts READONLY.',
    run: setReadonly(false) as NonNullable<ServerCommand['run']>,
  },
  {
    name: 'asking',
    arity: 1,
    flags: ['fast'],
    since: '3.0.0',
    summary: 'Accepted for clients of Redis Cluster; changes nothing.',
    run: () => OK,
  },
];

export const connectionCommands: readonly ServerCommand[] = rows.map((row) =>
  plainRow('connection', { ...row, categories: ['connection'] }),
);
