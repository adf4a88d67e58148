/** Commands on the entries of streams: XADD, XLEN, XRANGE, XREVRANGE, XDEL, XTRIM, XSETID. */

import { compareBytes } from '../../util/bytes.ts';

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { isLarge, lastingElementsAt, SLICED_FROM, typedRowAt } from '../collections/collection-row.ts';
import type { Command, Context } from '../command.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { NULL_ARRAY, OK, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import {
  GREATEST_ID,
  idAfter,
  idAt,
  idOf,
  intervalEndAt,
  intervalStartAt,
  isLeast,
  isSameMs,
  msOfId,
  sequenceAfter,
  type StreamId,
  textOfId,
  type WantedId,
} from './stream-id.ts';
import {
  entryOfWords,
  existingStreamAt,
  Stream,
  streamAt,
  streamCommand,
  streamDoc,
  streamToFill,
  wordsOfEntry,
  unseen,
} from './stream-row.ts';
import { producersOf } from './stream-idempotent.ts';
import { contentIdOf } from './stream-producers.ts';
import { type AddOptions, addOrTrimOptions, trim, trimInTicks, trims, trimsMany } from './stream-trim.ts';
import { each } from '../events.ts';
import { addsEntry } from './stream-events.ts';
import { TRIM } from '../syntax-words.ts';
import { from, inSteps } from '../collections/in-steps.ts';
import { ReplyRows } from '../reply-rows.ts';
import { ofIds } from './stream-steps.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';

export const plainStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'xadd',
    syntax: `key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO pid|(IDMP pid iid)] [${TRIM}] (*|id) (field value)...`,
    keyFlags: 'RW update',
    tips: ['nondeterministic_output'],
    events: addsEntry,
    arity: -5,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: streamDoc('Adds an entry to a stream, and may trim it.', '5.0.0', 'O(1), and O(N) for N trimmed entries'),
    spansTicks: true,
    run: add,
  }),
  streamCommand({
    name: 'xlen',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: streamDoc('Returns the number of entries.', '5.0.0'),
    run: (view, args) => streamAt(view, args)?.length ?? 0,
  }),
  streamCommand({
    name: 'xrange',
    arity: -4,
    syntax: 'key start end [COUNT count:i]',
    flags: ['readonly'],
    access: 'read',
    doc: streamDoc('Returns the entries with ids in an interval.', '5.0.0', 'O(N) for N entries'),
    run: (view, args) => range(view, args, false),
    isLong: isLongRange,
    runSliced: (view, args, context) => rangeSliced(view, args, context, false),
  }),
  streamCommand({
    name: 'xrevrange',
    arity: -4,
    syntax: 'key end start [COUNT count:i]',
    flags: ['readonly'],
    access: 'read',
    doc: streamDoc('Returns the entries with ids in an interval, in reverse order.', '5.0.0', 'O(N) for N entries'),
    run: (view, args) => range(view, args, true),
    isLong: isLongRange,
    runSliced: (view, args, context) => rangeSliced(view, args, context, true),
  }),
  streamCommand({
    name: 'xdel',
    syntax: 'key id...',
    keyFlags: 'RW delete',
    events: each('t', 'xdel'),
    arity: -3,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Deletes entries by their ids.', '5.0.0', 'O(N) for N ids'),
    ...inSteps(ofIds('sum', from(2)), remove),
  }),
  streamCommand({
    name: 'xtrim',
    syntax: `key (${TRIM} [KEEPREF|DELREF|ACKED])`,
    keyFlags: 'RW delete',
    tips: ['nondeterministic_output'],
    events: each('t', 'xtrim'),
    arity: -4,
    flags: ['write'],
    access: 'update',
    doc: streamDoc('Deletes the oldest entries of a stream.', '5.0.0', 'O(N) for N trimmed entries'),
    run: trimNow,
    spansTicks: true,
  }),
  streamCommand({
    name: 'xsetid',
    syntax: 'key last-id [ENTRIESADDED entries-added:i] [MAXDELETEDID max-deleted-id]',
    keyFlags: 'RW update',
    events: each('t', 'xsetid'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: streamDoc('Sets the last id of a stream.', '5.0.0'),
    ...unseen(setId),
  }),
];

/** An entry as in replies, copied. */
export function entryReply(id: Uint8Array, entry: Uint8Array): Reply[] {
  return [textOfId(id), wordsOfEntry(entry)];
}

