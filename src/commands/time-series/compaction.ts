/**
 * Applies the rules of a series after it has changed. A destination is looked up only if it must be written, because
 * in a cluster that turns the write into a transaction. The functions throw `Miss`.
 */

import type { View } from '../../keyspace/rows/view.ts';
import { budget, work } from '../../util/budget.ts';
import { inOneGo } from '../sliced.ts';
import { Bucket, bucketStart } from './bucket.ts';
import { claimDestination, type Rule, saveRules, storedRules, UNSTARTED } from './rules.ts';
import type { Sample, Span } from './samples.ts';
import type { Series } from './series.ts';
import { maxTime, minTime, minus, plus, type Time } from './time.ts';

export function compactNewest(view: View, key: Uint8Array, series: Series, sample: Sample): void {
  const kept = storedRules(series).filter((rule) => {
    const { open } = rule;
    const start = bucketStart(rule, sample.time);
    if (start > open.start) {
      if (open.has(rule.aggregator)) {
        const destination = claimDestination(view, key, series, rule);
        if (destination === undefined) return false;
        open.extend(plus(open.start, rule.durationMs), sample);
        writeResult(destination, rule, open);
      }
      rule.open = new Bucket(start);
    }
    rule.open.add(sample.time, sample.value);
    if (rule.open !== open && open.count > 0) rule.open.extend(start, open.last);
    return true;
  });
  saveRules(series, kept);
}

/** Requires: the span is one written sample, or has been emptied. It does not end after the former last sample. */
export function compactAgain(view: View, key: Uint8Array, series: Series, { from, to }: Span): void {
  const { last } = series;
  const kept = storedRules(series).filter((rule) => {
    const [first, final] = [bucketStart(rule, from), bucketStart(rule, to)];
    const open = last === undefined ? UNSTARTED : bucketStart(rule, last.time);
    if (first !== open || final !== open) {
      const destination = claimDestination(view, key, series, rule);
      if (destination === undefined) return false;
      // Deleting the newest samples opens an earlier bucket again.
      const oldest = last === undefined ? first : minTime(first, open);
      destination.remove({ from: maxTime(0, oldest), to: maxTime(0, final) });
      for (const start of new Set([first, final]))
        if (start < open) writeResult(destination, rule, summarize(series, rule, start));
    }
    if (final >= open) rule.open = last === undefined ? new Bucket(open) : summarize(series, rule, open);
    return true;
  });
  saveRules(series, kept);
}

function summarize(series: Series, { durationMs, aggregator }: Rule, start: Time): Bucket {
  const bucket = new Bucket(start);
  const span = { from: maxTime(0, start), to: plus(start, minus(durationMs, 1)) };
  budget.within(work.REQUEST, span, () => series.each(span, (time, value) => bucket.add(time, value)));
  if (aggregator === 'twa') {
    bucket.extend(start, inOneGo(series.neighbour(start, 'before')));
    bucket.extend(plus(span.to, 1), inOneGo(series.neighbour(span.to, 'after')));
  }
  return bucket;
}

function writeResult(destination: Series, { aggregator }: Rule, bucket: Bucket): void {
  const time = maxTime(0, bucket.start);
  if (bucket.has(aggregator) && time >= destination.horizon)
    destination.put(time, bucket.result(aggregator), (_old, result) => result);
}
