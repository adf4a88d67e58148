/**
 * A time series as a value of the module type TSDB-TYPE, in parts (rdb/foreign.ts). The readers throw `DamagedError`.
 *
 * ```
 * key | retention | CHUNK_SIZE | 1 uncompressed, or 2 | last time | last value | samples | duplicate policy
 * 0, or 1 and the source | the limits of IGNORE | count, then the name and value of each label
 * count, then the rules (rdb-rules.ts) | count, then the chunks (rdb-chunks.ts)
 * ```
 *
 * Earlier versions lack some of these parts (rdb-versions.ts).
 */

import { createHash } from 'node:crypto';
import { DamagedError } from '../../util/byte-cursor.ts';
import { MAX_CHUNK_BYTES, MAX_RULES, MIN_CHUNK_BYTES } from './directives.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import type { Features } from '../../keyspace/rows/features.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { MODULE, moduleId, modulePart, moduleVersion } from '../../rdb/foreign.ts';
import {
  doublePart,
  exactUnsignedPart,
  expectPart,
  ofModuleType,
  stringPart,
  unsignedPart,
  writeDoubleParts,
  writeUnsignedParts,
} from '../../rdb/module-parts.ts';
import { RdbReader } from '../../rdb/reader.ts';
import type { EncodedValue } from '../../rdb/value.ts';
import type { RdbWriter } from '../../rdb/writer.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { bytesOf, EMPTY, latin1 } from '../../util/bytes.ts';
import { clampToSafe } from '../../util/integer-text.ts';
import { whenLoaded } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { DumpTarget, RestoreTarget } from '../keys/encoded-type.ts';
import type { Sliced } from '../sliced.ts';
import { decodeChunk, extendChunk, fullness, lastTime, SAMPLE_COST } from './chunk.ts';
import { encodeLabels, type Label, LABELS_KEY, labelsOf, MAX_STORED_LABEL_BYTES } from './labels.ts';
import { chunkKey, encodeMeta, Header, LABELS, OPEN, POLICIES, RULES, SOURCE, TAIL_SAMPLES, tailOf } from './layout.ts';
import { check, integersOfChunk, PLAIN_BYTES, readChunk, writeChunk } from './rdb-chunks.ts';
import { type Fit, readRule, writeRule } from './rdb-rules.ts';
import { SINCE } from './rdb-versions.ts';
import { encodeRules, endFormerRules, type Rule, storedRules, UNKNOWN_SOURCE } from './rules.ts';
import { type Sample, Samples } from './samples.ts';
import { Series } from './series.ts';
import { admitHeader } from './settings.ts';
import { admitSetting, admitTime, WIDE_TIMESTAMPS } from './stored-time.ts';
import { clampTime, horizonOf, maxTime, type Time } from './time.ts';

const TYPE_NAME = 'TSDB-TYPE';

/** Every release of Redis 8 reads this version. */
const VERSION = SINCE.IGNORE;

export const isSeriesValue = ofModuleType(TYPE_NAME, 0, SINCE.NAN);

/** All that precedes the chunks. */
interface Preamble {
  readonly header: Header;
  readonly version: number;
  readonly newest: Time | undefined;
  readonly source: Uint8Array | undefined;
  readonly labels: readonly Label[];
  readonly rules: readonly Rule[];
}

export function* dumpSeries(elements: Elements, target: DumpTarget, key: Uint8Array): Sliced<void> {
  const series = new Series(elements);
  const { header } = series;
  yield* whenLoaded(() => writePreamble(target.out, series, key));
  writeUnsignedParts(target.out, [elements.count + 1]);
  const slices = eachStepSliced(elements.walk(ELEMENT), (_key, chunk) =>
    writeChunk(target.out, header, decodeChunk(chunk), MIN_CHUNK_BYTES),
  );
  for (const wait of slices) {
    yield wait;
    yield* target.restIfDue();
  }
  writeChunk(target.out, header, tailOf(elements.meta), header.chunkBytes);
  target.out.length(modulePart.END);
}

/** If it throws `Miss`, it has written nothing. */
function writePreamble(out: RdbWriter, series: Series, key: Uint8Array): void {
  const { header, elements, last } = series;
  const [source, labels, rules] = [elements.get(SOURCE, EMPTY), labelsOf(elements), storedRules(series)];
  out.u8(MODULE).length64(moduleId(TYPE_NAME, VERSION)).length(modulePart.STRING).string(key);
  writeUnsignedParts(out, [header.retentionMs, header.chunkBytes, header.isUncompressed ? 1 : 2, last?.time ?? 0]);
  writeDoubleParts(out, [last?.value ?? 0]);
  writeUnsignedParts(out, [series.storedSamples, POLICIES.indexOf(header.policy), Number(source !== undefined)]);
  if (source !== undefined) out.length(modulePart.STRING).string(source);
  writeUnsignedParts(out, [header.ignoredMs]);
  writeDoubleParts(out, [header.ignoredChange]);
  writeUnsignedParts(out, [labels.length]);
  for (const text of labels.flat()) out.length(modulePart.STRING).string(bytesOf(text));
  writeUnsignedParts(out, [rules.length]);
  for (const rule of rules) writeRule(out, rule);
}

