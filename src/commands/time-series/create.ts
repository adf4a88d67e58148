/** Creates series, with the defaults of the `ts-*` directives. The functions throw `Miss` and `CommandError`. */

import type { Config } from '../../config/config.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { bytesOf, concatBytes } from '../../util/bytes.ts';
import { requireFeature } from '../features.ts';
import { Bucket } from './bucket.ts';
import { setLabels } from './labels.ts';
import { encodeMeta, Header } from './layout.ts';
import { type Rule, saveRules, setSource, UNSTARTED } from './rules.ts';
import { Samples } from './samples.ts';
import { Series } from './series.ts';
import { admitHeader, type Settings } from './settings.ts';
import { admitTime } from './stored-time.ts';
import { maxTime } from './time.ts';

export function newSeries(view: View, row: Row, { header, labels = [] }: Settings, config: Config): Series {
  requireFeature(view, 'time-series');
  const defaults: Partial<Header> = {
    policy: config.get('ts-duplicate-policy'),
    isUncompressed: config.get('ts-encoding') === 'uncompressed',
    chunkBytes: config.get('ts-chunk-size-bytes'),
    retentionMs: config.get('ts-retention-policy'),
    ignoredMs: config.get('ts-ignore-max-time-diff'),
    ignoredChange: config.get('ts-ignore-max-val-diff'),
  };
  const admitted = admitHeader(view, Object.assign(new Header(), defaults, header));
  const elements = view.create(row, rowType.TIME_SERIES);
  elements.meta = encodeMeta(admitted, new Samples());
  setLabels(elements, labels);
  return new Series(elements);
}

/** Also creates the rules of `ts-compaction-policy` and their destinations, which in Redis TS.CREATE does not. */
export function newSeriesWithRules(view: View, key: Uint8Array, settings: Settings, config: Config): Series {
  const policy = config.get('ts-compaction-policy');
  // A refusal must come before the first key is created.
  for (const rule of policy) admitTime(view, [rule.durationMs, rule.retentionMs, rule.alignment].reduce(maxTime));
  const series = newSeries(view, view.row(key), settings, config);
  const rules: Rule[] = [];
  for (const { aggregator, durationMs, retentionMs, alignment } of policy) {
    const name = aggregator.toUpperCase();
    const destination = concatBytes(key, bytesOf(`_${name}_${durationMs}${alignment === 0 ? '' : `_${alignment}`}`));
    const row = view.row(destination);
    // Redis skips a rule whose key is taken. A linked key cannot be a series.
    if (row.live || row.link !== undefined) continue;
    const derived: Settings = {
      header: { retentionMs, policy: '', ignoredMs: 0, ignoredChange: 0 },
      labels: [...(settings.labels ?? []), ['aggregation', name], ['time_bucket', String(durationMs)]],
    };
    setSource(newSeries(view, row, derived, config), key, series);
    rules.push({ destination, aggregator, durationMs, alignment, open: new Bucket(UNSTARTED) });
  }
  saveRules(series, rules);
  return series;
}
