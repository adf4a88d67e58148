/** CLIENT: information about connections, and control over them. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import { killClients, listClients } from './client-kill.ts';
import { clientLine, redirectOf } from '../dispatch/client-list.ts';
import { CLOSING_PAUSE_MS } from '../schema/closing-pause.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { BAD_CLIENT_NAME, clientName } from './connection.ts';
import { CommandError } from '../commands/errors.ts';
import { NO_REPLY, OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import { INT64_MIN } from '../commands/number.ts';
import {
  ADMIN,
  container,
  integerOf,
  OPEN,
  plainRow,
  type PlainRow,
  syntaxError,
  wrongSubcommand,
} from './server-row.ts';
import { setCaching, setTracking, trackingInfo } from './tracking.ts';

function info(_view: View, args: Args, { client, server }: ServerContext): Reply {
  return new VerbatimReply('txt', `${clientLine(server, client, args)}\n`);
}

function setName(_view: View, args: Args, { client }: ServerContext): Reply {
  client.name = clientName(args, 2);
  return OK;
}

/** As Redis 7.2. */
function setInfo(_view: View, args: Args, { client }: ServerContext): Reply {
  const attribute = args.upper(2);
  if (attribute !== 'LIB-NAME' && attribute !== 'LIB-VER') {
    throw new CommandError(`ERR Unrecognized option '${args.text(2)}'`);
  }
  const value = args.text(3);
  if (/[^!-~]/.test(value)) throw new CommandError(BAD_CLIENT_NAME.replace('Client names', attribute.toLowerCase()));
  if (attribute === 'LIB-NAME') client.libraryName = value;
  else client.libraryVersion = value;
  return OK;
}

/** As in Valkey, an unknown capability is ignored. */
function announce(_view: View, args: Args, { client }: ServerContext): Reply {
  for (let i = 2; i < args.count; i++) if (args.upper(i) === 'REDIRECT') client.followsRedirects = true;
  return OK;
}

function pause(_view: View, args: Args, { server }: ServerContext): Reply | Promise<Reply> {
  const timeoutMs = integerOf(
    args,
    2,
    'ERR timeout is not an integer or out of range',
    INT64_MIN,
    Number.MAX_SAFE_INTEGER,
  );
  if (timeoutMs < 0) throw new CommandError('ERR timeout is negative');
  if (args.count > 4) throw wrongSubcommand(args);
  const mode = args.count === 4 ? args.upper(3) : 'ALL';
  if (mode !== 'ALL' && mode !== 'WRITE') throw new CommandError('ERR CLIENT PAUSE mode must be WRITE or ALL');
  if (mode === 'WRITE' && timeoutMs === CLOSING_PAUSE_MS) return server.closure.begin().then(() => OK);
  server.pause.begin(mode === 'ALL' ? 'all' : 'write', server.env.clock.wallMs() + timeoutMs);
  return OK;
}

function unpause(_view: View, _args: Args, { server }: ServerContext): Reply | Promise<Reply> {
  server.pause.end();
  return server.closure.end()?.then(() => OK) ?? OK;
}

function reply(_view: View, args: Args, { client }: ServerContext): Reply {
  switch (args.upper(2)) {
    case 'ON':
      client.connection.setReplyMode('on');
      return OK;
    case 'OFF':
      client.connection.setReplyMode('off');
      return NO_REPLY;
    case 'SKIP':
      if (client.connection.replyMode !== 'off') client.connection.setReplyMode('skip');
      return NO_REPLY;
    default:
      throw syntaxError();
  }
}

function unblock(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count > 4) throw wrongSubcommand(args);
  if (args.count === 4 && args.upper(3) !== 'TIMEOUT' && args.upper(3) !== 'ERROR') {
    throw new CommandError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  }
  const id = integerOf(args, 2, 'ERR value is not an integer or out of range', INT64_MIN);
  const client = server.clients.get(id);
  const withError = args.count === 4 && args.upper(3) === 'ERROR';
  return client !== undefined && server.blocked.unblock(client, withError) ? 1 : 0;
}

/** ON or OFF in argument 2. */
function onOff(args: Args): boolean {
  const word = args.upper(2);
  if (word !== 'ON' && word !== 'OFF') throw syntaxError();
  return word === 'ON';
}

function noEvict(_view: View, args: Args, { client }: ServerContext): Reply {
  client.noEvict = onOff(args);
  return OK;
}

function noTouch(_view: View, args: Args, { client }: ServerContext): Reply {
  client.noTouch = onOff(args);
  return OK;
}

