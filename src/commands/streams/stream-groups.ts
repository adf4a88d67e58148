/** Commands on consumer groups: XGROUP, XACK. */

import { copyOf } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from '../collections/collection-row.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName } from '../options.ts';
import { OK, type Reply, SimpleString } from '../reply.ts';
import { Group } from './stream-group.ts';
import { idAt, idOrEdgeAt, LEAST_ID, type StreamId } from './stream-id.ts';
import { quoted, type Stream, streamAt, streamCommand, streamDoc, streamToFill, unseen } from './stream-row.ts';
import { each, noEvents } from '../events.ts';
import { type Draft, draftOf } from '../../keyspace/cells/draft.ts';
import { from, inSteps } from '../collections/in-steps.ts';
import { rowAt } from '../key-row.ts';
import type { Sliced } from '../sliced.ts';
import { mostPending, ofIds } from './stream-steps.ts';

const SECOND_KEY = { first: 2, last: 2, step: 1 } as const;

const NO_KEY =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.';

const HELP = [
  'XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:',
  'CREATE <key> <groupname> <id|$> [option]',
  '    Create a new consumer group. Options are:',
  '    * MKSTREAM',
  '      Create the empty stream if it does not exist.',
  '    * ENTRIESREAD entries_read',
  "      Set the group's entries_read counter (internal use).",
  'CREATECONSUMER <key> <groupname> <consumer>',
  '    Create a new consumer in the specified group.',
  'DELCONSUMER <key> <groupname> <consumer>',
  '    Remove the specified consumer.',
  'DESTROY <key> <groupname>',
  '    Remove the specified group.',
  'SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]',
  '    Set the current group ID and entries_read counter.',
  'HELP',
  '    Prints this help.',
];

const groupSubcommands: readonly Command[] = [
  streamCommand({
    name: 'create',
    syntax: 'key group (id|$) [MKSTREAM] [ENTRIESREAD entries-read:i]',
    keyFlags: 'RW insert',
    events: each('t', 'xgroup-create'),
    arity: -5,
    flags: ['write', 'denyoom'],
    keys: SECOND_KEY,
    access: 'update',
    doc: streamDoc('Creates a consumer group.', '5.0.0'),
    ...unseen(create),
  }),
  streamCommand({
    name: 'setid',
    syntax: 'key group (id|$) [ENTRIESREAD entries-read:i]',
    keyFlags: 'RW update',
    events: each('t', 'xgroup-setid'),
    arity: -5,
    flags: ['write'],
    keys: SECOND_KEY,
    access: 'update',
    doc: streamDoc('Sets the last delivered id of a group.', '5.0.0'),
    ...unseen(setId),
  }),
  streamCommand({
    name: 'destroy',
    syntax: 'key group',
    keyFlags: 'RW delete',
    events: each('t', 'xgroup-destroy'),
    arity: 4,
    flags: ['write'],
    keys: SECOND_KEY,
    access: 'update',
    doc: streamDoc('Deletes a group.', '5.0.0', 'O(N) for N pending entries'),
    ...unseen(destroy),
  }),
  streamCommand({
    name: 'createconsumer',
    syntax: 'key group consumer',
    keyFlags: 'RW insert',
    events: each('t', 'xgroup-createconsumer'),
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: SECOND_KEY,
    access: 'update',
    doc: streamDoc('Creates a consumer.', '6.2.0'),
    ...unseen(createConsumer),
  }),
  streamCommand({
    name: 'delconsumer',
    syntax: 'key group consumer',
    keyFlags: 'RW delete',
    events: each('t', 'xgroup-delconsumer'),
    arity: 5,
    flags: ['write'],
    keys: SECOND_KEY,
    access: 'update',
    doc: streamDoc('Deletes a consumer and its pending entries.', '5.0.0', 'O(N) for N pending entries'),
    spansTicks: true,
    ...unseen(removeConsumer),
  }),
  {
    name: 'help',
    arity: 2,
    flags: ['loading', 'stale'],
    access: 'none',
    categories: ['stream'],
    doc: streamDoc('Describes the subcommands of XGROUP.', '5.0.0'),
    run: () => HELP.map((line) => new SimpleString(line)),
  },
];

export const streamGroupCommands: readonly Command[] = [
  {
    name: 'xgroup',
    arity: -2,
    flags: [],
    access: 'none',
    categories: [],
    doc: streamDoc('Creates, changes and deletes consumer groups.', '5.0.0', 'Depends on the subcommand.'),
    subcommands: groupSubcommands,
  },
  streamCommand({
    name: 'xack',
    syntax: 'key group id...',
    keyFlags: 'RW update',
    events: noEvents,
    arity: -4,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Acknowledges entries, which removes them from the pending list.', '5.0.0', 'O(N) for N ids'),
    spansTicks: true,
    ...unseen(inSteps(ofIds('sum', from(3)), acknowledge).run),
  }),
];

interface GroupOptions {
  readonly makeStream: boolean;
  readonly entriesRead: number | undefined;
}

