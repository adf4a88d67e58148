/**
 * Stores compaction rules. A source lists its rules, and a destination names its source. A rule counts only while both
 * agree, so deleting or expiring a key need not change the other one. A series that gets a new name keeps no reference
 * that has ended, since that could agree again. The functions throw `Miss`.
 *
 * RESTORE brings references back, one key at a time. To tell the other half of such a copy from a series that has outlived
 * its partner, a series is *bound* once one of its rules has been created or has written here. A payload is never bound.
 *
 * ```
 * each rule   u32 length, the destination | u8 aggregator | duration | alignment | f64 start of the open bucket
 *             f64 for each of TOTALS | first time | f64 first value | last time | f64 last value | f64 area | f64 its width
 * ```
 *
 * Times are as in stored-time.ts, except for the start, which may be negative. If it is wide, it is an i64, and the
 * aggregator has the bit WIDE_START.
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { type Aggregator, AGGREGATORS } from './directives.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { bytesOf, copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import { Bucket, type Grid } from './bucket.ts';
import { RULES, SOURCE } from './layout.ts';
import type { Sample } from './samples.ts';
import { Series, seriesIn } from './series.ts';
import { readTime, writeTime } from './stored-time.ts';
import { isWide, maxTime } from './time.ts';

/** The source of a series from an encoding that names none. It agrees with any rule, until one has written a bucket. */
export const UNKNOWN_SOURCE = bytesOf('\0unknown source');

const TOTALS = ['nans', 'count', 'sum', 'shrunkSum', 'squares', 'min', 'max'] as const;

const WIDE_START = 0x80;

/** The start of a rule's bucket before its first sample. */
export const UNSTARTED = -Infinity;

export interface Rule extends Grid {
  destination: Uint8Array;
  readonly aggregator: Aggregator;
  /** The bucket of the newest sample. It is stored, because the retention may remove its samples before it ends. */
  open: Bucket;
}

const writer = new ByteWriter();

export function encodeRules(rules: readonly Rule[]): Uint8Array {
  writer.clear();
  for (const { destination, aggregator, durationMs, alignment, open } of rules) {
    writer.block(destination).u8(AGGREGATORS.indexOf(aggregator) | (isWide(open.start) ? WIDE_START : 0));
    writeTime(writer, durationMs);
    writeTime(writer, alignment);
    if (isWide(open.start)) writer.i64(open.start);
    else writer.f64(open.start);
    for (const field of TOTALS) writer.f64(open[field]);
    writeTime(writer, open.firstTime).f64(open.firstValue);
    writeTime(writer, open.lastTime).f64(open.lastValue).f64(open.area).f64(open.areaMs);
  }
  return writer.finish();
}

/** It includes the rules whose destination is gone. */
export function storedRules({ header, elements }: Series): Rule[] {
  const rules: Rule[] = [];
  if (!header.hasRules) return rules;
  for (const from = new ByteReader(elements.get(RULES, EMPTY) ?? EMPTY); from.left > 0;) {
    const destination = copyOf(from.block());
    const code = from.u8();
    const [durationMs, alignment] = [readTime(from), readTime(from)];
    const open = new Bucket((code & WIDE_START) === 0 ? from.f64() : from.i64());
    for (const field of TOTALS) open[field] = from.f64();
    open.firstTime = readTime(from);
    open.firstValue = from.f64();
    open.lastTime = readTime(from);
    open.lastValue = from.f64();
    open.area = from.f64();
    open.areaMs = from.f64();
    rules.push({ destination, aggregator: AGGREGATORS[code & ~WIDE_START] as Aggregator, durationMs, alignment, open });
  }
  return rules;
}

export function saveRules(series: Series, rules: readonly Rule[]): void {
  const hasRules = rules.length > 0;
  if (hasRules) series.elements.set(RULES, EMPTY, encodeRules(rules));
  else series.elements.delete(RULES, EMPTY);
  if (hasRules === series.header.hasRules) return;
  series.header.hasRules = hasRules;
  series.save();
}

