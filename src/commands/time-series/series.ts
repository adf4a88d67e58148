/** A stored time series as an ordered map from timestamps to values. Except for `scan`, its methods throw `Miss`. */

import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT, type Elements, keyAfter } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { copyOf, equalBytes } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { whenLoaded } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import { CommandError } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import type { Sliced } from '../sliced.ts';
import { decodeChunk, encodeChunk, extendChunk, firstTime, fullness, lastTime, sampleCount } from './chunk.ts';
import {
  chunkKey,
  encodeMeta,
  type Header,
  headerOf,
  lastSampleOf,
  OPEN,
  TAIL_SAMPLES,
  tailLength,
  tailOf,
  withSample,
} from './layout.ts';
import { type Sample, Samples, type Span, type Visit } from './samples.ts';
import { horizonOf, maxTime, minus, plus, type Time } from './time.ts';

export const NO_SERIES = 'ERR TSDB: the key does not exist';
export const OTHER_TYPE = 'ERR WRONGTYPE Operation against a key holding the wrong kind of value';

/** One write removes at most this many chunks that are past the retention. */
const MAX_TRIMMED = 256;

/** Old samples may make a chunk this full before it is split. */
const SPLIT_FULLNESS = 1.5;

interface StoredChunk {
  readonly key: Uint8Array;
  readonly count: number;
  readonly samples: Samples;
}

/** Returns undefined unless the row is a time series. */
export function seriesIn(view: View, row: Row): Series | undefined {
  return row.live && row.type === rowType.TIME_SERIES ? new Series(view.elements(row)) : undefined;
}

/** Throws `CommandError` unless argument i names a time series. */
export function seriesAt(view: View, args: Args, i: number): Series {
  const row = rowAt(view, args, i);
  const series = seriesIn(view, row);
  if (series === undefined) throw new CommandError(row.live ? OTHER_TYPE : NO_SERIES);
  return series;
}

export class Series {
  readonly elements: Elements;
  /** Changes to it take effect with `save`. */
  readonly header: Header;

  constructor(elements: Elements) {
    this.elements = elements;
    this.header = headerOf(elements.meta);
  }

  get last(): Sample | undefined {
    return lastSampleOf(this.elements.meta);
  }

  /** It includes the samples that are past the retention, but not removed yet. */
  get storedSamples(): number {
    return this.header.chunkedSamples + tailLength(this.elements.meta);
  }

  /** Earlier samples are past the retention. */
  get horizon(): Time {
    return horizonOf(this.last?.time ?? 0, this.header.retentionMs);
  }

  /** Returns the part of the span that is within the retention. */
  retained(span: Span): Span {
    return { from: maxTime(span.from, this.horizon), to: span.to, reverse: span.reverse === true };
  }

  save(tail = tailOf(this.elements.meta)): void {
    this.elements.meta = encodeMeta(this.header, tail);
  }

  each(span: Span, visit: Visit): void {
    const walk = new Walk(tailOf(this.elements.meta), span, visit);
    if (walk.begin()) this.elements.each(ELEMENT, this.keysOf(span), walk.step);
    walk.end();
  }

  /** Like `each`, in slices. */
  *scan(span: Span, visit: Visit): Sliced<void> {
    const walk = new Walk(tailOf(this.elements.meta), span, visit);
    if (walk.begin()) {
      const keys = yield* whenLoaded(() => this.keysOf(span));
      yield* eachStepSliced(this.elements.walk(ELEMENT, keys), walk.step);
    }
    walk.end();
  }

  /** Returns the nearest sample on one side of this time that is not NaN, and that `accepts` accepts. */
  *neighbour(
    time: Time,
    side: 'before' | 'after',
    accepts?: (time: Time, value: number) => boolean,
  ): Sliced<Sample | undefined> {
    const span =
      side === 'before' ? { from: 0, to: minus(time, 1), reverse: true } : { from: plus(time, 1), to: Infinity };
    let found: Sample | undefined;
    yield* this.scan(this.retained(span), (at, value) => {
      if (!Number.isNaN(value) && accepts?.(at, value) !== false) found = { time: at, value };
      return found === undefined;
    });
    return found;
  }

  private keysOf({ from, to, reverse }: Span): TagRange {
    const lower = chunkKey(from);
    if (reverse !== true) return { lower };
    let upper = keyAfter(OPEN);
    this.elements.each(ELEMENT, { lower: chunkKey(to) }, (key) => {
      upper = keyAfter(key);
      return false;
    });
    return { lower, upper, reverse };
  }

  /** Requires: the sample is later than all others. */
  append(time: Time, value: number): void {
    const { elements } = this;
    if (tailLength(elements.meta) < TAIL_SAMPLES) elements.meta = withSample(elements.meta, time, value);
    else {
      this.compress(tailOf(elements.meta));
      this.save(new Samples([time], [value]));
    }
  }

