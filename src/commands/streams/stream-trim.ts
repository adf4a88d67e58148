/**
 * Trimming of streams: the options that XADD and XTRIM share, and which entries are deleted.
 *
 * Redis stores entries in nodes of 100, and with `~` trims whole nodes. There are no nodes here, but the count is the
 * same: entries are deleted by hundreds of those ever added, so most XADDs with `MAXLEN ~` delete nothing. Replies
 * are Redis's as long as XDEL has made no gaps and entries are small (Redis also ends a node at 4 KiB).
 */

import { pushAll } from '../../util/arrays.ts';
import { compareBytes, copyOf } from '../../util/bytes.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { eachSliced } from '../collections/collection-row.ts';
import { CommandError } from '../errors.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { GREATEST_ID, idAfter, idAt, LEAST_ID, type StreamId, type WantedId, wantedIdAt } from './stream-id.ts';
import { type DeletionPolicy, forget, isNeeded, policyOf } from './stream-deletion.ts';
import { Group } from './stream-group.ts';
import type { Sliced } from '../sliced.ts';
import { Stream } from './stream-row.ts';
import { type Draft, draftOf } from '../../keyspace/cells/draft.ts';
import { mostPending } from './stream-steps.ts';

/** Redis's default of stream-node-max-entries. */
const NODE_ENTRIES = 100;

/** Entries that `~` deletes without a LIMIT, as in Redis. */
const DEFAULT_LIMIT = 100 * NODE_ENTRIES;

/** A stream with up to this many entries is trimmed in one tick. */
const LOOKED_THROUGH = 2000;

const TWO_STRATEGIES = 'ERR syntax error, MAXLEN and MINID options at the same time are not compatible';
const LIMIT_ALONE = 'ERR syntax error, LIMIT cannot be used without specifying a trimming strategy';
const NO_STRATEGY = 'ERR syntax error, XTRIM must be called with a trimming strategy';
const LIMIT_EXACT = 'ERR syntax error, LIMIT cannot be used without the special ~ option';
const TWO_PRODUCERS = 'ERR syntax error, IDMP/IDMPAUTO specified multiple times';
const EMPTY_IID = 'ERR syntax error, IDMP requires a non-empty idempotent ID';
const IDEMPOTENT_WITH_ID = 'ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs';

export interface TrimOptions {
  maxLength: number | undefined;
  minId: StreamId | undefined;
  approximate: boolean;
  /** Entries deleted at most; 0: no limit. */
  limit: number;
  policy: DeletionPolicy;
}

export interface AddOptions extends TrimOptions {
  noMakeStream: boolean;
  /** The requested id. If undefined, the next id is generated. */
  wanted: WantedId | undefined;
  /** For IDMP and IDMPAUTO: indexes of the arguments with the producer and, for IDMP, the idempotent id. */
  idempotent: { readonly producerAt: number; readonly iidAt: number | undefined } | undefined;
  /** Index of the first argument after the id. */
  end: number;
}

/**
 * Parses the arguments of XADD from argument 2 to the id, or those of XTRIM to the end. `isReplayed`: another server
 * has run the command, and has replaced `*` by the id that it chose. Throws `CommandError`.
 */