function groupOptions(args: Args, takesMakeStream: boolean): GroupOptions {
  let makeStream = false;
  let entriesRead: number | undefined;
  for (let i = 5; i < args.count; i++) {
    const name = optionName(args, i);
    if (takesMakeStream && name === 'MKSTREAM') makeStream = true;
    else if (name === 'ENTRIESREAD' && i + 1 < args.count) {
      const value = clampedIntegerOf(args, ++i);
      if (value < -1) throw new CommandError('ERR value for ENTRIESREAD must be positive or -1');
      entriesRead = value === -1 ? undefined : value;
    } else {
      const subcommand = args.text(1).slice(0, 128);
      throw new CommandError(
        `ERR unknown subcommand or wrong number of arguments for '${subcommand}'. Try XGROUP HELP.`,
      );
    }
  }
  return { makeStream, entriesRead };
}

/** The stream in argument 2, which must exist. */
function streamOf(view: View, args: Args): Stream {
  const stream = streamAt(view, args, 2);
  if (stream === undefined) throw new CommandError(NO_KEY);
  return stream;
}

/** The group in arguments 2 and 3, which must exist. Throws `Miss`, `CommandError`. */
export function groupAt(view: View, args: Args): Group {
  const group = Group.find(streamOf(view, args), args.at(3));
  if (group !== undefined) return group;
  throw new CommandError(`NOGROUP No such consumer group '${quoted(args, 3)}' for key name '${quoted(args, 2)}'`);
}

/** Argument 4 as an id; `$` is the stream's last one. */
function groupStart(args: Args, stream: Stream | undefined, isStrict: boolean): StreamId {
  if (args.text(4) === '$') return stream === undefined ? LEAST_ID : copyOf(stream.lastId);
  return isStrict ? idAt(args, 4) : idOrEdgeAt(args, 4);
}

/** A group cannot have read more entries than the stream has ever had. */
function atMostAdded(stream: Stream, entriesRead: number | undefined): number | undefined {
  return entriesRead === undefined ? undefined : Math.min(entriesRead, stream.added);
}

function create(view: View, args: Args): Reply {
  const { makeStream, entriesRead } = groupOptions(args, true);
  const isThere = typedRowAt(view, args, 2, rowType.STREAM).live;
  if (!isThere && !makeStream) throw new CommandError(NO_KEY);
  const id = groupStart(args, streamAt(view, args, 2), true);
  const stream = streamToFill(view, args, 2);
  if (Group.find(stream, args.at(3)) !== undefined) {
    throw new CommandError('BUSYGROUP Consumer Group name already exists');
  }
  Group.create(stream, args.at(3), id, atMostAdded(stream, entriesRead));
  return OK;
}

function setId(view: View, args: Args): Reply {
  const { entriesRead } = groupOptions(args, false);
  const group = groupAt(view, args);
  group.lastId = groupStart(args, group.stream, false);
  group.entriesRead = atMostAdded(group.stream, entriesRead);
  group.save();
  return OK;
}

function destroy(view: View, args: Args): Reply {
  const group = Group.find(streamOf(view, args), args.at(3));
  group?.destroy();
  return group === undefined ? 0 : 1;
}

function createConsumer(view: View, args: Args): Reply {
  const group = groupAt(view, args);
  if (group.consumer(args.at(4)) !== undefined) return 0;
  group.createConsumer(args.at(4), view.nowMs);
  group.save();
  return 1;
}

function removeConsumer(view: View, args: Args): Reply {
  const group = groupAt(view, args);
  const consumer = group.consumer(args.at(4));
  if (consumer === undefined) return 0;
  const isLong = (): boolean => consumer.pending > mostPending(view, group.stream);
  const drafted = draftOf(view, rowAt(view, args, 2), isLong, (draft) => removeInSteps(draft, view, args));
  if (drafted !== undefined) drafted();
  else {
    group.removeConsumer(consumer);
    group.save();
  }
  return consumer.pending;
}

function* removeInSteps(draft: Draft, view: View, args: Args): Sliced<void> {
  const name = args.at(4);
  for (let next: StreamId | undefined = LEAST_ID; next !== undefined;) {
    const first: StreamId = next;
    next = yield* draft.step((most) => {
      const group = groupAt(view, args);
      const ids = group.pendingIdsOf(name, first, most + 1);
      const isLast = ids.length <= most;
      for (const id of ids.slice(0, most)) group.release(id, { consumer: name });
      if (isLast) group.removeConsumer({ name }, []);
      group.save();
      return ids[most];
    });
  }
}

function acknowledge(view: View, args: Args): Reply {
  const stream = streamAt(view, args);
  const group = stream === undefined ? undefined : Group.find(stream, args.at(2));
  if (group === undefined) return 0;
  const ids: StreamId[] = [];
  for (let i = 3; i < args.count; i++) ids.push(idAt(args, i));
  let acknowledged = 0;
  for (const id of ids) {
    const pending = group.pendingAt(id);
    if (pending === undefined) continue;
    group.release(id, pending);
    acknowledged++;
  }
  if (acknowledged > 0) group.save();
  return acknowledged;
}
