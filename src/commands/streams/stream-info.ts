/** XINFO: information about a stream, its groups and their consumers. */

import { compareBytes } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName } from '../options.ts';
import { MapReply, type Reply, SimpleString } from '../reply.ts';
import { shownDeliveries } from './stream-deliveries.ts';
import { type Consumer, entriesUpTo, Group, hasGaps, isNacked, NACKED, NEVER_ACTIVE } from './stream-group.ts';
import { GREATEST_ID, LEAST_ID, textOfId } from './stream-id.ts';
import { entriesBetween } from './stream-plain.ts';
import { Producers } from './stream-producers.ts';
import { existingStreamAt, quoted, type Stream, streamCommand, streamDoc } from './stream-row.ts';
import { reportsAtLeast } from '../reported-version.ts';
import { producersOf } from './stream-idempotent.ts';

const SECOND_KEY = { first: 2, last: 2, step: 1 } as const;

/** Entries, and pending entries of each group and consumer, shown by FULL without a COUNT. */
const FULL_COUNT = 10;

/** Entries in one node of Redis's radix tree. */
const NODE_ENTRIES = 100;

const HELP = [
  'XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:',
  'CONSUMERS <key> <groupname>',
  '    Show consumers of <groupname>.',
  'GROUPS <key>',
  '    Show the stream consumer groups.',
  'STREAM <key> [FULL [COUNT <count>]',
  '    Show information about the stream.',
  'HELP',
  '    Prints this help.',
];

export const streamInfoCommands: readonly Command[] = [
  {
    name: 'xinfo',
    arity: -2,
    flags: [],
    access: 'none',
    categories: [],
    doc: streamDoc('Inspects a stream.', '5.0.0', 'Depends on the subcommand.'),
    subcommands: [
      streamCommand({
        name: 'stream',
        arity: -3,
        syntax: 'key [FULL {[COUNT count:i]}]',
        flags: ['readonly'],
        keys: SECOND_KEY,
        access: 'read',
        doc: streamDoc(
          'Shows information about a stream; with FULL also its entries and groups.',
          '5.0.0',
          'O(1), O(N) with FULL',
        ),
        run: streamInfo,
      }),
      streamCommand({
        name: 'groups',
        arity: 3,
        syntax: 'key',
        flags: ['readonly'],
        keys: SECOND_KEY,
        access: 'read',
        doc: streamDoc('Shows the groups of a stream.', '5.0.0', 'O(N) for N groups'),
        run: (view, args) => Group.all(existing(view, args)).map(groupInfo),
      }),
      streamCommand({
        name: 'consumers',
        arity: 4,
        syntax: 'key group',
        tips: ['nondeterministic_output'],
        flags: ['readonly'],
        keys: SECOND_KEY,
        access: 'read',
        doc: streamDoc('Shows the consumers of a group.', '5.0.0', 'O(N) for N consumers'),
        run: consumers,
      }),
      {
        name: 'help',
        arity: 2,
        flags: ['loading', 'stale'],
        access: 'none',
        categories: ['stream'],
        doc: streamDoc('Describes the subcommands of XINFO.', '5.0.0'),
        run: () => HELP.map((line) => new SimpleString(line)),
      },
    ],
  },
];

function existing(view: View, args: Args): Stream {
  return existingStreamAt(view, args, 2);
}

function streamInfo(view: View, args: Args, context: Context): Reply {
  const stream = existing(view, args);
  const count = args.count > 3 ? fullCount(args) : undefined;
  return count === undefined ? shortInfo(view, stream, context) : fullInfo(view, stream, count, context);
}

function fullCount(args: Args): number {
  const isFull = optionName(args, 3) === 'FULL' && (args.count === 4 || args.count === 6);
  if (!isFull || (args.count === 6 && optionName(args, 4) !== 'COUNT')) {
    throw new CommandError(
      `ERR unknown subcommand or wrong number of arguments for '${quoted(args, 1)}'. Try XINFO HELP.`,
    );
  }
  const count = args.count === 6 ? clampedIntegerOf(args, 5) : FULL_COUNT;
  return count === 0 ? Number.MAX_SAFE_INTEGER : count < 0 ? FULL_COUNT : count;
}

/** The fields of both forms. The number of nodes is what Redis would have for small entries. */
function numbers(view: View, stream: Stream, context: Context): [Reply, Reply][] {
  const nodes = Math.ceil(stream.length / NODE_ENTRIES);
  return [
    ['length', stream.length],
    ['radix-tree-keys', nodes],
    ['radix-tree-nodes', nodes + 1],
    ['last-generated-id', textOfId(stream.lastId)],
    ['max-deleted-entry-id', textOfId(stream.maxDeletedId)],
    ['entries-added', stream.added],
    ['recorded-first-entry-id', textOfId(stream.firstId())],
    ...producerNumbers(
      reportsAtLeast(context, 8, 6) ? producersOf(view, stream, context) : Producers.find(stream, view.nowMs),
    ),
  ];
}

