/** The handlers that find their series by labels. Each series is then read with an ordinary TS.GET or TS.RANGE. */

import type { Aggregator } from './directives.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { groupBy } from '../../util/arrays.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { bytesOf } from '../../util/bytes.ts';
import { Args } from '../args.ts';
import type { Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { ReplyRows } from '../reply-rows.ts';
import { ErrorReply, MapReply, type Reply, SetReply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { aggregatorNamed, arityError, findOption, seriesError, wordAt } from './arguments.ts';
import { Bucket } from './bucket.ts';
import { type Condition, filterAt, type Label } from './labels.ts';
import { type RangeQuery, rangeQueryAt } from './range-options.ts';
import { VALUE_COST } from './range.ts';
import { type Keyed, keyedReply, labelsReply, type Protocol, sampleReply, valueIn } from './replies.ts';
import { firstTimes } from './samples.ts';
import { NO_SERIES, OTHER_TYPE } from './series.ts';
import type { Time } from './time.ts';

const NO_PERMISSION =
  "NOPERM TSDB: current user doesn't have read permission to one or more keys that match the specified filter";

const MAX_SELECTED_LABELS = 50;

/** The options are passed on to the read of every series. */
const MAX_OPTION_BYTES = 64 * 1024;

/** So many series are read at the same time. */
const READS_AT_ONCE = 64;

/** These words end the list of SELECTED_LABELS. */
const KEYWORDS = new Set([
  'WITHLABELS',
  'AGGREGATION',
  'ALIGN',
  'GROUPBY',
  'REDUCE',
  'FILTER',
  'FILTER_BY_VALUE',
  'FILTER_BY_TS',
  'COUNT',
  'EXCLUDEEMPTY',
]);

export interface Labelled {
  /** Each character is one byte. */
  readonly key: string;
  readonly labels: readonly Label[];
}

/** The series of the client's database, wherever they are stored. */
export interface SeriesDirectory {
  /** Returns the matches in any order, whatever the user may read. */
  find(filter: readonly Condition[]): Sliced<Labelled[]>;
  /** Runs commands that each read one series, and returns their replies or errors. */
  read(calls: readonly Args[]): Sliced<readonly Reply[]>;
}

interface Grouping {
  readonly label: string;
  readonly reducer: Aggregator;
}

type Selection = 'all' | readonly string[];

export class LabelQuery {
  private readonly directory: SeriesDirectory;
  private readonly args: Args;
  private readonly context: Context;
  private readonly mayStream: boolean;
  private readonly pacer = new Pacer();

  constructor(directory: SeriesDirectory, view: View, args: Args, context: Context) {
    this.mayStream = view.mayStream;
    // The replies of the single reads are looked into, so they must not be encoded.
    view.mayStream = false;
    this.directory = directory;
    this.args = args.copy();
    this.context = context;
  }

  *keys(): Sliced<Reply> {
    const keys = (yield* this.directory.find(filterAt(this.args, 1))).map(({ key }) => key).sort();
    return new SetReply(keys.map(bytesOf).filter((key) => this.context.mayRead('ts.queryindex', key)));
  }

  *labels(): Sliced<Reply> {
    const { args, context } = this;
    const kind = wordAt(args, 1);
    if (kind !== 'LABELS' && kind !== 'VALUES') throw seriesError('unknown subtype, must be one of LABELS|VALUES');
    const at = kind === 'LABELS' ? 2 : 3;
    if (at > args.count) throw arityError(args);
    if (at < args.count && wordAt(args, at) !== 'FILTER') throw seriesError('unknown argument, expected FILTER');
    if (at + 1 === args.count) throw seriesError('FILTER given with no filter expressions');
    const wanted = kind === 'VALUES' ? args.text(2) : undefined;
    const texts = new Set<string>();
    for (const { key, labels } of yield* this.directory.find(at < args.count ? filterAt(args, at + 1) : [])) {
      if (!context.mayRead('ts.querylabels', bytesOf(key))) continue;
      for (const [name, value] of labels) {
        if (wanted === undefined) texts.add(name);
        else if (name === wanted) texts.add(value);
      }
      yield* this.pace(labels.length);
    }
    return new SetReply([...texts].sort().map(bytesOf));
  }

  *lastSamples(): Sliced<Reply> {
    const { args } = this;
    const at = findOption(args, 'FILTER', 1);
    if (at < 0) throw arityError(args);
    const selection = selectionOf(args, at);
    const found = yield* this.readable(filterAt(args, at + 1));
    const options = findOption(args, 'LATEST', 1, at) < 0 ? [] : [bytesOf('LATEST')];
    const entries: Keyed[] = [];
    for (const [{ key, labels }, sample] of yield* readEach(this.directory, found, 'ts.get', options)) {
      entries.push([bytesOf(key), [selected(labels, selection), sample]]);
      yield* this.pace(labels.length);
    }
    return keyedReply(entries, this.context.protocol);
  }

  *ranges(reverse: boolean): Sliced<Reply> {
    const { args } = this;
    const { protocol } = this.context;
    const at = findOption(args, 'FILTER', 3);
    const words = args.words().slice(0, at < 0 ? args.count : at);
    const options = Args.ofList(words);
    const query = rangeQueryAt(options, 1, reverse);
    if (at < 0) throw seriesError('missing FILTER argument');
    if (options.byteLength + options.count > MAX_OPTION_BYTES) throw seriesError('the options are too long');
    const selection = selectionOf(args, at);
    const groupAt = findOption(args, 'GROUPBY', 3);
    if (groupAt >= 0 && groupAt < at) throw seriesError('GROUPBY should always come after filter');
    const end = groupAt < 0 ? args.count : groupAt;
    if (end === at + 1) throw seriesError('missing labels for filter argument');
    const filter = filterAt(args, at + 1, end);
    const excludesEmpty = findOption(args, 'EXCLUDEEMPTY', 3, at) >= 0;
    if (excludesEmpty && groupAt >= 0) throw seriesError('EXCLUDEEMPTY is not allowed with GROUPBY');
    const grouping = groupAt < 0 ? undefined : groupingAt(args, groupAt, query);
    const found = yield* this.readable(filter);
    const ranges = yield* readEach<readonly Reply[]>(
      this.directory,
      found,
      reverse ? 'ts.revrange' : 'ts.range',
      words.slice(1),
    );
    if (grouping !== undefined) return keyedReply(yield* this.groups(ranges, grouping, query, selection), protocol);
    const notes = notesOf({ aggregators: query.aggregation?.aggregators ?? [] }, protocol);
    const entries: Keyed[] = [];
    for (const [{ key, labels }, rows] of ranges) {
      if (!excludesEmpty || rows.length > 0)
        entries.push([bytesOf(key), [selected(labels, selection), ...notes, yield* this.encoded(rows)]]);
      yield* this.pace(labels.length);
    }
    return keyedReply(entries, protocol);
  }

  private *groups(
    ranges: ReadonlyMap<Labelled, readonly Reply[]>,
    { label, reducer }: Grouping,
    query: RangeQuery,
    selection: Selection,
  ): Sliced<Keyed[]> {
    const { protocol } = this.context;
    const groups = groupBy([...ranges.keys()], ({ labels }) => labels.find(([name]) => name === label)?.[1] ?? '');
    groups.delete('');
    const entries: Keyed[] = [];
    for (const value of [...groups.keys()].sort()) {
      const members = groups.get(value) ?? [];
      const keys = members.map(({ key }) => key);
      const labels: Label[] = [[label, value]];
      if (protocol === 2 || selection !== 'all') labels.push(['__reducer__', reducer], ['__source__', keys.join(',')]);
      const notes = notesOf({ reducers: [reducer], sources: keys.map(bytesOf) }, protocol);
      const rows = yield* this.reduce(
        members.map((member) => ranges.get(member) ?? []),
        reducer,
        query,
      );
      entries.push([bytesOf(`${label}=${value}`), [selected(labels, selection), ...notes, rows]]);
    }
    return entries;
  }

  private *reduce(ranges: readonly (readonly Reply[])[], reducer: Aggregator, query: RangeQuery): Sliced<Reply> {
    const buckets = new Map<Time, Bucket>();
    for (const rows of ranges) {
      for (const [time, value] of rows as readonly [Time, Reply][]) {
        let bucket = buckets.get(time);
        if (bucket === undefined) buckets.set(time, (bucket = new Bucket(time)));
        bucket.add(time, valueIn(value));
        yield* this.pace(1);
      }
    }
    const reduced: Reply[] = [];
    for (const time of firstTimes(buckets.keys(), query)) {
      const bucket = buckets.get(time) as Bucket;
      const value = reducer === 'sum' && bucket.count === 0 ? NaN : bucket.result(reducer);
      reduced.push(sampleReply({ time, value }, this.context.protocol));
      yield* this.pace(1);
    }
    return yield* this.encoded(reduced);
  }

  private *encoded(rows: readonly Reply[]): Sliced<Reply> {
    const reply = new ReplyRows({ mayStream: this.mayStream }, this.context);
    for (const row of rows) {
      reply.add(row);
      if (reply.isDue) yield* reply.rest();
    }
    return reply.finish();
  }

  /** Leaving out a forbidden series would silently change a sum, so the whole query is refused, as in Redis. */
  private *readable(filter: readonly Condition[]): Sliced<Labelled[]> {
    const name = this.args.text(0).toLowerCase();
    const found = yield* this.directory.find(filter);
    if (!found.every(({ key }) => this.context.mayRead(name, bytesOf(key)))) throw new CommandError(NO_PERMISSION);
    return found.sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  private *pace(values: number): Sliced<void> {
    budget.step(values);
    budget.spend(values * VALUE_COST);
    if (this.pacer.isDue) yield* this.pacer.rest(undefined);
  }
}

/** It leaves out the series that were deleted after they were found. */
export function* readEach<R = Reply>(
  directory: SeriesDirectory,
  found: readonly Labelled[],
  name: string,
  options: readonly Uint8Array[],
): Sliced<Map<Labelled, R>> {
  const results = new Map<Labelled, R>();
  for (let at = 0; at < found.length; at += READS_AT_ONCE) {
    const some = found.slice(at, at + READS_AT_ONCE);
    const replies = yield* directory.read(some.map(({ key }) => Args.ofList([name, bytesOf(key), ...options])));
    for (const [i, reply] of replies.entries()) {
      if (!(reply instanceof ErrorReply)) results.set(some[i] as Labelled, reply as R);
      else if (reply.message !== NO_SERIES && reply.message !== OTHER_TYPE) throw new CommandError(reply.message);
    }
    if (at > 0) budget.check();
  }
  return results;
}

function selectionOf(args: Args, end: number): Selection {
  const wantsAll = findOption(args, 'WITHLABELS', 1, end) >= 0;
  const at = findOption(args, 'SELECTED_LABELS', 1, end);
  if (at < 0) return wantsAll ? 'all' : [];
  if (wantsAll) throw seriesError('cannot accept WITHLABELS and SELECT_LABELS together');
  const names: string[] = [];
  for (let i = at + 1; i < end && !KEYWORDS.has(wordAt(args, i)); i++) {
    if (names.push(args.text(i)) > MAX_SELECTED_LABELS || args.length(i) > MAX_OPTION_BYTES)
      throw seriesError('reached max size for SELECT_LABELS');
  }
  if (names.length === 0) throw seriesError('SELECT_LABELS should have at least 1 parameter');
  return names;
}

function selected(labels: readonly Label[], selection: Selection): Reply {
  if (selection === 'all') return labelsReply(labels);
  return labelsReply(
    selection.map((wanted) => labels.find(([name]) => name.toLowerCase() === wanted.toLowerCase()) ?? [wanted, null]),
  );
}

function groupingAt(args: Args, at: number, { aggregation }: RangeQuery): Grouping {
  if (args.count !== at + 4 || wordAt(args, at + 2) !== 'REDUCE') throw arityError(args);
  const reducer = aggregatorNamed(wordAt(args, at + 3));
  if (reducer === undefined || ['first', 'last', 'twa'].includes(reducer)) throw seriesError('Invalid reducer type');
  if (aggregation !== undefined && aggregation.aggregators.length > 1)
    throw seriesError('GROUPBY is not allowed when multiple aggregators are specified');
  return { label: args.text(at + 1), reducer };
}

/** RESP3 says how each range was computed. */
function notesOf(notes: Readonly<Record<string, Reply>>, protocol: Protocol): Reply[] {
  return protocol === 2 ? [] : Object.entries(notes).map((note) => new MapReply([note]));
}
