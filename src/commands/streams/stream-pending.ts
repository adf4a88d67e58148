/** Pending entries (delivered, not acknowledged): XPENDING, XCLAIM, XAUTOCLAIM, XNACK. */

import { compareBytes } from '../../util/bytes.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf, clampToSafe, int64Of, parseInt64 } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { NULL_ARRAY, type Reply } from '../reply.ts';
import { noEvents } from '../events.ts';
import { MAX_DELIVERIES, oneMoreDelivery, shownDeliveries, storedDeliveries } from './stream-deliveries.ts';
import { Group, isNacked, NACKED, type Pending } from './stream-group.ts';
import {
  GREATEST_ID,
  idAt,
  intervalEndAt,
  intervalStartAt,
  LEAST_ID,
  type StreamId,
  textOfId,
  tryIdAt,
} from './stream-id.ts';
import { entryReply } from './stream-plain.ts';
import { quoted, Stream, streamAt, streamCommand, streamDoc, unseen } from './stream-row.ts';
import { namesConsumer } from './stream-events.ts';
import { reportsAtLeast } from '../reported-version.ts';
import { type Draft, draftOf } from '../../keyspace/cells/draft.ts';
import { counted, inSteps, whileItems } from '../collections/in-steps.ts';
import { rowAt } from '../key-row.ts';
import { ReplyRows } from '../reply-rows.ts';
import type { Sliced } from '../sliced.ts';
import { mostPending, ofIds } from './stream-steps.ts';
import { SLICED_FROM } from '../collections/collection-row.ts';
import { readSnapshot, whenLoaded } from '../collections/collection-snapshot.ts';

/** Entries that XAUTOCLAIM claims without a COUNT, and entries it visits for each, as in Redis. */
const CLAIM_COUNT = 100;
const LOOKED_AT_FACTOR = 10;
/** A COUNT beyond this is refused, as in Redis. */
const MAX_CLAIM_COUNT = 2 ** 59 - 1;

/** The pending entries that a long XPENDING looks at in one slice. */
const PAGE_ENTRIES = 500;

const BAD_ID_COUNT = 'ERR numids must be a positive integer';

export const pendingStreamCommands: readonly Command[] = [
  streamCommand({
    name: 'xpending',
    arity: -3,
    syntax: 'key group [[IDLE min-idle-time:i] start end count:i [consumer]]',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    access: 'read',
    doc: streamDoc('Shows the entries that were delivered but not acknowledged.', '5.0.0', 'O(N) for N entries'),
    run: pending,
    isLong: isLongPending,
    runSliced: pendingSliced,
  }),
  streamCommand({
    name: 'xclaim',
    syntax:
      'key group consumer min-idle-time id... [IDLE ms:i] [TIME unix-time-milliseconds:u] [RETRYCOUNT count:i] [FORCE] [JUSTID] [LASTID lastid]',
    keyFlags: 'RW update',
    showsValues: true,
    tips: ['nondeterministic_output'],
    events: namesConsumer,
    arity: -6,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Transfers pending entries to another consumer.', '5.0.0', 'O(N) for N ids'),
    spansTicks: true,
    ...unseen(
      inSteps(
        ofIds(
          'each',
          whileItems(5, (args, i) => tryIdAt(args, i) !== undefined),
        ),
        claim,
      ).run,
    ),
  }),
  streamCommand({
    name: 'xautoclaim',
    syntax: 'key group consumer min-idle-time start [COUNT count:i] [JUSTID]',
    keyFlags: 'RW delete',
    showsValues: true,
    tips: ['nondeterministic_output'],
    events: namesConsumer,
    arity: -6,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc(
      'Transfers entries that have been pending for too long to a consumer.',
      '6.2.0',
      'O(N) for N entries',
    ),
    spansTicks: true,
    ...unseen(claimIdle),
  }),
  streamCommand({
    name: 'xnack',
    syntax: 'key group (SILENT|FAIL|FATAL) (IDS numids:i id...) [RETRYCOUNT count:i] [FORCE]',
    keyFlags: 'RW update',
    events: noEvents,
    arity: -7,
    flags: ['write', 'fast'],
    access: 'update',
    doc: streamDoc('Releases pending entries, so that any consumer can claim them at once.', '8.8.0', 'O(N) for N ids'),
    spansTicks: true,
    ...unseen(inSteps(ofIds('sum', counted('IDS', 4)), nack).run),
  }),
];

