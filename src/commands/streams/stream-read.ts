/**
 * XREAD and XREADGROUP, apart from waiting. With BLOCK the same functions are called again: `readOptions` and
 * `startsOf` once, so that `$` is the last id at the time of the call, then `readStreams` until it returns a reply.
 */

import { compareBytes, copyOf } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context, KeyFinder } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf, clampToSafe, parseInt64 } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { EntriesReply, NULL_ARRAY, type Reply } from '../reply.ts';
import { claimable, claimableInMs, claimableInSteps } from './stream-claimable.ts';
import { oneMoreDelivery, shownDeliveries } from './stream-deliveries.ts';
import { Group, hasGaps, entriesUpTo, isBeforeFirst, type Pending, type PendingEntry } from './stream-group.ts';
import { GREATEST_ID, idAfter, idAt, idBefore, LEAST_ID, type StreamId, textOfId } from './stream-id.ts';
import { entriesBetween, entriesSliced, entryReply } from './stream-plain.ts';
import { quoted, Stream, streamAt, streamCommand, streamDoc, unseen } from './stream-row.ts';
import { namesConsumer } from './stream-events.ts';
import { reportsAtLeast } from '../reported-version.ts';
import { type Draft, draftOf, type Install } from '../../keyspace/cells/draft.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { lastingElementsAt, SLICED_FROM } from '../collections/collection-row.ts';
import { rowAt } from '../key-row.ts';
import { ReplyRows } from '../reply-rows.ts';
import type { Sliced } from '../sliced.ts';
import { mostPending } from './stream-steps.ts';

/** The options before STREAMS, and the position of the keys. */
export interface ReadOptions {
  /** Maximum number of entries per stream. */
  readonly count: number;
  /** How long to wait, in ms. 0 means forever, and undefined means not at all. */
  readonly blockMs: number | undefined;
  /** For XREADGROUP: indexes of the arguments with group and consumer. */
  readonly group: { readonly nameAt: number; readonly consumerAt: number } | undefined;
  readonly noAck: boolean;
  /** For CLAIM: pending entries that have been idle for this long are delivered before new ones. */
  readonly claimIdleMs: number | undefined;
  /** Index of the first key. */
  readonly keysAt: number;
  readonly keyCount: number;
}

/** The id after which to read, or undefined for the entries that the group has not delivered yet (`>`). */
export type ReadStart = StreamId | undefined;

/** The keys of XREAD and XREADGROUP: the first half of the arguments after STREAMS. */
const READ_KEYS: KeyFinder = {
  range: { first: 0, last: 0, step: 0 },
  find(args) {
    // A group or consumer may be called STREAMS.
    let at = optionName(args, 0) === 'XREADGROUP' ? 4 : 1;
    while (at < args.count && optionName(args, at) !== 'STREAMS') at++;
    const words = args.count - at - 1;
    if (words < 2 || words % 2 !== 0) return [];
    return Array.from({ length: words / 2 }, (_, i) => at + 1 + i);
  },
};

export const readStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'xread',
    arity: -4,
    syntax: '[COUNT count:i] [BLOCK milliseconds:i] (STREAMS key... id...)',
    flags: ['readonly', 'blocking', 'movablekeys'],
    keys: READ_KEYS,
    access: 'read',
    categories: ['stream', 'blocking'],
    doc: streamDoc('Returns the entries after given ids from one or more streams.', '5.0.0', 'O(N) for N entries'),
    run: read,
    isLong: isLongRead,
    runSliced: readSliced,
  }),
  streamCommand({
    name: 'xreadgroup',
    syntax:
      '(GROUP group consumer) [COUNT count:i] [BLOCK milliseconds:i] [CLAIM min-idle-time:i] [NOACK] (STREAMS key... id...)',
    keyFlags: 'RO access',
    events: namesConsumer,
    arity: -7,
    flags: ['write', 'blocking', 'movablekeys'],
    keys: READ_KEYS,
    access: 'transaction',
    categories: ['stream', 'blocking'],
    doc: streamDoc('Delivers entries of several streams to a consumer of a group.', '5.0.0', 'O(N) for N entries'),
    spansTicks: true,
    ...unseen(read),
  }),
];

