/**
 * Makes the payload of a large collection in slices. DUMP does that too, except for streams and for hashes with
 * deadlines, whose payloads begin with a count that only the walk tells.
 */

import { readSnapshot, whenLoaded } from '../../../commands/collections/collection-snapshot.ts';
import { HashFields } from '../../../commands/collections/hash-fields.ts';
import { memberOf } from '../../../commands/collections/member-key.ts';
import { SlicedPayload } from '../../../commands/keys/rdb-payload.ts';
import { dumpSliced } from '../../../commands/keys/rdb-sliced.ts';
import type { Sliced } from '../../../commands/sliced.ts';
import { LEAST_ID, type StreamId } from '../../../commands/streams/stream-id.ts';
import { imageWithoutEntries } from '../../../commands/streams/stream-image.ts';
import { Stream, wordsOfEntry } from '../../../commands/streams/stream-row.ts';
import { ELEMENT, type Elements, keyAfter } from '../../../keyspace/cells/elements.ts';
import { earliestDeadline } from '../../../keyspace/rows/field-deadlines.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import type { Row } from '../../../keyspace/rows/row.ts';
import type { View } from '../../../keyspace/rows/view.ts';
import type { Format } from '../../../rdb/format.ts';
import { formOf, nodesOf, writeNode, writeStreamEnd } from '../../../rdb/stream.ts';
import { HashWriter } from '../../../rdb/value.ts';
import { RdbWriter } from '../../../rdb/writer.ts';
import { copyOf, EMPTY } from '../../../util/bytes.ts';

const SLICE_ELEMENTS = 500;
const SLICE_BYTES = 64 * 1024;

type Element = readonly [key: Uint8Array, value: Uint8Array];

/** Returns undefined for a hash whose fields have all expired. Requires: a live collection. */
export function longPayload(view: View, row: Row, format: Format): Sliced<Uint8Array | undefined> {
  const { nowMs, expiryMs } = view;
  if (row.type === rowType.STREAM) return readSnapshot(view, row, (elements) => dumpStream(elements, format, nowMs));
  if (row.type !== rowType.HASH || earliestDeadline(view.elements(row).meta) === 0) return dumpSliced(view, row);
  return readSnapshot(view, row, (elements) => dumpHash(elements, format, expiryMs));
}

function* dumpHash(elements: Elements, format: Format, expiryMs: number): Sliced<Uint8Array | undefined> {
  const fields = new HashFields(elements, expiryMs);
  const writer = new HashWriter(format, earliestDeadline(elements.meta));
  let count = 0;
  const parts = yield* encodedSlices(elements, EMPTY, (slice, out) => {
    const deadlines = slice.map(([key]) => fields.deadline(key));
    for (const [i, [key, value]] of slice.entries()) {
      const deadline = deadlines[i] ?? 0;
      if (deadline > 0 && deadline <= expiryMs) continue;
      writer.field(out, memberOf(key), value, deadline);
      count++;
    }
  });
  if (count === 0) return undefined;
  const payload = new SlicedPayload();
  writer.front(payload.out, count);
  yield* append(payload, parts);
  return yield* payload.end(format);
}

function* dumpStream(elements: Elements, format: Format, nowMs: number): Sliced<Uint8Array> {
  const stream = new Stream(elements);
  const image = yield* whenLoaded(() => imageWithoutEntries(stream, nowMs));
  let nodes = 0;
  let firstId: StreamId | undefined;
  const parts = yield* encodedSlices(elements, stream.start, (slice, out) => {
    firstId ??= slice[0]?.[0];
    for (const node of nodesOf(slice.map(([id, entry]) => ({ id, words: wordsOfEntry(entry) })))) {
      writeNode(out, node);
      nodes++;
    }
  });
  const payload = new SlicedPayload();
  payload.out.u8(formOf(image, format)).length(nodes);
  yield* append(payload, parts);
  writeStreamEnd(payload.out, image, format, { length: stream.length, firstId: firstId ?? LEAST_ID });
  return yield* payload.end(format);
}

/** Encodes the elements from `first` on, slice by slice. `encode` may throw `Miss` before it has any effect. */
function* encodedSlices(
  elements: Elements,
  first: Uint8Array,
  encode: (slice: readonly Element[], out: RdbWriter) => void,
): Sliced<Uint8Array[]> {
  const parts: Uint8Array[] = [];
  for (let lower = first; ; yield undefined) {
    const from = lower;
    const slice = yield* whenLoaded(() => sliceFrom(elements, from));
    const last = slice.at(-1);
    if (last === undefined) return parts;
    const out = new RdbWriter();
    yield* whenLoaded(() => encode(slice, out));
    parts.push(out.bytes(0));
    lower = keyAfter(last[0]);
  }
}

function sliceFrom(elements: Elements, lower: Uint8Array): Element[] {
  const slice: Element[] = [];
  let bytes = 0;
  elements.each(ELEMENT, { lower }, (key, value) => {
    bytes += key.length + value.length;
    return slice.push([copyOf(key), copyOf(value)]) < SLICE_ELEMENTS && bytes < SLICE_BYTES;
  });
  return slice;
}

function* append(payload: SlicedPayload, parts: Uint8Array[]): Sliced<void> {
  for (const [i, part] of parts.entries()) {
    payload.out.raw(part);
    parts[i] = EMPTY;
    yield* payload.restIfDue();
  }
}
