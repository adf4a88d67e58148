/** TS.INFO. */

import { ELEMENT } from '../../keyspace/cells/elements.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { assert } from '../../util/assert.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import type { SlicedRead } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { DoubleReply, EntriesReply, MapReply, type Reply, SimpleString } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { arityError, wordAt } from './arguments.ts';
import { decodeChunk, firstTime, lastTime, sampleCount } from './chunk.ts';
import { type Label, labelsOf } from './labels.ts';
import { tailOf } from './layout.ts';
import { SLICED_ABOVE } from './read.ts';
import { type Keyed, keyedReply, labelsReply } from './replies.ts';
import { rulesOf, sourceOf } from './rules.ts';
import { ALL_TIME } from './samples.ts';
import { Series, seriesAt, seriesIn } from './series.ts';
import type { Time } from './time.ts';

/** The size of a series is extrapolated from this many chunks. */
const SAMPLED_CHUNKS = 16;

/** It looks up the related keys for the same reason as `lookUp` in read.ts. */
export function isLongInfo(view: View, args: Args): boolean {
  const series = seriesIn(view, rowAt(view, args, 1));
  if (series === undefined) return false;
  rulesOf(view, args.at(1), series);
  sourceOf(view, args.at(1), series);
  return series.storedSamples > SLICED_ABOVE;
}

export function info(view: View, args: Args, { protocol }: Context): SlicedRead<Reply> {
  if (args.count > 3) throw arityError(args);
  const key = copyOf(args.at(1));
  const isDebug = wordAt(args, 2) === 'DEBUG';
  const found = seriesAt(view, args, 1);
  const labels = labelsReply(labelsOf(found.elements));
  const sourceKey = sourceOf(view, key, found)?.key ?? null;
  const rules = rulesOf(view, key, found).map(({ destination, durationMs, aggregator, alignment }): Keyed => [
    destination,
    [durationMs, new SimpleString(aggregator.toUpperCase()), alignment],
  ]);
  return function* (elements) {
    const series = new Series(elements);
    const { header } = series;
    return fieldsReply({
      ...(yield* measure(series)),
      lastTimestamp: series.last?.time ?? 0,
      retentionTime: header.retentionMs,
      chunkCount: Math.max(1, elements.count),
      chunkSize: header.chunkBytes,
      chunkType: new SimpleString(header.isUncompressed ? 'uncompressed' : 'compressed'),
      duplicatePolicy: header.policy === '' ? null : new SimpleString(header.policy),
      labels,
      sourceKey,
      rules: keyedReply(rules, protocol),
      ignoreMaxTimeDiff: header.ignoredMs,
      ignoreMaxValDiff: new DoubleReply(header.ignoredChange),
      ...(isDebug && { keySelfName: key, Chunks: yield* chunksReply(series) }),
    });
  };
}

/** Returns a field of a reply of TS.INFO. */
export function fieldIn(reply: Reply, field: string): Reply | undefined {
  assert(reply instanceof MapReply, 'TS.INFO replies with a map');
  return reply.entries.find(([name]) => name instanceof SimpleString && name.text === field)?.[1];
}

export function labelsIn(reply: Reply): Label[] {
  const labels = fieldIn(reply, 'labels');
  assert(labels instanceof EntriesReply, 'TS.INFO shows the labels');
  return labels.entries.map(([name, value]) => [latin1(name as Uint8Array), latin1(value as Uint8Array)]);
}

function fieldsReply(fields: Readonly<Record<string, Reply>>): Reply {
  return new MapReply(Object.entries(fields).map(([name, value]) => [new SimpleString(name), value]));
}

function* measure(series: Series): Sliced<Record<string, Reply>> {
  const { elements, horizon } = series;
  let totalSamples = series.storedSamples - tailOf(elements.meta).seek(horizon);
  let [chunks, bytes] = [0, 0];
  let firstTimestamp: Time = 0;
  yield* eachStepSliced(elements.walk(ELEMENT), (key, chunk) => {
    const isPast = lastTime(chunk) < horizon;
    if (firstTime(chunk) < horizon) totalSamples -= isPast ? sampleCount(chunk) : decodeChunk(chunk).seek(horizon);
    bytes += key.length + chunk.length;
    return ++chunks < SAMPLED_CHUNKS || isPast;
  });
  yield* series.scan(series.retained(ALL_TIME), (time) => {
    firstTimestamp = time;
    return false;
  });
  const memoryUsage = elements.meta.length + Math.round((bytes * elements.count) / Math.max(1, chunks));
  return { totalSamples, memoryUsage, firstTimestamp };
}

/** The tail is shown as a part of the last chunk. */
function* chunksReply({ elements }: Series): Sliced<Reply> {
  const chunks: { startTimestamp: Time; endTimestamp: Time; samples: number; size: number }[] = [];
  yield* eachStepSliced(elements.walk(ELEMENT), (_key, chunk) => {
    chunks.push({
      startTimestamp: firstTime(chunk),
      endTimestamp: lastTime(chunk),
      samples: sampleCount(chunk),
      size: chunk.length,
    });
  });
  const { times } = tailOf(elements.meta);
  const last = chunks.pop();
  chunks.push({
    startTimestamp: last?.startTimestamp ?? times[0] ?? -1,
    endTimestamp: times.at(-1) ?? -1,
    samples: (last?.samples ?? 0) + times.length,
    size: (last?.size ?? 0) + elements.meta.length,
  });
  return chunks.map((chunk) =>
    fieldsReply({ ...chunk, bytesPerSample: new DoubleReply(chunk.samples === 0 ? 0 : chunk.size / chunk.samples) }),
  );
}