/** Reads once, without waiting. */
function read(view: View, args: Args, context: Context): Reply {
  const options = readOptions(args);
  const starts = startsOf(view, args, options);
  const drafts = options.group === undefined ? NO_DRAFTS : draftsOf(view, args, context, { options, starts });
  const reply = readStreams(view, args, options, starts, drafts);
  if (options.group !== undefined && drafts.size === 0 && reportsAtLeast(context, 7, 2))
    recordAttempt(view, args, options, options.group);
  return reply ?? NULL_ARRAY;
}

/** Whether XREAD would return many entries. One with BLOCK then does not wait either. Throws `Miss`, `CommandError`. */
function isLongRead(view: View, args: Args): boolean {
  const options = readOptions(args);
  if (options.count <= SLICED_FROM) return false;
  return startsOf(view, args, options).some((start, n) =>
    hasMoreAfter(streamAt(view, args, options.keysAt + n), start as StreamId, SLICED_FROM),
  );
}

/** Whether more than `most` entries follow an id. Throws `Miss`. */
function hasMoreAfter(stream: Stream | undefined, id: StreamId, most: number): boolean {
  const first = idAfter(id);
  if (stream === undefined || stream.length <= most || first === undefined || compareBytes(id, stream.lastId) >= 0)
    return false;
  let left = most;
  stream.each(first, GREATEST_ID, () => --left >= 0);
  return left < 0;
}

function* readSliced(view: View, args: Args, context: Context): Sliced<Reply> {
  const options = readOptions(args);
  const { keysAt, count } = options;
  // All scans are opened in the first slice, so that they show one moment.
  const scans = startsOf(view, args, options).map((start, n) => {
    const elements = lastingElementsAt(view, args, keysAt + n, rowType.STREAM);
    const first = idAfter(start as StreamId);
    return elements && first && elements.walk(ELEMENT, new Stream(elements).range(first, GREATEST_ID));
  });
  const streams: [Reply, Reply][] = [];
  try {
    for (const [n, steps] of scans.entries()) {
      const entries = new ReplyRows(view, context);
      if (steps !== undefined && (yield* entriesSliced(steps, count, entries)) > 0)
        streams.push([copyOf(args.at(keysAt + n)), entries.finish()]);
    }
  } finally {
    for (const steps of scans) steps?.close();
  }
  return streams.length === 0 ? NULL_ARRAY : new EntriesReply(streams);
}

/** The streams of an XREADGROUP that are read in steps, by their numbers. */
type Drafts = ReadonlyMap<number, Install<Reply | undefined>>;

const NO_DRAFTS: Drafts = new Map();

/** It asks for all drafts before anything is staged. Throws `LongChange`, `Miss`. */
function draftsOf(
  view: View,
  args: Args,
  context: Context,
  { options, starts }: { options: ReadOptions; starts: readonly ReadStart[] },
): Drafts {
  const { keysAt, count, claimIdleMs } = options;
  const { nameAt, consumerAt } = options.group as NonNullable<ReadOptions['group']>;
  if (!view.maySpanTicks) return NO_DRAFTS;
  const drafts = new Map<number, Install<Reply | undefined>>();
  const seen = new Set<Row>();
  for (const [n, start] of starts.entries()) {
    const row = rowAt(view, args, keysAt + n);
    const stream = streamAt(view, args, keysAt + n) as Stream;
    const most = mostPending(view, stream);
    if (count <= most || seen.has(row)) continue;
    seen.add(row);
    const groupNow = (): Group => groupOf(args, keysAt + n, streamAt(view, args, keysAt + n), nameAt);
    const isLong = (): boolean =>
      start === undefined
        ? hasMoreAfter(stream, groupNow().lastId, most) ||
          (claimIdleMs !== undefined && hasMoreDue(groupNow(), view.nowMs - claimIdleMs, most))
        : groupNow().pendingIdsOf(args.at(consumerAt), start, most + 2).length > most + 1;
    const install = draftOf(view, row, isLong, (draft) =>
      readInSteps(draft, view, groupNow, {
        options,
        start,
        name: args.at(consumerAt),
        entries: new ReplyRows(view, context),
      }),
    );
    if (install !== undefined) drafts.set(n, install);
  }
  return drafts;
}

