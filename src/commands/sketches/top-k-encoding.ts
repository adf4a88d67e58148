/**
 * RedisBloom's encoding of a top-k list.
 *
 * ```
 * RDB     k | width | depth | double decay | string: buckets | string: heap | k strings: an item and a zero byte
 * heap    for each place: u32 fingerprint | u32 length | u64 pointer | u32 count | u32 padding      (little-endian)
 * ```
 */

import { createHash } from 'node:crypto';
import { readU32 } from '../../util/big-endian.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { modulePart } from '../../rdb/foreign.ts';
import { doublePart, stringPart, unsignedPart, writeDoubleParts, writeUnsignedParts } from '../../rdb/module-parts.ts';
import { RdbReader } from '../../rdb/reader.ts';
import { concatBytes, copyOf, EMPTY, latin1 } from '../../util/bytes.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import { putSliced } from '../collections/long-store.ts';
import {
  bucketBytes,
  fingerprintOf,
  HeavyKeeper,
  ID_OF_ITEM,
  isValidTopK,
  ITEM_OF_ID,
  PAIR_BYTES,
  topKMeta,
  type TopKShape,
} from './heavy-keeper.ts';
import { dumpRange, expectValid, readSliced, sketchType } from './sketch-encoding.ts';
import { numberKey, wordIn } from './sparse-bytes.ts';

const PLACE_BYTES = 24;
const COUNT_AT = 16;
const TERMINATOR = new Uint8Array(1);

export const topKType = sketchType({
  type: rowType.TOP_K,
  versions: { oldest: 0, written: 0, newest: 0 },
  *dump(elements, target) {
    const shape = new HeavyKeeper(elements);
    const { k, width, depth, decay } = shape;
    writeUnsignedParts(target.out, [k, width, depth]);
    writeDoubleParts(target.out, [decay]);
    yield* dumpRange(elements, 0, bucketBytes(shape), target);
    const stored = yield* readSliced(elements, bucketBytes(shape), k * PAIR_BYTES);
    const items = new Map<number, Uint8Array>();
    yield* eachStepSliced(elements.walk(ITEM_OF_ID), (key, item) => void items.set(readU32(key, 0), copyOf(item)));
    const itemAt = (place: number): Uint8Array | undefined => items.get(stored.readUInt32LE(place * PAIR_BYTES + 4));
    const heap = Buffer.alloc(k * PLACE_BYTES);
    for (let place = 0; place < k; place++) {
      const item = itemAt(place);
      if (item === undefined) continue;
      heap.writeUInt32LE(fingerprintOf(item), place * PLACE_BYTES);
      heap.writeUInt32LE(item.length, place * PLACE_BYTES + 4);
      heap.writeUInt32LE(stored.readUInt32LE(place * PAIR_BYTES), place * PLACE_BYTES + COUNT_AT);
    }
    target.out.length(modulePart.STRING).string(heap);
    for (let place = 0; place < k; place++) {
      target.out.length(modulePart.STRING).string(concatBytes(itemAt(place) ?? EMPTY, TERMINATOR));
      yield* target.restIfDue();
    }
  },
  *restore(from, array) {
    const shape = readShape(from);
    expectValid(isValidTopK(shape));
    const { k } = shape;
    yield* array.appendPart(from, bucketBytes(shape));
    const stored = Buffer.alloc(k * (PAIR_BYTES + 4));
    const seen = new Set<string>();
    let ids = 0;
    yield* putSliced(readHeap(from, k), 2, ({ item, count }, place) => {
      if (item.length === 0 && count === 0) return;
      stored.writeUInt32LE(place, k * PAIR_BYTES + 4 * ids++);
      stored.writeUInt32LE(count, place * PAIR_BYTES);
      stored.writeUInt32LE(ids, place * PAIR_BYTES + 4);
      array.target.add(ITEM_OF_ID, numberKey(ids), item);
      // Redis cuts an item at its first zero byte, so two may have become equal.
      if (!seen.has(latin1(item))) array.target.add(ID_OF_ITEM, item, numberKey(ids));
      seen.add(latin1(item));
    });
    yield* array.append(stored);
    return topKMeta(shape, ids);
  },
  contentOf({ body }, isReplica) {
    const from = new RdbReader(body);
    from.length64();
    const shape = readShape(from);
    // Each server draws its own random numbers.
    if (isReplica) return JSON.stringify(shape);
    const buckets = createHash('sha256').update(stringPart(from)).digest('hex');
    return JSON.stringify([
      shape,
      buckets,
      Array.from(readHeap(from, shape.k), ({ item, count }) => [latin1(item), count]),
    ]);
  },
});

function readShape(from: RdbReader): TopKShape {
  return { k: unsignedPart(from), width: unsignedPart(from), depth: unsignedPart(from), decay: doublePart(from) };
}

function* readHeap(from: RdbReader, k: number): Generator<{ item: Uint8Array; count: number }> {
  const heap = stringPart(from);
  expectValid(heap.length === k * PLACE_BYTES);
  for (let place = 0; place < k; place++) {
    const text = stringPart(from);
    expectValid(text.at(-1) === 0);
    yield { item: text.subarray(0, -1), count: wordIn(heap, place * PLACE_BYTES + COUNT_AT) };
  }
}