/** Returns undefined if this rule of the series `key` no longer counts. */
export function destinationOf(view: View, key: Uint8Array, { destination }: Rule): Series | undefined {
  const series = equalBytes(key, destination) ? undefined : seriesIn(view, view.row(destination));
  const source = series?.elements.get(SOURCE, EMPTY);
  return source !== undefined && (equalBytes(source, key) || equalBytes(source, UNKNOWN_SOURCE)) ? series : undefined;
}

function bind(series: Series): void {
  if (series.header.isBound) return;
  series.header.isBound = true;
  series.save();
}

/** Like `destinationOf`, for a caller that writes to it. */
export function claimDestination(view: View, key: Uint8Array, source: Series, rule: Rule): Series | undefined {
  const series = destinationOf(view, key, rule);
  if (series === undefined) return undefined;
  if (equalBytes(series.elements.get(SOURCE, EMPTY) ?? EMPTY, UNKNOWN_SOURCE))
    series.elements.replace(SOURCE, EMPTY, key);
  bind(source);
  bind(series);
  return series;
}

/** Makes `destination` name the series `key` as its source. */
export function setSource(destination: Series, key: Uint8Array, source: Series): void {
  destination.elements.set(SOURCE, EMPTY, key);
  bind(source);
  bind(destination);
}

export function rulesOf(view: View, key: Uint8Array, series: Series): Rule[] {
  return storedRules(series).filter((rule) => destinationOf(view, key, rule) !== undefined);
}

interface Source {
  readonly key: Uint8Array;
  readonly series: Series;
  readonly rules: readonly Rule[];
  /** The one of `rules` that writes to the destination. */
  readonly rule: Rule;
}

export function sourceOf(view: View, destination: Uint8Array, { elements }: Series): Source | undefined {
  const key = elements.get(SOURCE, EMPTY);
  const series = key && seriesIn(view, view.row(key));
  if (key === undefined || series === undefined) return undefined;
  const rules = storedRules(series);
  const rule = rules.find((each) => equalBytes(each.destination, destination));
  return rule && { key: copyOf(key), series, rules, rule };
}

/** As in Redis, LATEST shows a count of 0, although such a bucket is not written when it ends. */
export function hasLatestResult({ open, aggregator }: Rule): boolean {
  return aggregator.startsWith('count') ? open.start !== UNSTARTED : open.has(aggregator);
}

/** Returns what LATEST adds to a destination: the result so far of its source's open bucket. */
export function latestOf(view: View, key: Uint8Array, series: Series): Sample | undefined {
  const rule = sourceOf(view, key, series)?.rule;
  if (rule === undefined || !hasLatestResult(rule)) return undefined;
  const time = maxTime(0, rule.open.start);
  return time > (series.last?.time ?? -1) ? { time, value: rule.open.result(rule.aggregator) } : undefined;
}

/** Tells the source and the destinations of a series its new name. */
export function renameReferences(view: View, row: Row, from: Uint8Array, to: Uint8Array): void {
  const series = new Series(view.elements(row));
  const source = sourceOf(view, from, series);
  const rules = rulesOf(view, from, series);
  for (const rule of rules) destinationOf(view, from, rule)?.elements.replace(SOURCE, EMPTY, to);
  saveRules(series, rules);
  if (source === undefined) {
    series.elements.delete(SOURCE, EMPTY);
    return;
  }
  const kept = source.rules.filter(({ destination }) => !equalBytes(destination, to));
  source.rule.destination = to;
  saveRules(source.series, kept);
}

/** Ends the rules that bound series had with an earlier series of the name `key`. */
export function endFormerRules(
  view: View,
  key: Uint8Array,
  source: Uint8Array | undefined,
  rules: readonly Rule[],
): void {
  for (const rule of rules) {
    const destination = destinationOf(view, key, rule);
    if (destination?.header.isBound === true) destination.elements.delete(SOURCE, EMPTY);
  }
  if (source === undefined || equalBytes(source, UNKNOWN_SOURCE)) return;
  const series = seriesIn(view, view.row(source));
  if (series?.header.isBound !== true) return;
  const stored = storedRules(series);
  const kept = stored.filter(({ destination }) => !equalBytes(destination, key));
  if (kept.length < stored.length) saveRules(series, kept);
}

export function removeReferences(view: View, row: Row): void {
  const series = new Series(view.elements(row));
  saveRules(series, []);
  series.elements.delete(SOURCE, EMPTY);
}