export function addOrTrimOptions(args: Args, isAdd: boolean, isReplayed = false): AddOptions {
  const options: AddOptions = {
    maxLength: undefined,
    minId: undefined,
    approximate: false,
    limit: 0,
    policy: 'KEEPREF',
    noMakeStream: false,
    wanted: undefined,
    idempotent: undefined,
    end: args.count,
  };
  let limitGiven = false;
  let policy: DeletionPolicy | undefined;
  for (let i = 2; i < args.count; i++) {
    const name = optionName(args, i);
    const hasNext = i + 1 < args.count;
    if (isAdd && name === '*') {
      options.end = i + 1;
      break;
    }
    if ((name === 'MAXLEN' || name === 'MINID') && hasNext) i = strategyAt(args, i, name, options);
    else if (name === 'LIMIT' && hasNext) {
      options.limit = clampedIntegerOf(args, ++i);
      if (options.limit < 0) throw new CommandError('ERR The LIMIT argument must be >= 0.');
      limitGiven = true;
    } else if (isAdd && name === 'NOMKSTREAM') options.noMakeStream = true;
    else if (policy === undefined && policyOf(name) !== undefined) policy = policyOf(name);
    else if (isAdd && ((name === 'IDMP' && i + 2 < args.count) || (name === 'IDMPAUTO' && hasNext))) {
      i = producerAt(args, i, name, options);
    } else if (isAdd) {
      options.wanted = wantedIdAt(args, i);
      if (options.idempotent !== undefined && !isReplayed) throw new CommandError(IDEMPOTENT_WITH_ID);
      options.end = i + 1;
      break;
    } else throw syntaxError();
  }
  options.policy = policy ?? 'KEEPREF';
  checkLimit(options, limitGiven, isAdd);
  return options;
}

/** Parses IDMP or IDMPAUTO at argument i; returns the index of its last argument. */
function producerAt(args: Args, i: number, name: 'IDMP' | 'IDMPAUTO', options: AddOptions): number {
  if (options.idempotent !== undefined) throw new CommandError(TWO_PRODUCERS);
  if (args.length(i + 1) === 0) throw new CommandError(`ERR syntax error, ${name} requires a non-empty producer ID`);
  const iidAt = name === 'IDMP' ? i + 2 : undefined;
  if (iidAt !== undefined && args.length(iidAt) === 0) throw new CommandError(EMPTY_IID);
  options.idempotent = { producerAt: i + 1, iidAt };
  return iidAt ?? i + 1;
}

/** Parses MAXLEN or MINID at argument i; returns the index of its last argument. */
function strategyAt(args: Args, i: number, name: 'MAXLEN' | 'MINID', options: AddOptions): number {
  if (trims(options)) throw new CommandError(TWO_STRATEGIES);
  const sign = i + 2 < args.count ? args.text(i + 1) : '';
  const hasSign = sign === '~' || sign === '=';
  options.approximate = sign === '~';
  const at = i + (hasSign ? 2 : 1);
  if (name === 'MINID') options.minId = idAt(args, at);
  else {
    options.maxLength = clampedIntegerOf(args, at);
    if (options.maxLength < 0) throw new CommandError('ERR The MAXLEN argument must be >= 0.');
  }
  return at;
}

function checkLimit(options: AddOptions, limitGiven: boolean, isAdd: boolean): void {
  if (options.limit !== 0 && !trims(options)) throw new CommandError(LIMIT_ALONE);
  if (!isAdd && !trims(options)) throw new CommandError(NO_STRATEGY);
  if (limitGiven && !options.approximate) throw new CommandError(LIMIT_EXACT);
  if (!limitGiven && options.approximate) options.limit = DEFAULT_LIMIT;
}

export function trims({ maxLength, minId }: TrimOptions): boolean {
  return maxLength !== undefined || minId !== undefined;
}

/** Deletes entries as the options say, and returns their number. Throws `Miss`. */
export function trim(stream: Stream, options: TrimOptions): number {
  const { maxLength, minId, approximate, policy } = options;
  if (policy !== 'KEEPREF') return trimReferenced(stream, options);
  if (maxLength !== undefined) {
    const surplus = Math.max(stream.length - maxLength, 0);
    return dropFirst(stream, approximate ? wholeNodes(stream, surplus, options.limit) : surplus);
  }
  const old = idsBefore(stream, minId as StreamId, options);
  if (stream.dropsAsRange(old.length)) stream.dropBefore(idAfter(old.at(-1) as StreamId) ?? GREATEST_ID, old.length);
  else stream.dropFirst(old);
  return old.length;
}