const own: readonly PlainRow[] = [
  {
    name: 'id',
    arity: 2,
    flags: OPEN,
    since: '5.0.0',
    summary: 'Returns the id of this connection.',
    run: (_, _args, { client }) => client.id,
  },
  {
    name: 'info',
    arity: 2,
    tips: ['nondeterministic_output'],
    flags: OPEN,
    since: '6.2.0',
    summary: 'Returns information about this connection.',
    run: info,
  },
  {
    name: 'getname',
    arity: 2,
    flags: OPEN,
    since: '2.6.9',
    summary: 'Returns the name of this connection.',
    run: (_, _args, { client }) => (client.name === '' ? null : client.name),
  },
  {
    name: 'setname',
    arity: 3,
    syntax: 'connection-name',
    flags: OPEN,
    since: '2.6.9',
    summary: 'Names this connection.',
    run: setName,
  },
  {
    name: 'setinfo',
    arity: 4,
    syntax: '(LIB-NAME libname|LIB-VER libver)',
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    flags: OPEN,
    since: '7.2.0',
    summary: 'Sets the name or the version of the client library.',
    run: setInfo,
  },
  {
    name: 'capa',
    arity: -3,
    syntax: 'capability...',
    flags: [...OPEN, 'allow_busy'],
    since: '8.0.0',
    summary: 'Announces capabilities of the client.',
    run: announce,
  },
  {
    name: 'reply',
    arity: 3,
    syntax: '(ON|OFF|SKIP)',
    flags: OPEN,
    since: '3.2.0',
    summary: 'Turns replies to this connection on or off, or skips the next.',
    run: reply,
  },
  {
    name: 'tracking',
    arity: -3,
    syntax: '(ON|OFF) [REDIRECT client-id:i] [PREFIX prefix].. [BCAST] [OPTIN] [OPTOUT] [NOLOOP]',
    flags: OPEN,
    since: '6.0.0',
    summary: 'Turns invalidation messages for client-side caching on or off.',
    run: setTracking,
  },
  {
    name: 'trackinginfo',
    arity: 2,
    flags: OPEN,
    since: '6.2.0',
    summary: 'Returns the tracking settings of this connection.',
    run: trackingInfo,
  },
  {
    name: 'caching',
    arity: 3,
    syntax: '(YES|NO)',
    flags: OPEN,
    since: '6.0.0',
    summary: 'Sets whether the keys of the next command are tracked.',
    run: setCaching,
  },
  {
    name: 'getredir',
    arity: 2,
    flags: OPEN,
    since: '6.0.0',
    summary: "Returns the connection that receives this one's invalidation messages.",
    run: (_view, _args, { client }) => redirectOf(client),
  },
  {
    name: 'no-touch',
    arity: 3,
    syntax: '(ON|OFF)',
    flags: OPEN,
    since: '7.2.0',
    summary: 'Accepted but ignored: access times are not tracked.',
    run: noTouch,
  },
];

const others: readonly PlainRow[] = [
  {
    name: 'list',
    arity: -2,
    syntax: '[TYPE (NORMAL|MASTER|REPLICA|PUBSUB)] [ID {client-id:i...}]',
    tips: ['nondeterministic_output'],
    flags: ADMIN,
    since: '2.4.0',
    summary: 'Lists the open connections.',
    complexity: 'O(N) for N connections',
    run: listClients,
  },
  {
    name: 'kill',
    arity: -3,
    syntax:
      '(ip-port|([ID client-id:i]|[TYPE (NORMAL|MASTER|SLAVE|REPLICA|PUBSUB)]|[USER username]|[ADDR ip-port]|[LADDR ip-port]|[SKIPME yes-or-no])...)',
    flags: ADMIN,
    since: '2.4.0',
    summary: 'Closes connections.',
    complexity: 'O(N) for N connections',
    run: killClients,
  },
  {
    name: 'pause',
    arity: -3,
    syntax: 'timeout:i [WRITE|ALL]',
    flags: ADMIN,
    since: '3.0.0',
    summary: 'Pauses all commands, or only writes, for a time.',
    run: pause,
  },
  {
    name: 'unpause',
    arity: 2,
    flags: ADMIN,
    since: '6.2.0',
    summary: 'Ends CLIENT PAUSE.',
    complexity: 'O(N) for N waiting commands',
    run: unpause,
  },
  {
    name: 'unblock',
    arity: -3,
    syntax: 'client-id:i [TIMEOUT|ERROR]',
    flags: ADMIN,
    since: '5.0.0',
    summary: 'Unblocks a blocked connection.',
    run: unblock,
  },
  {
    name: 'no-evict',
    arity: 3,
    syntax: '(ON|OFF)',
    flags: ADMIN,
    since: '7.0.0',
    summary: 'Accepted but ignored: connections are never evicted.',
    run: noEvict,
  },
];

export const clientCommands: readonly ServerCommand[] = [
  container({
    name: 'client',
    group: 'connection',
    since: '2.4.0',
    summary: 'Manages client connections.',
    categories: ['connection'],
    subcommands: [...own, ...others].map((row) => plainRow('connection', { ...row, categories: ['connection'] })),
    help: [
      'ID',
      '    Return the id of this connection.',
      'INFO',
      '    Return information about this connection.',
      'LIST [TYPE <NORMAL|MASTER|REPLICA|PUBSUB>] [ID <id> [<id> ...]]',
      '    Return the open connections, one per line.',
      'GETNAME | SETNAME <name>',
      '    Return or set the name of this connection.',
      'SETINFO <LIB-NAME|LIB-VER> <value>',
      '    Set the name or the version of the client library.',
      'KILL <ip:port>',
      'KILL <option> <value> [<option> <value> ...]',
      '    Close connections: ID <id>, ADDR <ip:port>, LADDR <ip:port>, TYPE <type>, USER <name>, SKIPME <YES|NO>.',
      '    Also MAXAGE, IDLE, NAME, LIB-NAME, LIB-VER, DB, IP, FLAGS, CAPA, and NOT-<option>. LIST takes the same options.',
      'CAPA <capability> [<capability> ...]',
      '    Announce capabilities of the client.',
      'PAUSE <milliseconds> [WRITE|ALL] | UNPAUSE',
      '    Pause or resume commands.',
      'REPLY <ON|OFF|SKIP>',
      '    Control the replies to this connection.',
      'UNBLOCK <id> [TIMEOUT|ERROR]',
      '    Unblock a blocked connection.',
      'NO-EVICT <ON|OFF> | NO-TOUCH <ON|OFF>',
      '    Accepted but ignored.',
      'TRACKING <ON|OFF> [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]',
      'TRACKINGINFO | CACHING <YES|NO> | GETREDIR',
      '    Send invalidation messages to this or another connection when keys that it has read change.',
    ],
  }),
];