/** Whether more than `most` pending entries were delivered up to this time. Throws `Miss`. */
function hasMoreDue(group: Group, untilMs: number, most: number): boolean {
  if (group.pending <= most || group.oldestDeliveryMs > untilMs) return false;
  let left = most;
  group.eachPending(LEAST_ID, GREATEST_ID, (_id, { deliveredMs }) => deliveredMs > untilMs || --left >= 0);
  return left < 0;
}

function* readInSteps(
  draft: Draft,
  view: View,
  groupNow: () => Group,
  { options, start, name, entries }: { options: ReadOptions; start: ReadStart; name: Uint8Array; entries: ReplyRows },
): Sliced<Reply | undefined> {
  let left = options.count;
  const { claimIdleMs } = options;
  const due =
    start === undefined && claimIdleMs !== undefined
      ? yield* claimableInSteps(draft, groupNow, view.nowMs, claimIdleMs)
      : [];
  for (let at = 0; at < due.length && left > 0;) {
    const step = yield* draft.step((items) => {
      const group = groupNow();
      const ids = due.slice(at, at + Math.min(items, left));
      const kept = ids.filter((id) => group.stream.entry(id) !== undefined);
      const found = kept.map((id) => claimOne(view, group, name, { id, ...(group.pendingAt(id) as Pending) }));
      if (found.length > 0) group.save();
      return { found, passed: ids.length };
    });
    yield* entries.addAll(step.found);
    at += step.passed;
    left -= step.found.length;
  }
  for (let after = start; left > 0;) {
    const from = after;
    const step = yield* draft.step((items) => {
      const group = groupNow();
      const most = Math.min(items, left);
      const ids = from && pendingAfter(group, name, from, most);
      const found = ids === undefined ? deliver(view, group, name, most, options) : history(view, group, name, ids);
      group.save();
      return { found, isLast: found.length < most, lastId: ids?.at(-1) };
    });
    yield* entries.addAll(step.found);
    left = step.isLast ? 0 : left - step.found.length;
    after = step.lastId;
  }
  return entries.count === 0 && start === undefined ? undefined : entries.finish();
}

/** A poll that finds nothing is recorded at most this often, since that is a write. */
const SEEN_EVERY_MS = 1_000;

/**
 * Since Redis 7.2 a read that finds nothing also creates its consumer, and marks it as seen. One with BLOCK only creates
 * it: each write makes the other waiters try again, so they could keep each other busy. Throws `Miss`.
 */
function recordAttempt(
  view: View,
  args: Args,
  { keysAt, keyCount, blockMs }: ReadOptions,
  { nameAt, consumerAt }: NonNullable<ReadOptions['group']>,
): void {
  const name = args.at(consumerAt);
  for (let i = keysAt; i < keysAt + keyCount; i++) {
    const group = groupOf(args, i, streamAt(view, args, i), nameAt);
    const known = group.consumer(name);
    if (known !== undefined && (blockMs !== undefined || view.nowMs - known.seenMs < SEEN_EVERY_MS)) continue;
    group.seenConsumer(name, view.nowMs);
    group.save();
  }
}

/** Parses the arguments of XREAD or XREADGROUP. Throws `CommandError`. */
export function readOptions(args: Args): ReadOptions {
  const isGroup = optionName(args, 0) === 'XREADGROUP';
  let count = 0;
  let blockMs: number | undefined;
  let group: ReadOptions['group'];
  let noAck = false;
  let claimIdleMs: number | undefined;
  for (let i = 1; i < args.count; i++) {
    const name = optionName(args, i);
    const left = args.count - i - 1;
    if (name === 'BLOCK' && left >= 1) blockMs = waitOf(args, ++i);
    else if (name === 'COUNT' && left >= 1) count = Math.max(clampedIntegerOf(args, ++i), 0);
    else if (name === 'STREAMS' && left >= 1) {
      if (left % 2 !== 0) {
        throw new CommandError(
          "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
        );
      }
      if (isGroup && group === undefined) throw new CommandError('ERR Missing GROUP option for XREADGROUP');
      const most = count === 0 ? Number.MAX_SAFE_INTEGER : count;
      return { count: most, blockMs, group, noAck, claimIdleMs, keysAt: i + 1, keyCount: left / 2 };
    } else if (name === 'GROUP' && left >= 2) {
      if (!isGroup) throw onlyOfGroups('GROUP');
      group = { nameAt: i + 1, consumerAt: i + 2 };
      i += 2;
    } else if (name === 'CLAIM' && left >= 1) {
      if (!isGroup) throw onlyOfGroups('CLAIM');
      claimIdleMs = minIdleOf(args, ++i);
    } else if (name === 'NOACK') {
      if (!isGroup) throw onlyOfGroups('NOACK');
      noAck = true;
    } else throw syntaxError();
  }
  throw syntaxError();
}

