/** KV.REPAIR: how this node's rows compare with those of the other replicas. */

import { SLOT_COUNT } from '../schema/slot.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { MapReply, OK, type Reply } from '../commands/reply.ts';
import type { SlotRange } from '../repl/replica/slot-list.ts';
import type { RangeReport, RepairControl } from '../repl/repair/repair-control.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { ADMIN, container, plainRow, type PlainRow } from './server-row.ts';

const WRONG_SLOTS = 'ERR slots are numbers from 0 to 16383, or ranges as in 0-1023';

function controlOf({ server }: ServerContext): RepairControl {
  if (server.repair === undefined || server.cluster === undefined) {
    throw new CommandError('ERR this node is not in a cluster');
  }
  return server.repair;
}

function status(_view: View, _args: Args, context: ServerContext): Reply {
  const report = controlOf(context).report();
  const { asked } = report;
  return new MapReply([
    ['state', report.isPaused ? 'paused' : asked === undefined ? 'in the background' : 'at once'],
    ['oldest-comparison-seconds', seconds(report.oldestMs)],
    ['asked-percent', asked === undefined ? null : Math.floor((100 * asked.done) / Math.max(1, asked.total))],
    ['asked-seconds-left', asked?.leftMs === undefined ? null : seconds(asked.leftMs)],
    ['rows-differed', report.rowsDiffered],
    ['rows-brought', report.rowsBrought],
    ['rows-purged', report.rowsPurged],
    ['purge-waits-for', [...report.purgeWaitsFor]],
    ['ranges', report.ranges.map(rangeReply)],
  ]);
}

function rangeReply({ slots, ageMs, rowsDiffered, waitsFor }: RangeReport): Reply {
  return new MapReply([
    ['slots', `${slots.from}-${slots.end - 1}`],
    ['compared-seconds-ago', ageMs === undefined ? null : seconds(ageMs)],
    ['rows-differed', rowsDiffered],
    ['waits-for', [...waitsFor]],
  ]);
}

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}

/** KV.REPAIR START [slot | from-to]... */
function start(_view: View, args: Args, context: ServerContext): Reply {
  const control = controlOf(context);
  const slots: SlotRange[] = [];
  for (let i = 2; i < args.count; i++) slots.push(slotsAt(args.text(i)));
  control.begin(slots.length === 0 ? [{ from: 0, end: SLOT_COUNT }] : slots);
  return OK;
}

/** Throws `CommandError`. */
function slotsAt(text: string): SlotRange {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text);
  const from = Number(match?.[1] ?? SLOT_COUNT);
  const last = Number(match?.[2] ?? from);
  if (from > last || last >= SLOT_COUNT) throw new CommandError(WRONG_SLOTS);
  return { from, end: last + 1 };
}

function directing(direct: (control: RepairControl) => void): PlainRow['run'] {
  return (_view, _args, context) => {
    direct(controlOf(context));
    return OK;
  };
}

const ROWS: readonly Omit<PlainRow, 'flags' | 'since'>[] = [
  {
    name: 'status',
    arity: 2,
    summary: 'Returns when this node was last compared with the other replicas.',
    run: status,
  },
  {
    name: 'start',
    arity: -2,
    syntax: '[slot]...',
    summary: 'Starts an immediate repair of the given slots, or of all.',
    run: start,
  },
  {
    name: 'pause',
    arity: 2,
    summary: 'Pauses anti-entropy until KV.REPAIR RESUME.',
    run: directing((control) => control.pause(true)),
  },
  {
    name: 'resume',
    arity: 2,
    summary: 'Resumes anti-entropy after KV.REPAIR PAUSE.',
    run: directing((control) => control.pause(false)),
  },
  {
    name: 'cancel',
    arity: 2,
    summary: 'Cancels the repair started by KV.REPAIR START.',
    run: directing((control) => control.cancel()),
  },
];

export const repairCommands: readonly ServerCommand[] = [
  container({
    name: 'kv.repair',
    group: 'server',
    since: '0.1.0',
    summary: 'Controls anti-entropy repair between this node and the other replicas of its slots.',
    subcommands: ROWS.map((row) => plainRow('server', { ...row, flags: ADMIN, since: '0.1.0' })),
    help: [
      'STATUS',
      '    Returns, for each slot range, when it was last compared, what differed, and which nodes it waits for.',
      'START [<slot>|<from>-<to> ...]',
      '    Starts an immediate repair of these slots, or of all.',
      'PAUSE',
      '    Pauses anti-entropy until RESUME.',
      'RESUME',
      '    Resumes anti-entropy.',
      'CANCEL',
      '    Cancels the repair started by START; background anti-entropy continues.',
    ],
  }),
];