/** To clients that expect an older Redis, only a stream that has used the feature shows these fields. */
function producerNumbers(producers: Producers | undefined): [Reply, Reply][] {
  if (producers === undefined) return [];
  const tracked = producers.tracked();
  return [
    ['idmp-duration', producers.limits.durationS],
    ['idmp-maxsize', producers.limits.maxSize],
    ['pids-tracked', tracked.producers],
    ['iids-tracked', tracked.messages],
    ['iids-added', producers.added],
    ['iids-duplicates', producers.duplicates],
  ];
}

function shortInfo(view: View, stream: Stream, context: Context): Reply {
  const edge = (reverse: boolean): Reply => entriesBetween(stream, LEAST_ID, GREATEST_ID, 1, reverse)[0] ?? null;
  return new MapReply([
    ...numbers(view, stream, context),
    ['groups', Group.all(stream).length],
    ['first-entry', edge(false)],
    ['last-entry', edge(true)],
  ]);
}

function fullInfo(view: View, stream: Stream, count: number, context: Context): Reply {
  return new MapReply([
    ...numbers(view, stream, context),
    ['entries', entriesBetween(stream, LEAST_ID, GREATEST_ID, count)],
    ['groups', Group.all(stream).map((group) => fullGroup(group, count, context))],
  ]);
}

/** Returns the number of entries that the group has not received yet, or null if that is unknown. */
function lagOf({ stream, entriesRead, lastId }: Group): Reply {
  if (stream.added === 0 || stream.length === 0) return 0;
  const firstId = stream.firstId();
  if (compareBytes(lastId, firstId) < 0 && compareBytes(stream.maxDeletedId, firstId) < 0) return stream.length;
  const read = entriesRead !== undefined && !hasGaps(stream, lastId) ? entriesRead : entriesUpTo(stream, lastId);
  return read === undefined ? null : stream.added - read;
}

function groupInfo(group: Group): Reply {
  return new MapReply([
    ['name', group.name],
    ['consumers', group.consumers - (group.consumer(NACKED) === undefined ? 0 : 1)],
    ['pending', group.pending],
    ['last-delivered-id', textOfId(group.lastId)],
    ['entries-read', group.entriesRead ?? null],
    ['lag', lagOf(group)],
  ]);
}

function fullGroup(group: Group, count: number, context: Context): Reply {
  const pending: Reply[] = [];
  group.eachPending(LEAST_ID, GREATEST_ID, (id, { consumer, deliveredMs, deliveries }) => {
    pending.push([textOfId(id), isNacked(consumer) ? '' : consumer, deliveredMs, shownDeliveries(deliveries)]);
    return pending.length < count;
  });
  const nacked = group.consumer(NACKED);
  return new MapReply([
    ['name', group.name],
    ['last-delivered-id', textOfId(group.lastId)],
    ['entries-read', group.entriesRead ?? null],
    ['lag', lagOf(group)],
    ['pel-count', group.pending],
    ...(nacked !== undefined || reportsAtLeast(context, 8, 8) ? [['nacked-count', nacked?.pending ?? 0] as const] : []),
    ['pending', pending],
    ['consumers', group.allConsumers().map((consumer) => fullConsumer(group, consumer, count, context))],
  ]);
}

function fullConsumer(group: Group, consumer: Consumer, count: number, context: Context): Reply {
  const { name, seenMs, activeMs, pending } = consumer;
  const ids = group.pendingIdsOf(name, LEAST_ID, count);
  return new MapReply([
    ['name', name],
    ['seen-time', seenMs],
    ...(reportsAtLeast(context, 7, 2) ? [['active-time', activeMs] as const] : []),
    ['pel-count', pending],
    [
      'pending',
      ids.map((id) => {
        const known = group.pendingAt(id);
        return [textOfId(id), known?.deliveredMs ?? 0, shownDeliveries(known?.deliveries ?? 0)];
      }),
    ],
  ]);
}

function consumers(view: View, args: Args, context: Context): Reply {
  const group = Group.find(existing(view, args), args.at(3));
  if (group === undefined) {
    throw new CommandError(`NOGROUP No such consumer group '${quoted(args, 3)}' for key name '${quoted(args, 2)}'`);
  }
  const since = (ms: number): number => (ms === NEVER_ACTIVE ? -1 : Math.max(view.nowMs - ms, 0));
  const showsActivity = reportsAtLeast(context, 7, 2);
  return group
    .allConsumers()
    .map(
      ({ name, seenMs, activeMs, pending }) =>
        new MapReply([
          ['name', name],
          ['pending', pending],
          ['idle', since(seenMs)],
          ...(showsActivity ? [['inactive', since(activeMs)] as const] : []),
        ]),
    );
}