function onlyOfGroups(option: string): CommandError {
  return new CommandError(`ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`);
}

function waitOf(args: Args, i: number): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined) throw new CommandError('ERR timeout is not an integer or out of range');
  if (value < 0) throw new CommandError('ERR timeout is negative');
  return clampToSafe(value);
}

function minIdleOf(args: Args, i: number): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined) throw new CommandError('ERR min-idle-time is not an integer or out of range');
  if (value < 0) throw new CommandError('ERR min-idle-time must be a positive integer');
  return clampToSafe(value);
}

/** Where to start reading each stream, as of now. Throws `Miss`, `CommandError`. */
export function startsOf(view: View, args: Args, options: ReadOptions): ReadStart[] {
  const { group, keysAt, keyCount } = options;
  const starts: ReadStart[] = [];
  for (let i = keysAt; i < keysAt + keyCount; i++) {
    const stream = streamAt(view, args, i);
    if (group !== undefined) groupOf(args, i, stream, group.nameAt);
    starts.push(startOf(args, i + keyCount, stream, group !== undefined));
  }
  return starts;
}

function startOf(args: Args, i: number, stream: Stream | undefined, inGroup: boolean): ReadStart {
  const word = args.length(i) === 1 ? args.text(i) : '';
  if (word === '$') {
    if (!inGroup) return stream === undefined ? LEAST_ID : copyOf(stream.lastId);
    throw new CommandError(
      'ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.',
    );
  }
  if (word === '+' && !inGroup) return beforeLast(stream);
  if (word !== '>') return idAt(args, i);
  if (inGroup) return undefined;
  throw new CommandError(
    'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
  );
}

/** Where to start in order to get only the last entry (`+`, Redis 7.4). */
function beforeLast(stream: Stream | undefined): StreamId {
  const last = stream?.lastEntryId();
  return last === undefined ? (stream?.lastId ?? LEAST_ID) : (idBefore(last) ?? LEAST_ID);
}

/** For a waiting XREADGROUP with CLAIM: the time until a pending entry may be due. Throws `Miss`, `CommandError`. */
export function nextClaimInMs(view: View, args: Args): number | undefined {
  const { group, keysAt, keyCount, claimIdleMs } = readOptions(args);
  if (group === undefined || claimIdleMs === undefined) return undefined;
  let nextMs = Infinity;
  for (let i = keysAt; i < keysAt + keyCount; i++) {
    const found = groupOf(args, i, streamAt(view, args, i), group.nameAt);
    nextMs = Math.min(nextMs, claimableInMs(found, view.nowMs, claimIdleMs) ?? Infinity);
  }
  return nextMs === Infinity ? undefined : nextMs;
}

function groupOf(args: Args, i: number, stream: Stream | undefined, groupAt: number): Group {
  const group = stream === undefined ? undefined : Group.find(stream, args.at(groupAt));
  if (group !== undefined) return group;
  throw new CommandError(
    `NOGROUP No such key '${quoted(args, i)}' or consumer group '${quoted(args, groupAt)}' in XREADGROUP with GROUP option`,
  );
}

/** The entries to read from the streams. Returns undefined if there are none. Throws `Miss`, `CommandError`. */
function readStreams(
  view: View,
  args: Args,
  options: ReadOptions,
  starts: readonly ReadStart[],
  drafts: Drafts,
): Reply | undefined {
  const { group, keysAt, keyCount } = options;
  const streams: [Reply, Reply][] = [];
  for (let n = 0; n < keyCount; n++) {
    const at = keysAt + n;
    const stream = streamAt(view, args, at);
    const start = starts[n];
    const entries =
      group === undefined
        ? behind(stream, start as StreamId, options.count)
        : (drafts.get(n)?.() ?? ofGroup(view, args, groupOf(args, at, stream, group.nameAt), start, options));
    if (entries !== undefined) streams.push([copyOf(args.at(at)), entries]);
  }
  return streams.length === 0 ? undefined : new EntriesReply(streams);
}