/** The group in arguments 1 and 2, which must exist. Throws `Miss`, `CommandError`. */
function groupAt(view: View, args: Args): Group {
  const stream = streamAt(view, args);
  const group = stream === undefined ? undefined : Group.find(stream, args.at(2));
  if (group !== undefined) return group;
  throw new CommandError(`NOGROUP No such key '${quoted(args, 1)}' or consumer group '${quoted(args, 2)}'`);
}

function pending(view: View, args: Args): Reply {
  if (args.count === 3) return pendingSummary(groupAt(view, args));
  const query = pendingQuery(args);
  return pendingEntries(view, groupAt(view, args), query).entries;
}

function isLongPending(view: View, args: Args): boolean {
  if (args.count === 3) return false;
  const { count, minIdleMs } = pendingQuery(args);
  return (count > SLICED_FROM || minIdleMs > 0) && groupAt(view, args).pending > SLICED_FROM;
}

function pendingSliced(view: View, args: Args, context: Context): Sliced<Reply> {
  return readSnapshot(view, rowAt(view, args, 1), function* (elements) {
    const query = pendingQuery(args);
    const group = (yield* whenLoaded(() => Group.find(new Stream(elements), args.at(2)))) as Group;
    const replies = new ReplyRows(view, context);
    let { count } = query;
    for (let next: StreamId | undefined = query.first; next !== undefined && count > 0;) {
      const rest: PendingQuery = { ...query, first: next, count };
      const page = yield* whenLoaded(() => pendingEntries(view, group, rest, PAGE_ENTRIES));
      ({ next } = page);
      count -= page.entries.length;
      yield* replies.addAll(page.entries);
      if (next !== undefined) yield undefined;
    }
    return replies.finish();
  });
}

function pendingQuery(args: Args): PendingQuery {
  if (args.count < 6 || args.count > 9) throw syntaxError();
  let at = 3;
  let minIdleMs = 0;
  if (optionName(args, 3) === 'IDLE') {
    minIdleMs = clampedIntegerOf(args, 4);
    if (args.count < 8) throw syntaxError();
    at = 5;
  }
  const count = Math.max(clampedIntegerOf(args, at + 2), 0);
  const first = intervalStartAt(args, at);
  const last = intervalEndAt(args, at + 1);
  const ofConsumer = at + 3 < args.count ? args.at(at + 3) : undefined;
  return { first, last, count, minIdleMs, ofConsumer };
}

function pendingSummary(group: Group): Reply {
  if (group.pending === 0) return [0, null, null, NULL_ARRAY];
  const edges = [false, true].map((reverse) => {
    let edge: Reply = null;
    group.eachPending(
      LEAST_ID,
      GREATEST_ID,
      (id) => {
        edge = textOfId(id);
        return false;
      },
      reverse,
    );
    return edge;
  });
  const consumers = group.allConsumers().filter((consumer) => consumer.pending > 0);
  return [group.pending, ...edges, consumers.map(({ name, pending }) => [name, String(pending)])];
}

interface PendingQuery {
  readonly first: StreamId;
  readonly last: StreamId;
  readonly count: number;
  readonly minIdleMs: number;
  readonly ofConsumer: Uint8Array | undefined;
}