function add(view: View, args: Args, context: Context): Reply {
  const options = addOrTrimOptions(args, true, context.isReplayed);
  const { wanted, end } = options;
  if (args.count - end < 2 || (args.count - end) % 2 === 1) throw new CommandError(wrongArity('xadd'));
  if (wanted?.sequenceGiven === true && isLeast(wanted.id)) {
    throw new CommandError('ERR The ID specified in XADD must be greater than 0-0');
  }
  if (options.noMakeStream && !typedRowAt(view, args, 1, rowType.STREAM).live) return null;
  if (options.idempotent !== undefined) return addOnce(view, args, context, options, options.idempotent);
  if (view.maySpanTicks && trims(options)) trimManyFirst(view, args, options);
  return textOfId(append(view, args, streamToFill(view, args), options));
}

/** A long change must begin before anything is staged. Little is then left to trim after the new entry. */
function trimManyFirst(view: View, args: Args, options: AddOptions): void {
  const row = typedRowAt(view, args, 1, rowType.STREAM);
  if (!row.live || !trimsMany(view, row, options)) return;
  idToAdd(view, new Stream(view.elements(row)), options);
  trimInTicks(view, row, options);
}

/** XADD with IDMP or IDMPAUTO. */
function addOnce(
  view: View,
  args: Args,
  context: Context,
  options: AddOptions,
  { producerAt, iidAt }: NonNullable<AddOptions['idempotent']>,
): Reply {
  const row = typedRowAt(view, args, 1, rowType.STREAM);
  const { isSeen } = row;
  // The server that ran a replayed command has decided: it left the `*` in a duplicate, and replaced it otherwise.
  const isDecided = context.isReplayed;
  if (isDecided && options.wanted === undefined && !row.live) return null;
  const stream = streamToFill(view, args);
  const producers = producersOf(view, stream, context);
  const name = args.at(producerAt);
  const iid = iidAt === undefined ? contentIdOf(args, options.end) : args.at(iidAt);
  const known = producers.entryOf(name, iid);
  if (isDecided ? options.wanted === undefined : known !== undefined) {
    producers.duplicates++;
    producers.save();
    // As in Redis, WATCH and client-side caches do not see a duplicate.
    row.isSeen = isSeen;
    return known === undefined ? null : textOfId(known);
  }
  const id = append(view, args, stream, options);
  producers.record(name, iid, id);
  producers.save();
  return textOfId(id);
}

/** Adds the entry of an XADD, trims the stream, and returns the entry's id. */
function append(view: View, args: Args, stream: Stream, options: AddOptions): StreamId {
  const id = idToAdd(view, stream, options);
  stream.append(id, entryOfWords(args, options.end, args.count));
  if (trims(options)) trim(stream, options);
  return id;
}

/** Throws `CommandError`. */
function idToAdd(view: View, { lastId }: Stream, { wanted }: AddOptions): StreamId {
  if (compareBytes(lastId, GREATEST_ID) === 0) {
    throw new CommandError('ERR The stream has exhausted the last possible ID, unable to add more items');
  }
  const id = newId(lastId, wanted, view.nowMs);
  if (id === undefined || compareBytes(id, lastId) <= 0) {
    throw new CommandError('ERR The ID specified in XADD is equal or smaller than the target stream top item');
  }
  return id;
}

/** The id of a new entry after the last one. Returns undefined if there is none with these milliseconds. */
function newId(lastId: StreamId, wanted: WantedId | undefined, nowMs: number): StreamId | undefined {
  if (wanted === undefined) return nowMs > msOfId(lastId) ? idOf(nowMs, 0) : idAfter(lastId);
  if (wanted.sequenceGiven || !isSameMs(wanted.id, lastId)) return wanted.id;
  return sequenceAfter(lastId);
}

interface Interval {
  readonly first: StreamId;
  readonly last: StreamId;
  /** Number of entries, or undefined for all. */
  readonly count: number | undefined;
}

function intervalOf(args: Args, reverse: boolean): Interval {
  const first = intervalStartAt(args, reverse ? 3 : 2);
  const last = intervalEndAt(args, reverse ? 2 : 3);
  let count: number | undefined;
  for (let i = 4; i < args.count; i += 2) {
    if (optionName(args, i) !== 'COUNT' || i + 1 >= args.count) throw syntaxError();
    count = Math.max(clampedIntegerOf(args, i + 1), 0);
  }
  return { first, last, count };
}