/** Whether an exact trim of a live row would go through too many entries for one tick. Throws `Miss`. */
export function trimsMany(view: View, row: Row, { approximate, maxLength = 0, minId }: TrimOptions): boolean {
  const most = view.keyspace.mostAtOnce;
  const elements = view.elements(row);
  if (approximate || elements.count - maxLength <= most) return false;
  return minId === undefined || firstIds(new Stream(elements), most + 1, minId).length > most;
}

/** The entries to delete from the beginning of a stream. */
interface Surplus {
  readonly count: number;
  /** The first id that remains. */
  readonly left: StreamId;
}

/**
 * Like `trim`, on a live row; finding the place to cut a large stream may take several ticks. Throws `Miss`,
 * `LongChange`.
 */
export function trimInTicks(view: View, row: Row, options: TrimOptions): number {
  const stream = new Stream(view.elements(row));
  if (options.policy !== 'KEEPREF') return trimReferencedInTicks(view, row, options);
  const made = view.made(row);
  if (made !== undefined) {
    // The result of `surplusOf`.
    const { count, left } = made.answer as Surplus;
    if (stream.dropsAsRange(count)) stream.dropBefore(left, count);
    else if (count > 0) stream.dropFirst(firstIds(stream, count));
    return count;
  }
  const { limit, approximate, maxLength } = options;
  // With a limit there is not much to search.
  const isShort = approximate && limit > 0 && limit <= DEFAULT_LIMIT;
  if (!view.maySpanTicks || isShort || stream.length <= LOOKED_THROUGH) return trim(stream, options);
  // The walk to the cut begins at the nearer end.
  const visits = maxLength === undefined || approximate ? 0 : Math.min(maxLength, stream.length - maxLength);
  throw new LongChange(row, () => surplusOf(view.lastingElements(row), options), { visits });
}

function* surplusOf(elements: Elements, options: TrimOptions): Sliced<Surplus> {
  const stream = new Stream(elements);
  const { length, lastId } = stream;
  const { maxLength, minId, approximate, limit } = options;
  const past = idAfter(lastId) ?? GREATEST_ID;
  const { lower = LEAST_ID, upper = past } = stream.range(LEAST_ID, GREATEST_ID);
  const whole = { lower: copyOf(lower), upper: copyOf(upper) };
  let count = maxLength === undefined ? length : Math.max(length - maxLength, 0);
  if (maxLength === undefined) {
    let old = 0;
    yield* eachSliced(elements, whole, (id) => compareBytes(id, minId as StreamId) < 0 && ++old !== limit);
    count = old;
  }
  if (approximate) count = wholeNodes(stream, count, limit);
  if (count === 0 || count === length) return { count, left: past };
  const reverse = length - count < count;
  let steps = reverse ? length - count : count + 1;
  let left = past;
  yield* eachSliced(elements, { ...whole, reverse }, (id) => {
    if (--steps === 0) left = copyOf(id);
    return steps > 0;
  });
  return { count, left };
}

/** Deletes the first `count` entries, and returns their number. */
function dropFirst(stream: Stream, count: number): number {
  if (count === 0) return 0;
  if (stream.dropsAsRange(count)) stream.dropBefore(firstLeft(stream, count), count);
  else if (!stream.dropQueued(count)) stream.dropFirst(firstIds(stream, count));
  return count;
}

/** The id after the first `count` entries, found from the nearer end. */
function firstLeft(stream: Stream, count: number): StreamId {
  const left = stream.length - count;
  if (left === 0) return idAfter(stream.lastId) ?? GREATEST_ID;
  const reverse = left < count;
  let steps = reverse ? left : count + 1;
  let id: StreamId = GREATEST_ID;
  const visit = (each: Uint8Array): boolean => {
    if (--steps === 0) id = copyOf(each);
    return steps > 0;
  };
  stream.each(LEAST_ID, GREATEST_ID, visit, reverse);
  return id;
}