/** Looks at up to `looks` entries. `next` is set if it has stopped for that reason. */
function pendingEntries(
  view: View,
  group: Group,
  query: PendingQuery,
  looks = Infinity,
): { entries: Reply[]; next: StreamId | undefined } {
  const { first, last, count, minIdleMs, ofConsumer } = query;
  const page = { entries: [] as Reply[], next: undefined as StreamId | undefined };
  const { entries } = page;
  if (count === 0 || compareBytes(first, last) > 0) return page;
  let left = looks;
  const show = (id: StreamId, { consumer, deliveredMs, deliveries }: Pending): boolean => {
    if (left-- === 0) {
      page.next = id;
      return false;
    }
    const idleMs = Math.max(view.nowMs - deliveredMs, 0);
    if (isNacked(consumer)) entries.push([textOfId(id), '', -1, shownDeliveries(deliveries)]);
    else if (idleMs >= minIdleMs) entries.push([textOfId(id), consumer, idleMs, shownDeliveries(deliveries)]);
    return entries.length < count;
  };
  if (ofConsumer === undefined) group.eachPending(first, last, show);
  else if (group.consumer(ofConsumer) !== undefined) {
    group.eachPendingOf(ofConsumer, first, (id) => {
      if (compareBytes(id, last) > 0) return false;
      const known = group.pendingAt(id);
      return known === undefined || show(id, known);
    });
  }
  return page;
}

interface ClaimOptions {
  minIdleMs: number;
  /** The new time of delivery of the claimed entries. */
  deliveredMs: number;
  /** Their new delivery count. If undefined, the count is incremented. */
  deliveries: number | undefined;
  force: boolean;
  justId: boolean;
}

function integerAt(args: Args, i: number, refusal: string): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined) throw new CommandError(refusal);
  return clampToSafe(value);
}

function claim(view: View, args: Args, context: Context): Reply {
  const group = groupAt(view, args);
  const minIdleMs = Math.max(integerAt(args, 4, 'ERR Invalid min-idle-time argument for XCLAIM'), 0);
  const ids: StreamId[] = [];
  let at = 5;
  for (; at < args.count; at++) {
    const id = tryIdAt(args, at);
    if (id === undefined) break;
    ids.push(id);
  }
  const options = claimOptions(view, args, at, group);
  options.minIdleMs = minIdleMs;
  if (reportsAtLeast(context, 7, 2)) group.seenConsumer(args.at(3), view.nowMs);
  const claimed: Reply[] = [];
  for (const id of ids) {
    const before = group.pendingAt(id);
    const reply = claimOne(view, group, id, args.at(3), options, before);
    if (reply !== undefined && reply !== null) claimed.push(reply);
  }
  group.save();
  return claimed;
}

function claimOptions(view: View, args: Args, from: number, group: Group): ClaimOptions {
  const options: ClaimOptions = { minIdleMs: 0, deliveredMs: -1, deliveries: undefined, force: false, justId: false };
  let lastId = LEAST_ID;
  for (let i = from; i < args.count; i++) {
    const name = optionName(args, i);
    const hasNext = i + 1 < args.count;
    if (name === 'FORCE') options.force = true;
    else if (name === 'JUSTID') options.justId = true;
    else if (name === 'IDLE' && hasNext) {
      options.deliveredMs = view.nowMs - integerAt(args, ++i, 'ERR Invalid IDLE option argument for XCLAIM');
    } else if (name === 'TIME' && hasNext) {
      options.deliveredMs = integerAt(args, ++i, 'ERR Invalid TIME option argument for XCLAIM');
    } else if (name === 'RETRYCOUNT' && hasNext) {
      const isNegative = integerAt(args, ++i, 'ERR Invalid RETRYCOUNT option argument for XCLAIM') < 0;
      options.deliveries = isNegative ? undefined : storedDeliveries(int64Of(args, i));
    } else if (name === 'LASTID' && hasNext) lastId = idAt(args, ++i);
    else throw new CommandError(`ERR Unrecognized XCLAIM option '${quoted(args, i)}'`);
  }
  if (compareBytes(lastId, group.lastId) > 0) group.lastId = lastId;
  if (options.deliveredMs < 0 || options.deliveredMs > view.nowMs) options.deliveredMs = view.nowMs;
  return options;
}