/** Reads the parts up to the newest timestamp. */
function readStart(from: RdbReader, fit: Fit): Pick<Preamble, 'version' | 'header' | 'newest'> {
  const version = moduleVersion(from.length64());
  const header = new Header();
  stringPart(from);
  header.retentionMs = fit(exactUnsignedPart(from));
  const chunkBytes = unsignedPart(from) * (version < SINCE.CHUNKS ? PLAIN_BYTES : 1);
  header.chunkBytes = Math.min(Math.max(8 * Math.ceil(chunkBytes / 8), MIN_CHUNK_BYTES), MAX_CHUNK_BYTES);
  header.isUncompressed = version < SINCE.ENCODING || unsignedPart(from) % 2 === 1;
  return { version, header, newest: version < SINCE.CHUNKS ? undefined : exactUnsignedPart(from) };
}

function readPreamble(from: RdbReader, fit: Fit = clampTime): Preamble {
  const { version, header, newest } = readStart(from, fit);
  if (version >= SINCE.CHUNKS) {
    doublePart(from);
    unsignedPart(from);
  }
  const policy = POLICIES[version < SINCE.DUPLICATE_POLICY ? 0 : unsignedPart(from)];
  check(policy !== undefined);
  header.policy = policy;
  const source = version < SINCE.CHUNKS ? UNKNOWN_SOURCE : unsignedPart(from) === 0 ? undefined : stringPart(from);
  if (version >= SINCE.IGNORE) {
    header.ignoredMs = fit(exactUnsignedPart(from));
    header.ignoredChange = doublePart(from);
  }
  const labels = readLabels(from);
  const length = unsignedPart(from);
  check(length <= MAX_RULES);
  const rules = Array.from({ length }, (_, i) =>
    readRule(from, version, i + 1 < length ? 0 : 1 + integersOfChunk(header), fit),
  );
  header.hasRules = length > 0;
  return { version, header, newest, source, labels, rules };
}

function readLabels(from: RdbReader): Label[] {
  const labels: Label[] = [];
  for (let left = unsignedPart(from), bytes = 0; left > 0; left--) {
    const [name, value] = [stringPart(from), stringPart(from)];
    bytes += name.length + value.length;
    check(name.length > 0 && bytes <= MAX_STORED_LABEL_BYTES);
    labels.push([latin1(name), latin1(value)]);
  }
  return labels;
}

function* readSamples(from: RdbReader, { version, header }: Preamble): Generator<Sample> {
  for (let left = unsignedPart(from); left > 0; left--) {
    if (version < SINCE.CHUNKS) yield { time: exactUnsignedPart(from), value: doublePart(from) };
    else yield* readChunk(from, header);
  }
  expectPart(from, modulePart.END);
}

/** Requires: `admitSeries` has accepted the value. */
export function* restoreSeries(from: RdbReader, target: RestoreTarget, features: Features): Sliced<void> {
  const fit = features.isOn(WIDE_TIMESTAMPS) ? clampTime : clampToSafe;
  const preamble = readPreamble(from, fit);
  const { header, source, labels, rules } = preamble;
  if (source !== undefined) target.add(SOURCE, EMPTY, source);
  if (labels.length > 0) target.add(LABELS, LABELS_KEY, encodeLabels(labels));
  if (rules.length > 0) target.add(RULES, EMPTY, encodeRules(rules));
  const pacer = new Pacer();
  const tail = new Samples();
  let open: Uint8Array | undefined;
  for (const { time, value } of readSamples(from, preamble)) {
    check(time > (tail.times.at(-1) ?? -1) && time === fit(time));
    tail.push(time, value);
    budget.spend(3 * SAMPLE_COST);
    if (tail.length <= TAIL_SAMPLES) continue;
    open = extendChunk(open, tail.take(0, TAIL_SAMPLES));
    header.chunkedSamples += TAIL_SAMPLES;
    if (fullness(open, header.chunkBytes) < 1) continue;
    target.add(ELEMENT, chunkKey(lastTime(open)), open);
    open = undefined;
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  if (open !== undefined) target.add(ELEMENT, OPEN, open);
  target.meta = encodeMeta(header, tail);
}

export function seriesRestored(view: View, key: Uint8Array, body: Uint8Array): void {
  const { source, rules } = readPreamble(new RdbReader(body));
  endFormerRules(view, key, source, rules);
}

/** It leaves out the rules, which Redis's DUMP lacks, and the samples that are past the retention. */
export function contentOfSeries({ body }: EncodedValue): string {
  const from = new RdbReader(body);
  const preamble = readPreamble(from);
  const { header, labels, newest = newestIn(body) } = preamble;
  header.hasRules = false;
  header.policy ||= 'block';
  const hash = createHash('sha256').update(JSON.stringify([Object.values(header).join(), labels]));
  const horizon = horizonOf(newest, header.retentionMs);
  for (const { time, value } of readSamples(from, preamble)) if (time >= horizon) hash.update(`${time} ${value},`);
  return hash.digest('hex');
}

function newestIn(body: Uint8Array): Time {
  const from = new RdbReader(body);
  let newest: Time = 0;
  for (const { time } of readSamples(from, readPreamble(from))) newest = time;
  return newest;
}

/** Switches the feature on if the value has a wide time. Throws `Miss` and `CommandError`. */
export function admitSeries(view: View, body: Uint8Array): void {
  if (view.keyspace.features.isOn(WIDE_TIMESTAMPS)) return;
  try {
    const { header, rules, newest = newestIn(body) } = readPreamble(new RdbReader(body));
    admitTime(view, newest);
    admitHeader(view, header);
    for (const { durationMs, alignment, open } of rules) {
      admitSetting(view, durationMs);
      admitTime(view, [alignment, open.start, open.lastTime].reduce(maxTime));
    }
  } catch (error) {
    // The attempt to restore the value reports the damage.
    if (error instanceof DamagedError) return;
    throw error;
  }
}
