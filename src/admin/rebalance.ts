/** KV.REBALANCE, with which an operator watches and steers the moves of slots (repl/topology/rebalance-control.ts). */

import { machineOf } from '../cluster/machines.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { DoubleReply, ErrorReply, MapReply, OK, type Reply } from '../commands/reply.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { memoryBytes } from '../config/option.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Preview, RebalanceControl } from '../repl/topology/rebalance-control.ts';
import { groupBy } from '../util/arrays.ts';
import { facadeOf, topologyErrorReply, unknownNode } from './cluster.ts';
import { parseLayoutChange } from './rebalance-words.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { ADMIN, container, plainRow, type PlainRow } from './server-row.ts';

function topologyOf(context: ServerContext): Topology {
  const { topology } = facadeOf(context);
  if (topology === undefined) throw new CommandError('ERR this node has not joined a cluster yet');
  return topology;
}

function status(_view: View, _args: Args, context: ServerContext): Promise<Reply> {
  const { members, replicas, scatter, steering } = topologyOf(context);
  const addressesOf = (ids: readonly number[]): string[] =>
    members.filter(({ id }) => ids.includes(id)).map((member) => formatHostPort(member));
  return facadeOf(context)
    .rebalance.progress.fetch()
    .then(
      ({ rebalancer, report }) =>
        new MapReply([
          ['state', report.state],
          ['rebalancer', addressesOf([rebalancer])[0] ?? ''],
          ['replicas', replicas],
          ['slots-total', report.slotsTotal],
          ['slots-left', report.slotsLeft],
          ['bytes-total', report.bytesMoved + report.bytesLeft],
          ['bytes-moved', report.bytesMoved],
          ['bytes-per-second', report.bytesPerSecond],
          ['seconds-left', report.secondsLeft ?? null],
          ['limit', steering.limit],
          ['waits-for', addressesOf(report.waitsFor)],
          ['scatter-width', scatter.width],
        ]),
      topologyErrorReply,
    );
}

function plan(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const { topology, change, strangers } = parseLayoutChange(args, topologyOf(context), { mayAdd: true });
  const { rebalance } = facadeOf(context);
  return ifReplaced(context, strangers, () => rebalance.preview(topology, change).then(planReply, topologyErrorReply));
}

function apply(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const { change, strangers } = parseLayoutChange(args, topologyOf(context), { mayAdd: false });
  const { rebalance } = facadeOf(context);
  return ifReplaced(context, strangers, () => rebalance.apply(change).then(() => OK, topologyErrorReply));
}

/** Runs a command that drains nodes which are no members, provided that the cluster has replaced them by itself. */
async function ifReplaced(context: ServerContext, ids: readonly string[], run: () => Promise<Reply>): Promise<Reply> {
  const replaced = ids.length === 0 ? [] : await facadeOf(context).replaced.known();
  const unknown = ids.find((id) => !replaced.some(({ identity }) => identity === id.toLowerCase()));
  return unknown === undefined ? await run() : new ErrorReply(unknownNode(unknown).message);
}

function listReplaced(_view: View, _args: Args, context: ServerContext): Promise<Reply> {
  const nowMs = context.server.env.clock.wallMs();
  return facadeOf(context)
    .replaced.read()
    .then((list) =>
      list.map(
        ({ identity, address, weight, successor, atMs, isConfirmed }) =>
          new MapReply([
            ['id', identity],
            ['address', address],
            ['weight', new DoubleReply(weight)],
            ['successor', successor],
            ['age-seconds', Math.max(0, Math.floor((nowMs - atMs) / 1000))],
            ['confirmed', Number(isConfirmed)],
          ]),
      ),
    );
}

function planReply({ topology, slots, bytes, members }: Preview): Reply {
  const { limit } = topology.steering;
  const nodes = [...groupBy(members, ({ member }) => machineOf(member)).values()].map((shards) => {
    const { member } = shards[0] as Preview['members'][number];
    const sum = (field: 'slotsNow' | 'slotsAfter' | 'bytesIn'): number =>
      shards.reduce((all, each) => all + each[field], 0);
    return new MapReply([
      ['address', formatHostPort(member)],
      ['weight', new DoubleReply(member.weight)],
      ['rack', member.rack],
      ['slots-now', sum('slotsNow')],
      ['slots-after', sum('slotsAfter')],
      ['bytes-in', Math.round(sum('bytesIn'))],
    ]);
  });
  return new MapReply([
    ['replicas', topology.replicas],
    ['slots', slots],
    ['bytes', Math.round(bytes)],
    ['seconds', limit === 0 ? null : Math.ceil(bytes / limit)],
    ['nodes', nodes],
    ['scatter-width', topology.scatter.width],
  ]);
}