/** Returns the reply for a claimed entry, undefined if it is not claimed, or null if the entry no longer exists. */
function claimOne(
  view: View,
  group: Group,
  id: StreamId,
  name: Uint8Array,
  options: ClaimOptions,
  before: Pending | undefined,
): Reply | undefined {
  const { deliveredMs, minIdleMs, justId } = options;
  const entry = group.stream.entry(id);
  if (entry === undefined) {
    if (before !== undefined) group.release(id, before);
    return null;
  }
  if (before === undefined && !options.force) return undefined;
  const isOwned = before !== undefined && !isNacked(before.consumer);
  if (isOwned && minIdleMs > 0 && view.nowMs - before.deliveredMs < minIdleMs) return undefined;
  const consumer = group.activeConsumer(name, view.nowMs);
  const soFar = before?.deliveries ?? 1;
  const counted = justId ? soFar : oneMoreDelivery(soFar);
  group.assign(id, consumer, deliveredMs, options.deliveries ?? counted, before);
  return justId ? textOfId(id) : entryReply(id, entry);
}

function claimCount(args: Args, i: number): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < 1 || value > MAX_CLAIM_COUNT) throw new CommandError('ERR COUNT must be > 0');
  return clampToSafe(value);
}

function claimIdle(view: View, args: Args, context: Context): Reply {
  const minIdleMs = Math.max(integerAt(args, 4, 'ERR Invalid min-idle-time argument for XAUTOCLAIM'), 0);
  const first = intervalStartAt(args, 5);
  let count = CLAIM_COUNT;
  let justId = false;
  for (let i = 6; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'COUNT' && i + 1 < args.count) {
      count = claimCount(args, ++i);
    } else if (name === 'JUSTID') justId = true;
    else throw syntaxError();
  }
  const group = groupAt(view, args);
  const options: ClaimOptions = { minIdleMs, deliveredMs: view.nowMs, deliveries: undefined, force: false, justId };
  const pass = (from: StreamId, limits: ClaimLimits): Claimed => {
    const present = groupAt(view, args);
    if (reportsAtLeast(context, 7, 2)) present.seenConsumer(args.at(3), view.nowMs);
    return claimFrom(view, present, args.at(3), { ...options, ...limits, from });
  };
  const limits = { count, looks: count * LOOKED_AT_FACTOR };
  const isLong = (): boolean => isLongClaim(view, group, { ...options, ...limits, from: first });
  const replies = (): ReplyRows => new ReplyRows(view, context);
  const drafted = draftOf(view, rowAt(view, args, 1), isLong, (draft) =>
    claimInSteps(draft, first, limits, { pass, replies }),
  );
  if (drafted !== undefined) return drafted();
  const { next, claimed, deleted } = pass(first, limits);
  return [textOfId(next ?? LEAST_ID), claimed, deleted];
}

/** XAUTOCLAIM ends when it has claimed or dropped `count` entries, or has looked at `looks`. */
interface ClaimLimits {
  readonly count: number;
  readonly looks: number;
}

type ClaimPass = ClaimOptions & ClaimLimits & { readonly from: StreamId };

interface Claimed {
  /** Undefined if it has reached the last pending entry. */
  readonly next: StreamId | undefined;
  readonly claimed: Reply[];
  readonly deleted: Reply[];
}

function claimFrom(view: View, group: Group, name: Uint8Array, pass: ClaimPass): Claimed {
  const claimed: Reply[] = [];
  const deleted: Reply[] = [];
  let next: StreamId | undefined;
  let { looks } = pass;
  group.eachPending(pass.from, GREATEST_ID, (id, before) => {
    if (looks === 0 || claimed.length + deleted.length >= pass.count) {
      next = id;
      return false;
    }
    looks--;
    const reply = claimOne(view, group, id, name, pass, before);
    if (reply === null) deleted.push(textOfId(id));
    else if (reply !== undefined) claimed.push(reply);
    return true;
  });
  group.save();
  return { next, claimed, deleted };
}

