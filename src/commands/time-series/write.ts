/** The handlers that change time series. */

import type { Config } from '../../config/config.ts';
import { MAX_RULES } from './directives.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { budget, work } from '../../util/budget.ts';
import { EMPTY, equalBytes } from '../../util/bytes.ts';
import { Args } from '../args.ts';
import type { Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import { OK, type Reply } from '../reply.ts';
import {
  aggregationAt,
  arityError,
  doubleAt,
  findOption,
  sampleTimeAt,
  sampleValueAt,
  seriesError,
  spanAt,
  timeAt,
  timeIn,
  wordAt,
} from './arguments.ts';
import { Bucket, bucketStart } from './bucket.ts';
import { compactAgain, compactNewest } from './compaction.ts';
import { newSeries, newSeriesWithRules } from './create.ts';
import { setLabels } from './labels.ts';
import { type Header, type Policy, SOURCE } from './layout.ts';
import { rulesOf, saveRules, setSource, sourceOf, UNSTARTED } from './rules.ts';
import type { Sample } from './samples.ts';
import { type Series, seriesAt, seriesIn } from './series.ts';
import { admitHeader, policyAfter, settingsAt } from './settings.ts';
import { admitSetting, admitTime } from './stored-time.ts';
import { maxTime, minTime, minus, type Time } from './time.ts';

/** The last increment may have run at a node whose clock is ahead, which must not make the next one fail. */
const MAX_CLOCK_SKEW_MS = 500;

const NOT_A_SERIES = 'the key is not a TSDB key';
const DUPLICATE =
  'Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM';
const PAST_RETENTION =
  'When a series has compactions, deleting samples or compaction buckets beyond the series retention period is not possible';

export function create(view: View, args: Args, { config }: Context): Reply {
  const settings = settingsAt(args, 2);
  const row = rowAt(view, args, 1);
  if (row.live) throw seriesError('key already exists');
  newSeries(view, row, settings, config);
  return OK;
}

export function alter(view: View, args: Args): Reply {
  const { header, labels } = settingsAt(args, 2);
  const series = seriesAt(view, args, 1);
  Object.assign(series.header, header, { isUncompressed: series.header.isUncompressed });
  admitHeader(view, series.header);
  if (labels !== undefined) setLabels(series.elements, labels);
  series.save();
  return OK;
}

export function add(view: View, args: Args, { config }: Context): Reply {
  const sample = sampleAt(view, args, 2);
  const row = rowAt(view, args, 1);
  const series = row.live ? seriesIn(view, row) : undefined;
  if (row.live && series === undefined) throw seriesError(NOT_A_SERIES);
  const policy = series && policyAfter(args, 'ON_DUPLICATE', 4);
  admitTime(view, sample.time);
  const target = series ?? newSeriesWithRules(view, args.at(1), settingsAt(args, 4), config);
  return addSample(view, args.at(1), target, sample, policy ?? policyOf(target, config));
}

function policyOf({ header }: Series, config: Config): Policy {
  return header.policy || config.get('ts-duplicate-policy');
}

export function addMany(view: View, args: Args, { config, isReplayed }: Context): Reply {
  if (args.count % 3 !== 1) throw arityError(args);
  view.expect(args, 1, 3);
  // A follower would overlook the error of a single sample within a transaction.
  if (isReplayed) for (let i = 2; i < args.count; i += 3) admitTime(view, timeIn(args, i) ?? 0);
  const replies: Reply[] = [];
  budget.within(work.REQUEST, undefined, () => {
    for (let i = 1; i < args.count; i += 3) replies.push(addOneOfMany(view, args, i, config));
  });
  return replies;
}

function addOneOfMany(view: View, args: Args, i: number, config: Config): Reply {
  budget.step();
  try {
    const sample = sampleAt(view, args, i + 1);
    const series = seriesIn(view, rowAt(view, args, i));
    if (series === undefined) throw seriesError(NOT_A_SERIES);
    admitTime(view, sample.time);
    return addSample(view, args.at(i), series, sample, policyOf(series, config));
  } catch (error) {
    if (error instanceof CommandError) return error.reply;
    throw error;
  }
}

export function increment(view: View, args: Args, { config, isReplayed }: Context, sign: 1 | -1): Reply {
  const row = rowAt(view, args, 1);
  const existing = row.live ? seriesAt(view, args, 1) : undefined;
  const change = sign * doubleAt(args, 2, 'invalid increase/decrease value');
  const givenAt = findOption(args, 'TIMESTAMP', 3) + 1;
  const time = givenAt === 0 ? Math.floor(view.nowMs) : sampleTimeAt(args, givenAt, view.nowMs);
  const last = existing?.last ?? { time: 0, value: 0 };
  const isNow = givenAt === 0 || wordAt(args, givenAt) === '*';
  if (time < minus(last.time, isNow ? MAX_CLOCK_SKEW_MS : 0))
    throw new CommandError('TSDB: timestamp must be equal to or higher than the maximum existing timestamp');
  if (Number.isNaN(last.value)) throw seriesError('cannot increment/decrement NaN value');
  admitTime(view, time);
  // Some releases of Redis replicate the time of their clock by appending it, where it would count as a label.
  const given = isReplayed && givenAt === args.count - 1 ? Args.ofList(args.words().slice(0, -2)) : args;
  const series = existing ?? newSeriesWithRules(view, args.at(1), settingsAt(given, 3), config);
  return addSample(view, args.at(1), series, { value: last.value + change, time: maxTime(time, last.time) }, 'last');
}

function sampleAt(view: View, args: Args, i: number): Sample {
  return { value: sampleValueAt(args, i + 1), time: sampleTimeAt(args, i, view.nowMs) };
}

/** Returns the timestamp for the reply. If it throws `CommandError`, it has changed nothing. */
function addSample(view: View, key: Uint8Array, series: Series, sample: Sample, policy: Policy): Time {
  const { header, last } = series;
  const { time, value } = sample;
  if (policy === 'last' && last !== undefined && isIgnored(header, last, sample)) return last.time;
  if (last === undefined || time > last.time) {
    series.append(time, value);
    if (header.hasRules) compactNewest(view, key, series, sample);
    return time;
  }
  if (time < series.horizon) throw seriesError('Timestamp is older than retention');
  series.put(time, value, (old) => merged(policy, old, value));
  if (header.hasRules) compactAgain(view, key, series, { from: time, to: time });
  return time;
}

function isIgnored({ ignoredMs, ignoredChange }: Header, last: Sample, { time, value }: Sample): boolean {
  return time >= last.time && minus(time, last.time) <= ignoredMs && Math.abs(value - last.value) <= ignoredChange;
}

function merged(policy: Policy, old: number, added: number): number {
  if (policy === 'last') return Number.isNaN(added) ? old : added;
  if (policy === 'first') return Number.isNaN(old) ? added : old;
  if (policy === 'block' || policy === '' || Number.isNaN(old) !== Number.isNaN(added)) throw seriesError(DUPLICATE);
  return policy === 'sum' ? old + added : Math[policy](old, added);
}

export function remove(view: View, args: Args): Reply {
  const { from, to } = spanAt(args, 2);
  const series = seriesAt(view, args, 1);
  const { horizon, last, header } = series;
  if (horizon > 0 && rulesOf(view, args.at(1), series).some((rule) => bucketStart(rule, from) < horizon))
    throw seriesError(PAST_RETENTION);
  const span = { from, to: minTime(to, last?.time ?? 0) };
  const removed = series.remove(span);
  if (removed > 0 && header.hasRules) compactAgain(view, args.at(1), series, span);
  return removed;
}

export function createRule(view: View, args: Args): Reply {
  if (args.count > 7 || wordAt(args, 3) !== 'AGGREGATION') throw arityError(args);
  const { aggregators, durationMs } = aggregationAt(args, 4);
  const alignment = args.count === 7 ? timeAt(args, 6, "Couldn't parse alignTimestamp", 0) : 0;
  const [aggregator] = aggregators;
  if (aggregator === undefined || aggregators.length > 1)
    throw seriesError('CREATERULE requires exactly one aggregation type');
  const [key, destination] = [args.at(1), args.at(2)];
  if (equalBytes(key, destination)) throw seriesError('the source key and destination key should be different');
  const source = seriesAt(view, args, 1);
  if (sourceOf(view, key, source) !== undefined) throw seriesError('the source key already has a source rule');
  const target = seriesAt(view, args, 2);
  if (rulesOf(view, destination, target).length > 0) throw seriesError('the destination key already has a dst rule');
  if (sourceOf(view, destination, target) !== undefined)
    throw seriesError('the destination key already has a src rule');
  const rules = rulesOf(view, key, source);
  if (rules.length >= MAX_RULES) throw seriesError(`a series may have at most ${MAX_RULES} rules`);
  const grid = { durationMs: admitSetting(view, durationMs), alignment: admitSetting(view, alignment) };
  saveRules(source, [...rules, { destination, aggregator, ...grid, open: new Bucket(UNSTARTED) }]);
  setSource(target, key, source);
  return OK;
}

export function deleteRule(view: View, args: Args): Reply {
  const source = seriesAt(view, args, 1);
  const rules = rulesOf(view, args.at(1), source);
  const kept = rules.filter(({ destination }) => !equalBytes(destination, args.at(2)));
  if (kept.length === rules.length) throw seriesError('compaction rule does not exist');
  saveRules(source, kept);
  seriesAt(view, args, 2).elements.delete(SOURCE, EMPTY);
  return OK;
}