  /** Writes a sample of any age. If `merge` throws, nothing is changed. */
  put(time: Time, value: number, merge: (old: number, added: number) => number): void {
    const tail = tailOf(this.elements.meta);
    const chunk = time >= (tail.times[0] ?? 0) ? undefined : this.firstChunk({ lower: chunkKey(time) });
    (chunk?.samples ?? tail).put(time, value, merge);
    if (chunk !== undefined) this.rewrite(chunk);
    else if (tail.length > TAIL_SAMPLES) this.compress(tail.take(0, TAIL_SAMPLES));
    this.save(tail);
  }

  /** Returns the number of samples removed. */
  remove(span: Span): number {
    const { elements, storedSamples, header } = this;
    const chunks: StoredChunk[] = [];
    const none = new Samples();
    elements.each(ELEMENT, { lower: chunkKey(span.from) }, (key, chunk) => {
      if (firstTime(chunk) > span.to) return false;
      const samples = firstTime(chunk) >= span.from && lastTime(chunk) <= span.to ? none : decodeChunk(chunk);
      samples.remove(span);
      const count = sampleCount(chunk);
      if (samples.length < count) chunks.push({ key: copyOf(key), count, samples });
      return true;
    });
    for (const chunk of chunks) this.rewrite(chunk);
    const tail = tailOf(elements.meta);
    tail.remove(span);
    const removed = storedSamples - header.chunkedSamples - tail.length;
    if (removed > 0) this.save(tail.length > 0 ? tail : this.takeNewest());
    return removed;
  }

  /** Removes chunks that are past the retention. The caller must `save`. */
  trim(): void {
    const { elements, header, horizon } = this;
    if (horizon === 0) return;
    const chunks: [key: Uint8Array, count: number][] = [];
    elements.each(
      ELEMENT,
      { upper: chunkKey(horizon) },
      (key, chunk) => chunks.push([copyOf(key), sampleCount(chunk)]) < MAX_TRIMMED,
    );
    for (const [key, count] of chunks) {
      elements.drop(ELEMENT, key);
      header.chunkedSamples -= count;
    }
  }

  private takeNewest(): Samples {
    const chunk = this.firstChunk({ reverse: true });
    if (chunk === undefined) return new Samples();
    const newest = chunk.samples.take(chunk.count - 1);
    this.rewrite(chunk);
    return newest;
  }

  private compress(samples: Samples): void {
    const { elements, header } = this;
    const open = elements.get(ELEMENT, OPEN);
    const chunk = extendChunk(open, samples);
    const isFull = fullness(chunk, header.chunkBytes) >= 1;
    if (isFull) this.trim();
    if (open !== undefined) elements.drop(ELEMENT, OPEN);
    elements.add(ELEMENT, isFull ? chunkKey(lastTime(chunk)) : OPEN, chunk);
    header.chunkedSamples += samples.length;
  }

  private firstChunk(range: TagRange): StoredChunk | undefined {
    let found: StoredChunk | undefined;
    this.elements.each(ELEMENT, range, (key, chunk) => {
      found = { key: copyOf(key), count: sampleCount(chunk), samples: decodeChunk(chunk) };
      return false;
    });
    return found;
  }

  private rewrite({ key, count, samples }: StoredChunk): void {
    this.elements.drop(ELEMENT, key);
    this.header.chunkedSamples += samples.length - count;
    if (samples.length > 0) this.addChunks(samples, equalBytes(key, OPEN));
  }

  private addChunks(samples: Samples, isOpen: boolean): void {
    const chunk = encodeChunk(samples);
    if (fullness(chunk, this.header.chunkBytes) <= SPLIT_FULLNESS) {
      this.elements.add(ELEMENT, isOpen ? OPEN : chunkKey(lastTime(chunk)), chunk);
      return;
    }
    this.addChunks(samples.take(0, samples.length >> 1), false);
    this.addChunks(samples, isOpen);
  }
}

/** Visits the chunks and the tail in the order of a span. */
class Walk {
  private readonly tail: Samples;
  private readonly span: Span;
  private readonly visit: Visit;
  private wantsMore: boolean;

  constructor(tail: Samples, span: Span, visit: Visit) {
    this.tail = tail;
    this.span = span;
    this.visit = visit;
    this.wantsMore = span.from <= span.to;
  }

  /** Returns whether the chunks are needed. */
  begin(): boolean {
    if (this.span.reverse === true) this.pass(this.tail);
    return this.wantsMore && this.span.from < (this.tail.times[0] ?? 0);
  }

  readonly step = (_key: Uint8Array, chunk: Uint8Array): boolean => {
    this.pass(decodeChunk(chunk, this.span));
    return this.wantsMore && (this.span.reverse === true || lastTime(chunk) < this.span.to);
  };

  end(): void {
    if (this.span.reverse !== true) this.pass(this.tail);
  }

  private pass(samples: Samples): void {
    this.wantsMore &&= samples.each(this.span, this.visit);
  }
}
