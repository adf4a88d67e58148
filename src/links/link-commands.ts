/** KV.LINK: the links between this centre and others. */

import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { MapReply, OK, type Reply } from '../commands/reply.ts';
import { type HostPort, parseHostPort } from '../config/cluster-options.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { LinkControl, LinkStatus } from '../dispatch/link-control.ts';
import type { ServerCommand, ServerContext } from '../admin/server-command.ts';
import { ADMIN, container, plainRow, type PlainRow } from '../admin/server-row.ts';

/** Names appear in INFO and in the labels of metrics. */
const NAME = /^[\w.-]{1,64}$/;

const MAX_ADDRESSES = 64;

/** A command that changes the links takes effect at once, so it cannot be part of a transaction. */
const CHANGING = [...ADMIN, 'no_multi'] as const;

/** Other centres prove `link-secret` instead of a password. Their calls are binary, and frequent. */
const OF_CENTRES = ['noscript', 'loading', 'stale', 'no_auth', 'no_multi', 'skip_monitor', 'skip_slowlog'] as const;

function controlOf({ server }: ServerContext): LinkControl {
  if (server.links === undefined) throw new CommandError('ERR this node has no links');
  return server.links;
}

function nameAt(args: Args, i: number): string {
  const name = args.text(i);
  if (!NAME.test(name)) throw new CommandError('ERR the name of a centre has 1 to 64 letters, digits, or . - _');
  return name;
}

async function add(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const name = nameAt(args, 2);
  if (args.count - 3 > MAX_ADDRESSES) throw new CommandError(`ERR a link has at most ${MAX_ADDRESSES} addresses`);
  const addresses: HostPort[] = [];
  for (let i = 3; i < args.count; i++) {
    const address = parseHostPort(args.text(i));
    if (address === undefined) throw new CommandError('ERR an address has the form host:port');
    addresses.push(address);
  }
  await controlOf(context).add(name, addresses);
  return OK;
}

function directing(direct: (control: LinkControl, args: Args) => Promise<void>): PlainRow['run'] {
  return async (_view, args, context) => {
    await direct(controlOf(context), args);
    return OK;
  };
}

async function list(_view: View, _args: Args, context: ServerContext): Promise<Reply> {
  return (await controlOf(context).status())?.links.map(linkReply) ?? [];
}

async function status(_view: View, _args: Args, context: ServerContext): Promise<Reply> {
  const centre = await controlOf(context).status();
  return new MapReply([
    ['name', centre?.name ?? null],
    ['id', centre?.id ?? null],
    ['floor-age-ms', centre?.floorAgeMs ?? null],
    ['floor-held-by', centre?.holders ?? []],
    ['links', centre?.links.map(linkReply) ?? []],
  ]);
}

function linkReply(link: LinkStatus): Reply {
  return new MapReply([
    ['name', link.name],
    ['id', link.id],
    ['state', link.state],
    ['error', link.error ?? null],
    ['addresses', link.addresses],
    ['unsent-keys', link.unsentKeys],
    ['lag-ms', link.lagMs],
    ['sent-keys', link.sentKeys],
    ['received-keys', link.receivedKeys],
    ['conflicts', link.conflicts],
    ['rtt-ms', link.rttMs],
    ['comparing', link.comparing],
  ]);
}

const ROWS: readonly Omit<PlainRow, 'since'>[] = [
  {
    name: 'add',
    arity: -4,
    syntax: 'name address...',
    flags: CHANGING,
    summary: 'Links this centre with another, or changes the name and addresses of a link.',
    run: add,
  },
  {
    name: 'forget',
    arity: 3,
    syntax: 'name',
    flags: CHANGING,
    summary: 'Removes a centre from all linked centres, for good.',
    run: directing((control, args) => control.forget(nameAt(args, 2))),
  },
  {
    name: 'pause',
    arity: 3,
    syntax: 'name',
    flags: CHANGING,
    summary: 'Stops exchanging keys with a centre.',
    run: directing((control, args) => control.pause(nameAt(args, 2), true)),
  },
  {
    name: 'resume',
    arity: 3,
    syntax: 'name',
    flags: CHANGING,
    summary: 'Resumes a link after KV.LINK PAUSE.',
    run: directing((control, args) => control.pause(nameAt(args, 2), false)),
  },
  {
    name: 'compare',
    arity: 2,
    flags: CHANGING,
    summary: 'Compares the linked keys with every linked centre, and sends those that differ.',
    run: directing((control) => control.compare()),
  },
  { name: 'list', arity: 2, flags: ADMIN, summary: 'Returns the state and the lag of each link.', run: list },
  { name: 'status', arity: 2, flags: ADMIN, summary: 'Returns this centre, its floor and its links.', run: status },
  {
    name: 'hello',
    arity: 4,
    syntax: 'version nonce',
    flags: OF_CENTRES,
    summary: 'An internal command that opens a connection between centres.',
    run: (_view, args, context) => controlOf(context).receiver.hello(context.client, args.text(2), args.at(3)),
  },
  {
    name: 'prove',
    arity: 3,
    syntax: 'proof',
    flags: OF_CENTRES,
    summary: 'An internal command by which a centre proves that it knows link-secret.',
    run: (_view, args, context) => {
      controlOf(context).receiver.prove(context.client, args.at(2));
      return OK;
    },
  },
  {
    name: 'call',
    arity: 3,
    syntax: 'message',
    flags: OF_CENTRES,
    summary: 'An internal command that carries a message between centres.',
    run: (_view, args, context) => {
      controlOf(context).receiver.call(context.client, args.at(2));
      return OK;
    },
  },
];

export const linkCommands: readonly ServerCommand[] = [
  container({
    name: 'kv.link',
    group: 'server',
    since: '0.1.0',
    summary: 'Manages the links between this centre and others.',
    subcommands: ROWS.map((row) => plainRow('server', { ...row, since: '0.1.0' })),
    help: [
      'ADD <name> <host>:<port> [<host>:<port> ...]',
      '    Links this centre with the one whose clients connect at these addresses.',
      'LIST',
      '    Returns the state, the unsent keys, the lag and the conflicts of each link.',
      'STATUS',
      '    Returns the identity of this centre, its floor, what holds the floor, and its links.',
      'PAUSE <name>',
      '    Stops exchanging keys with a centre, in both directions.',
      'RESUME <name>',
      '    Resumes a paused link.',
      'COMPARE',
      '    Compares the linked keys with every linked centre now, and sends those that differ.',
      'FORGET <name>',
      '    Removes a centre from all linked centres. It can only be linked again without its data.',
    ],
  }),
];
