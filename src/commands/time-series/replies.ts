/** Samples and labels in replies. */

import { assert } from '../../util/assert.ts';
import { bytesOf } from '../../util/bytes.ts';
import { DoubleReply, EntriesReply, MapReply, type Reply, SimpleString } from '../reply.ts';
import type { Sample } from './samples.ts';

export type Protocol = 2 | 3;

export function valueReply(value: number, protocol: Protocol): Reply {
  return protocol === 3 ? new DoubleReply(value) : new SimpleString(valueText(value));
}

/** The shortest text that parses to the value, with an exponent where RedisTimeSeries has one. */
function valueText(value: number): string {
  const size = Math.abs(value);
  if (size === 0) return Object.is(value, -0) ? '-0' : '0';
  return size >= 1 && size < 1e16 ? String(value) : value.toExponential().replace(/e\+?/, 'E');
}

/** The inverse of `valueReply`. */
export function valueIn(reply: Reply): number {
  if (reply instanceof DoubleReply) return reply.value;
  assert(reply instanceof SimpleString, 'a value is a double or a simple string');
  return Number(reply.text);
}

export function sampleReply(sample: Sample | undefined, protocol: Protocol): Reply {
  return sample === undefined ? [] : [sample.time, valueReply(sample.value, protocol)];
}

export function labelsReply(labels: readonly (readonly [name: string, value: string | null])[]): Reply {
  return new EntriesReply(labels.map(([name, value]) => [bytesOf(name), value === null ? null : bytesOf(value)]));
}

export type Keyed = readonly [key: Uint8Array, parts: readonly Reply[]];

/** A map in RESP3. In RESP2, each key is the first item of its own array. */
export function keyedReply(entries: readonly Keyed[], protocol: Protocol): Reply {
  return protocol === 3 ? new MapReply(entries) : entries.map(([key, parts]) => [key, ...parts]);
}
