/** Decides whether a key is the same at two servers. */

import { dataTypeOfValue } from '../commands/families.ts';
import { COMMON } from '../rdb/format.ts';
import { MODULE } from '../rdb/foreign.ts';
import { digestOfParts } from '../rdb/module-parts.ts';
import { latin1 } from '../util/bytes.ts';
import { isSketch } from '../commands/strings/hyperloglog-sketch.ts';
import { narrowArrays } from '../json/float-arrays.ts';
import { parseJson } from '../json/parse.ts';
import { encodeDocument } from '../json/serialize.ts';
import { JsonError } from '../json/value.ts';
import { restoreValue } from '../rdb/payload.ts';
import { valueText } from '../rdb/value-text.ts';
import { type EncodedValue, formatOfValue, type RdbValue } from '../rdb/value.ts';
import type { RemoteKey } from './remote-keys.ts';
import { areSameVectorSets } from './vector-difference.ts';

/** A server before Redis 7 tells only the time left, which is over when the reply arrives. */
const DEADLINE_SLACK_MS = 2_000;

/** The bytes in the header of a HyperLogLog that cache its count. */
const CACHED_COUNT = { start: 8, end: 16 };

const CORE_KINDS: ReadonlySet<RdbValue['kind']> = new Set(['string', 'list', 'set', 'hash', 'sorted-set', 'stream']);

/** Describes the difference; empty: there is none. `isReplica`: the target gets its data by replication. */
export function differenceOf(source: RemoteKey, target: RemoteKey, nowMs: number, isReplica: boolean): string {
  const [a, b] = [liveValueOf(source, nowMs), liveValueOf(target, nowMs)];
  if (a === undefined || b === undefined) return 'has a payload that cannot be read';
  if (a === null || b === null) {
    if (a === b) return '';
    return a === null ? 'is only in the target' : 'is missing in the target';
  }
  if (a.kind !== b.kind) return `is a ${a.kind} in the source and a ${b.kind} in the target`;
  // The text of such a value names only its type.
  if (a.kind === 'foreign' && source.payload?.equals(target.payload as Buffer) !== true) {
    return `is ${a.what}, and its payloads differ`;
  }
  if (a.kind === 'encoded' && b.kind === 'encoded') {
    if (encodedContent(a, isReplica) !== encodedContent(b, isReplica)) return `is ${a.what}, and its payloads differ`;
  } else if (a.kind === 'vector-set' && b.kind === 'vector-set') {
    if (!areSameVectorSets(a, b)) return `differs in its content (${a.kind})`;
  } else if (valueText(a) !== valueText(b)) {
    if (contentOf(a) !== contentOf(b)) return `differs in its content (${a.kind})`;
    if (a.kind === 'stream' && !isReplica) return 'differs in the statistics of its consumer groups';
  }
  if (siblingsText(source) !== siblingsText(target)) return 'differs in its siblings';
  const apart = Math.abs(source.expiresAtMs - target.expiresAtMs);
  const isSame = (source.expiresAtMs === 0) === (target.expiresAtMs === 0) && apart <= DEADLINE_SLACK_MS;
  return isSame ? '' : `expires at ${source.expiresAtMs} in the source and at ${target.expiresAtMs} in the target`;
}

/**
 * The value without what has expired, since a replica keeps that until its master deletes it. Returns null if nothing is
 * left, and undefined if the payload cannot be read.
 */
function liveValueOf({ payload, expiresAtMs }: RemoteKey, nowMs: number): RdbValue | null | undefined {
  const hasExpired = (deadlineMs = 0): boolean => deadlineMs > 0 && deadlineMs <= nowMs;
  if (payload === null || hasExpired(expiresAtMs)) return null;
  const value = restoreValue(payload);
  if (value?.kind !== 'hash' || !value.deadlines.some((deadlineMs) => hasExpired(deadlineMs))) return value;
  const words = value.words.filter((_, i) => !hasExpired(value.deadlines[i >> 1]));
  const deadlines = value.deadlines.filter((deadlineMs) => !hasExpired(deadlineMs));
  return words.length === 0 ? null : { ...value, words, deadlines };
}

/** Whether Redis 7.0 without modules can hold all of this key. */
export function fitsEveryFollower({ payload, siblings }: RemoteKey): boolean {
  const value = payload === null ? undefined : restoreValue(payload);
  if (value === undefined) return true;
  return siblings === undefined && CORE_KINDS.has(value.kind) && formatOfValue(value) === COMMON;
}

/** Whether two values are the same, however their servers have encoded them. */
export function areSameValues(a: RdbValue, b: RdbValue): boolean {
  if (a.kind === 'encoded' && b.kind === 'encoded') return encodedContent(a, false) === encodedContent(b, false);
  return valueText(a) === valueText(b) && producerLimits(a) === producerLimits(b);
}

function producerLimits(value: RdbValue): string {
  const limits = value.kind === 'stream' ? value.stream.idempotency : undefined;
  return `${limits?.durationS} ${limits?.maxSize}`;
}

function siblingsText({ siblings = [] }: RemoteKey): string {
  return valueText({ kind: 'set', members: siblings });
}

function encodedContent(value: EncodedValue, isReplica: boolean): string {
  const { form, body } = value;
  return (
    dataTypeOfValue(value)?.contentOf?.(value, isReplica) ?? (form === MODULE ? digestOfParts(body) : latin1(body))
  );
}

/** A text that is the same for values that the same commands have produced at different servers. */
function contentOf(value: RdbValue): string {
  return valueText(value.kind === 'json' ? { ...value, text: narrowed(value.text) } : withoutStatistics(value));
}

/** Redis shows fewer digits of some floats than it has sent to a follower. Text that cannot be parsed stays as it is. */
function narrowed(text: Uint8Array): Uint8Array {
  try {
    const document = parseJson(text);
    narrowArrays(document);
    return encodeDocument(document);
  } catch (error) {
    if (error instanceof JsonError) return text;
    throw error;
  }
}

/** The value without what reading changes. Redis does not replicate all of that, so even its own replicas differ in it. */
function withoutStatistics(value: RdbValue): RdbValue {
  if (value.kind === 'string' && isSketch(value.value)) {
    return { ...value, value: Uint8Array.from(value.value).fill(0, CACHED_COUNT.start, CACHED_COUNT.end) };
  }
  if (value.kind !== 'stream') return value;
  const groups = value.stream.groups.map((group) => ({
    ...group,
    entriesRead: undefined,
    consumers: group.consumers
      .filter(({ pending }) => pending.length > 0)
      .map((consumer) => ({
        ...consumer,
        pending: consumer.pending.map((entry) => ({ ...entry, deliveredMs: 0, deliveries: 0 })),
      })),
  }));
  return { ...value, stream: { ...value.stream, groups } };
}