function steering(steer: (control: RebalanceControl, args: Args) => Promise<void>): PlainRow['run'] {
  return (_view, args, context) => {
    topologyOf(context);
    return steer(facadeOf(context).rebalance, args).then(() => OK, topologyErrorReply);
  };
}

function limitIn(args: Args): number {
  const limit = memoryBytes(args.text(2));
  if (limit === undefined) throw new CommandError('ERR the limit is in bytes per second, such as 50mb, or 0 for none');
  return limit;
}

function leave(_view: View, _args: Args, context: ServerContext): Promise<Reply> {
  topologyOf(context);
  return facadeOf(context).leaving.begin();
}

const CHANGES = 'REPLICAS replicas:i|SCATTER-WIDTH width:i|{WEIGHT node weight:d}|{RACK node rack}';

const ROWS: readonly Omit<PlainRow, 'flags' | 'since'>[] = [
  { name: 'status', arity: 2, summary: 'Returns the progress of rebalancing.', run: status },
  {
    name: 'plan',
    arity: -2,
    syntax: `[${CHANGES}|{ADD address [CENTRE centre] [SHARDS shards:i]}]...`,
    summary: 'Returns what would move after the given changes, and changes nothing.',
    complexity: 'O(N) for N slots',
    run: plan,
  },
  {
    name: 'apply',
    arity: -4,
    syntax: `(${CHANGES})...`,
    summary: 'Changes the replication factor, scatter width, weights and racks in one step.',
    run: apply,
  },
  { name: 'pause', arity: 2, summary: 'Stops all moves of slots.', run: steering((control) => control.pause()) },
  { name: 'resume', arity: 2, summary: 'Lets slots move again.', run: steering((control) => control.resume()) },
  {
    name: 'cancel',
    arity: 2,
    summary: 'Undoes the changes that started the current rebalance.',
    run: steering((control) => control.cancel()),
  },
  {
    name: 'limit',
    arity: 3,
    syntax: 'bytes-per-second',
    summary: 'Limits the rate at which the cluster moves data.',
    run: steering((control, args) => control.limit(limitIn(args))),
  },
  { name: 'leave', arity: 2, summary: 'Prepares this node for its removal from the cluster.', run: leave },
  {
    name: 'replaced',
    arity: 2,
    summary: 'Lists the members that the cluster has replaced by itself.',
    run: listReplaced,
  },
];

export const rebalanceCommand: ServerCommand = container({
  name: 'kv.rebalance',
  group: 'cluster',
  since: '1.0.0',
  summary: 'Shows and steers the moves of slots between nodes.',
  subcommands: ROWS.map((row) => plainRow('cluster', { ...row, flags: ADMIN, since: '1.0.0' })),
  help: [
    'STATUS',
    '    Returns the slots and bytes that have moved and are left, the rate and the time left.',
    'PLAN [REPLICAS <n>] [SCATTER-WIDTH <n>] [WEIGHT <node> <weight>] [RACK <node> <rack>] [ADD <host:port> [CENTRE <name>] [SHARDS <n>]] ...',
    '    Returns what would move after these changes, and changes nothing.',
    'APPLY [REPLICAS <n>] [SCATTER-WIDTH <n>] [WEIGHT <node> <weight>] [RACK <node> <rack>] ...',
    '    Makes these changes in one step. A node is given by its id or its address.',
    'PAUSE',
    '    Stops all moves until RESUME.',
    'RESUME',
    '    Lets slots move again.',
    'CANCEL',
    '    Returns to the replication factor, scatter width, weights and racks from before the current rebalance.',
    'LIMIT <bytes-per-second>',
    '    Limits all moves together, for example to 50mb. 0 removes the limit.',
    'LEAVE',
    '    Makes this node take no more writes that only it would store. Returns how many keys still have such writes.',
    'REPLACED',
    '    Lists the members that the cluster has replaced by itself.',
  ],
});