/** Whether it would claim too many entries for one tick, or look at far too many. Throws `Miss`. */
function isLongClaim(view: View, group: Group, { from, count, minIdleMs }: ClaimPass): boolean {
  const most = mostPending(view, group.stream);
  if (Math.min(count, group.pending) <= most) return false;
  let left = most * LOOKED_AT_FACTOR;
  group.eachPending(from, GREATEST_ID, (_id, { deliveredMs }) => {
    left -= view.nowMs - deliveredMs >= minIdleMs ? LOOKED_AT_FACTOR : 1;
    return left >= 0;
  });
  return left < 0;
}

function* claimInSteps(
  draft: Draft,
  first: StreamId,
  limits: ClaimLimits,
  { pass, replies }: { pass(from: StreamId, limits: ClaimLimits): Claimed; replies(): ReplyRows },
): Sliced<Reply> {
  const [claimed, deleted] = [replies(), replies()];
  let { count, looks } = limits;
  let next: StreamId | undefined = first;
  while (next !== undefined && count > 0 && looks > 0) {
    const from: StreamId = next;
    const step: Claimed & { looks: number } = yield* draft.step((most) => {
      const own = { count, looks: Math.min(most, looks) };
      return { ...own, ...pass(from, own) };
    });
    ({ next } = step);
    count -= step.claimed.length + step.deleted.length;
    looks -= step.looks;
    yield* claimed.addAll(step.claimed);
    yield* deleted.addAll(step.deleted);
  }
  return [textOfId(next ?? LEAST_ID), claimed.finish(), deleted.finish()];
}

/** What each mode of XNACK makes of an entry's delivery counter. */
const NACK_MODES: ReadonlyMap<string, (deliveries: number) => number> = new Map([
  ['SILENT', (deliveries: number) => Math.max(deliveries - 1, 0)],
  ['FAIL', (deliveries: number) => deliveries],
  ['FATAL', () => MAX_DELIVERIES],
]);

interface NackOptions {
  readonly ids: readonly StreamId[];
  readonly deliveries: number | undefined;
  readonly force: boolean;
}

function nackOptions(args: Args): NackOptions {
  let [idsAt, count] = [0, 0];
  let deliveries: number | undefined;
  let force = false;
  for (let i = 4; i < args.count; i++) {
    const name = optionName(args, i);
    const hasNext = i + 1 < args.count;
    if (name === 'FORCE') force = true;
    else if (name === 'RETRYCOUNT' && hasNext) {
      const given = int64Of(args, ++i);
      if (given < 0) throw new CommandError('ERR Invalid RETRYCOUNT value, must be >= 0');
      deliveries = storedDeliveries(given);
    } else if (name === 'IDS' && hasNext) {
      count = integerAt(args, ++i, BAD_ID_COUNT);
      if (count < 1) throw new CommandError(BAD_ID_COUNT);
      if (i + count >= args.count) throw new CommandError("ERR number of IDs doesn't match numids");
      idsAt = i + 1;
      i += count;
    } else throw new CommandError(`ERR Unrecognized XNACK option '${quoted(args, i)}'`);
  }
  if (count === 0) throw new CommandError('ERR syntax error, expected IDS keyword');
  return { ids: Array.from({ length: count }, (_, n) => idAt(args, idsAt + n)), deliveries, force };
}

function nack(view: View, args: Args): Reply {
  const group = groupAt(view, args);
  const mode = NACK_MODES.get(optionName(args, 3));
  if (mode === undefined) throw new CommandError('ERR mode must be SILENT, FAIL, or FATAL');
  const { ids, deliveries, force } = nackOptions(args);
  let released = 0;
  for (const id of ids) {
    const before = group.pendingAt(id);
    if (before === undefined && (!force || group.stream.entry(id) === undefined)) continue;
    group.assign(id, group.seenConsumer(NACKED, 0), 0, deliveries ?? mode(before?.deliveries ?? 0), before);
    released++;
  }
  if (released > 0) group.save();
  return released;
}