/** Like `trim`, if consumer groups matter: they lose deleted entries too, or entries that one of them needs stay. */
function trimReferenced(stream: Stream, options: TrimOptions): number {
  const { maxLength, minId, policy, limit } = options;
  const groups = Group.all(stream);
  const most = maxLength === undefined ? stream.length : stream.length - maxLength;
  const ids: StreamId[] = [];
  if (policy === 'DELREF') {
    const surplus = options.approximate ? wholeNodes(stream, most, limit) : most;
    pushAll(ids, minId === undefined ? firstIds(stream, surplus) : idsBefore(stream, minId, options));
  } else {
    for (const id of firstIds(stream, stream.length, minId)) {
      if (ids.length >= most || (limit > 0 && ids.length >= limit)) break;
      if (!isNeeded(groups, id)) ids.push(id);
    }
  }
  removeAll(stream, groups, ids, policy);
  return ids.length;
}

function trimReferencedInTicks(view: View, row: Row, options: TrimOptions): number {
  const stream = new Stream(view.elements(row));
  const surplus = stream.length - (options.maxLength ?? 0);
  const most = mostPending(view, stream);
  const isLong = (): boolean =>
    !options.approximate && surplus > most && firstIds(stream, most + 1, options.minId).length > most;
  return (
    draftOf(view, row, isLong, (draft) =>
      trimInSteps(draft, () => new Stream(view.elements(row)), surplus, options),
    )?.() ?? trim(stream, options)
  );
}

function* trimInSteps(
  draft: Draft,
  streamNow: () => Stream,
  surplus: number,
  { minId, policy }: TrimOptions,
): Sliced<number> {
  let count = 0;
  for (let next: StreamId | undefined = LEAST_ID; next !== undefined && count < surplus;) {
    const from: StreamId = next;
    const step: { removed: number; next: StreamId | undefined } = yield* draft.step((items) => {
      const stream = streamNow();
      const most = Math.min(items, surplus - count);
      const ids = firstIds(stream, most + 1, minId, from);
      const groups = Group.all(stream);
      const removed = ids.slice(0, most).filter((id) => policy === 'DELREF' || !isNeeded(groups, id));
      removeAll(stream, groups, removed, policy);
      return { removed: removed.length, next: ids[most] };
    });
    count += step.removed;
    ({ next } = step);
  }
  return count;
}

function removeAll(stream: Stream, groups: readonly Group[], ids: readonly StreamId[], policy: DeletionPolicy): void {
  for (const id of ids) {
    if (policy === 'DELREF') forget(groups, id);
    stream.remove(id);
  }
  for (const group of groups) group.saveReleases();
}

/** Up to `most` first ids, only those before `minId` if it is given. */
function firstIds(stream: Stream, most: number, minId?: StreamId, from = LEAST_ID): StreamId[] {
  const ids: StreamId[] = [];
  if (most <= 0 || stream.length === 0) return ids;
  stream.each(from, GREATEST_ID, (id) => {
    if (minId !== undefined && compareBytes(id, minId) >= 0) return false;
    ids.push(copyOf(id));
    return ids.length < most;
  });
  return ids;
}

/** The ids before this one, as far as the options allow to delete them. */
function idsBefore(stream: Stream, minId: StreamId, { approximate, limit }: TrimOptions): StreamId[] {
  const { length } = stream;
  if (!approximate) return firstIds(stream, length, minId);
  const old = firstIds(stream, limit === 0 ? length : Math.min(limit, length), minId);
  return old.slice(0, wholeNodes(stream, old.length, limit));
}

/** How many of the first `surplus` entries are in nodes that can be deleted whole. */
function wholeNodes(stream: Stream, surplus: number, limit: number): number {
  const { length } = stream;
  const passed = (stream.added - length) % NODE_ENTRIES;
  const inNodes = (nodes: number): number => Math.min(nodes * NODE_ENTRIES - passed, length);
  const most = limit === 0 ? surplus : Math.min(surplus, limit);
  let nodes = Math.floor((most + passed) / NODE_ENTRIES);
  // The last node may be shorter than the others.
  if (inNodes(nodes + 1) <= most) nodes++;
  return nodes === 0 ? 0 : inNodes(nodes);
}