function range(view: View, args: Args, reverse: boolean): Reply {
  const { first, last, count } = intervalOf(args, reverse);
  const stream = streamAt(view, args);
  if (stream === undefined) return [];
  return count === 0 ? NULL_ARRAY : entriesBetween(stream, first, last, count, reverse);
}

/** Up to `count` entries from `first` to `last`. Throws `Miss`. */
export function entriesBetween(
  stream: Stream,
  first: StreamId,
  last: StreamId,
  count = Number.MAX_SAFE_INTEGER,
  reverse = false,
): Reply[] {
  const entries: Reply[] = [];
  if (compareBytes(first, last) > 0) return entries;
  stream.each(
    first,
    last,
    (id, entry) => {
      entries.push(entryReply(id, entry));
      return entries.length < count;
    },
    reverse,
  );
  return entries;
}

/** Only a request for many entries can return many. */
function isLongRange(view: View, args: Args): boolean {
  if (args.count === 6 && Number(args.text(5)) <= SLICED_FROM) return false;
  return isLarge(view, args, 1, rowType.STREAM);
}

function* rangeSliced(view: View, args: Args, context: Context, reverse: boolean): Sliced<Reply> {
  const { first, last, count } = intervalOf(args, reverse);
  const elements = lastingElementsAt(view, args, 1, rowType.STREAM);
  if (elements === undefined) return [];
  if (count === 0) return NULL_ARRAY;
  const stream = new Stream(elements);
  const entries = new ReplyRows(view, context);
  if (compareBytes(first, last) <= 0)
    yield* entriesSliced(elements.walk(ELEMENT, stream.range(first, last, reverse)), count ?? Infinity, entries);
  return entries.finish();
}

/** Adds up to `most` entries of a scan to a reply, closes the scan, and returns their number. */
export function* entriesSliced(steps: ElementSteps, most: number, entries: ReplyRows): Sliced<number> {
  let count = 0;
  yield* eachStepSliced(steps, (id, entry) => {
    entries.add(entryReply(id, entry));
    if (++count === most) return false;
    return entries.isDue ? entries.rest() : true;
  });
  return count;
}

function remove(view: View, args: Args): Reply {
  const stream = streamAt(view, args);
  if (stream === undefined) return 0;
  const ids: StreamId[] = [];
  for (let i = 2; i < args.count; i++) ids.push(idAt(args, i));
  let removed = 0;
  for (const id of ids) if (stream.delete(id)) removed++;
  return removed;
}

function trimNow(view: View, args: Args): Reply {
  const options = addOrTrimOptions(args, false);
  const row = typedRowAt(view, args, 1, rowType.STREAM);
  return row.live ? trimInTicks(view, row, options) : 0;
}

function setId(view: View, args: Args): Reply {
  const id = idAt(args, 2);
  let added: number | undefined;
  let maxDeletedId: StreamId | undefined;
  for (let i = 3; i < args.count; i += 2) {
    const name = i + 1 < args.count ? optionName(args, i) : '';
    if (name === 'ENTRIESADDED') {
      added = clampedIntegerOf(args, i + 1);
      if (added < 0) throw new CommandError('ERR entries_added must be positive');
    } else if (name === 'MAXDELETEDID') {
      maxDeletedId = idAt(args, i + 1);
      if (compareBytes(id, maxDeletedId) < 0) {
        throw new CommandError('ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id');
      }
    } else throw syntaxError();
  }
  const stream = existingStreamAt(view, args);
  // The id of a deleted entry must not be given out again. Redis 7.0 allows that, so the command of a source is applied
  // as it is. Only such a command has an expiry clock of 0 (dispatch/following.ts).
  if (view.expiryMs > 0 && compareBytes(id, stream.maxDeletedId) < 0) {
    throw new CommandError('ERR The ID specified in XSETID is smaller than current max_deleted_entry_id');
  }
  checkNewLastId(stream, id, added);
  stream.setId(id, added, maxDeletedId === undefined || isLeast(maxDeletedId) ? undefined : maxDeletedId);
  return OK;
}

function checkNewLastId(stream: Stream, id: StreamId, added: number | undefined): void {
  const last = stream.lastEntryId();
  if (last === undefined) return;
  if (compareBytes(id, last) < 0) {
    throw new CommandError('ERR The ID specified in XSETID is smaller than the target stream top item');
  }
  if (added !== undefined && stream.length > added) {
    throw new CommandError('ERR The entries_added specified in XSETID is smaller than the target stream length');
  }
}