/** The entries after an id. Returns undefined if there are none. */
function behind(stream: Stream | undefined, start: StreamId, count: number): Reply[] | undefined {
  if (stream === undefined || stream.length === 0 || compareBytes(start, stream.lastId) >= 0) return undefined;
  const first = idAfter(start);
  const entries = first === undefined ? [] : entriesBetween(stream, first, GREATEST_ID, count);
  return entries.length === 0 ? undefined : entries;
}

function ofGroup(view: View, args: Args, group: Group, start: ReadStart, options: ReadOptions): Reply[] | undefined {
  const name = args.at((options.group as { consumerAt: number }).consumerAt);
  if (start === undefined) {
    const claimed = claim(view, group, name, options);
    const entries = claimed.concat(deliver(view, group, name, options.count - claimed.length, options));
    if (entries.length === 0) return undefined;
    group.save();
    return entries;
  }
  const entries = history(view, group, name, pendingAfter(group, name, start, options.count));
  group.save();
  return entries;
}

/** Delivers the pending entries that CLAIM asks for, each with its idle time and its earlier deliveries. */
function claim(view: View, group: Group, name: Uint8Array, { count, claimIdleMs }: ReadOptions): Reply[] {
  if (claimIdleMs === undefined) return [];
  return claimable(group, view.nowMs, claimIdleMs, count).map((pending) => claimOne(view, group, name, pending));
}

function claimOne(view: View, group: Group, name: Uint8Array, pending: PendingEntry): Reply {
  const { id, deliveredMs, deliveries } = pending;
  const shown = entryReply(id, group.stream.entry(id) as Uint8Array);
  group.assign(id, group.activeConsumer(name, view.nowMs), view.nowMs, oneMoreDelivery(deliveries), pending);
  return [...shown, Math.max(view.nowMs - deliveredMs, 0), shownDeliveries(deliveries)];
}

/** Delivers up to `count` entries that the group has not delivered yet. */
function deliver(view: View, group: Group, name: Uint8Array, count: number, options: ReadOptions): Reply[] {
  const { stream } = group;
  const first = idAfter(group.lastId);
  if (count === 0 || first === undefined || stream.length === 0 || compareBytes(first, stream.lastId) > 0) return [];
  const entries: Reply[] = [];
  const delivered: StreamId[] = [];
  stream.each(first, GREATEST_ID, (id, entry) => {
    const shown = entryReply(id, entry);
    if (options.claimIdleMs !== undefined) shown.push(0, 0);
    entries.push(shown);
    delivered.push(copyOf(id));
    return entries.length < count;
  });
  if (entries.length === 0) return entries;
  const consumer = options.noAck ? group.seenConsumer(name, view.nowMs) : group.activeConsumer(name, view.nowMs);
  for (const id of delivered) {
    moveOn(group, id);
    if (!options.noAck) group.assign(id, consumer, view.nowMs, 1, group.pendingAt(id));
  }
  return entries;
}

/** Sets the group's last id to `id`. */
function moveOn(group: Group, id: StreamId): void {
  const { stream } = group;
  const isGapless = !hasGaps(stream, group.lastId) && !isBeforeFirst(stream, group.lastId);
  if (group.entriesRead !== undefined && isGapless) group.entriesRead++;
  else if (stream.added > 0) group.entriesRead = entriesUpTo(stream, id);
  group.lastId = id;
}

function pendingAfter(group: Group, name: Uint8Array, id: StreamId, count: number): StreamId[] {
  const first = idAfter(id);
  return first === undefined ? [] : group.pendingIdsOf(name, first, count);
}

/** Delivers entries that are pending for a consumer again. */
function history(view: View, group: Group, name: Uint8Array, ids: readonly StreamId[]): Reply[] {
  const consumer = group.seenConsumer(name, view.nowMs);
  return ids.map((id) => {
    const entry = group.stream.entry(id);
    if (entry === undefined) return [textOfId(id), NULL_ARRAY];
    const before = group.pendingAt(id);
    if (before !== undefined) group.assign(id, consumer, view.nowMs, oneMoreDelivery(before.deliveries), before);
    return entryReply(id, entry);
  });
}
