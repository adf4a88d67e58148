/**
 * An array in an RDB file or a payload. Numbers are RDB lengths unless a size is given.
 *
 * ```
 * 28 | count | 0, or 1 and the index that was inserted last | the elements, by ascending index
 * element   index | 0 string, or 1 i64 LE, or 2 f64 LE, or 3 string of up to 7 bytes
 * ```
 *
 * Redis uses the kinds 1 and 2 for texts that it can print again from the number. Kvorum writes only kind 0.
 */

import { createHash } from 'node:crypto';
import { DamagedError } from '../../util/byte-cursor.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { CELLS_PER_SLICE } from '../../keyspace/cells/long-change.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { ARRAY } from '../../rdb/foreign.ts';
import { RdbReader } from '../../rdb/reader.ts';
import type { EncodedValue } from '../../rdb/value.ts';
import type { RdbWriter } from '../../rdb/writer.ts';
import { budget } from '../../util/budget.ts';
import { bytesOf } from '../../util/bytes.ts';
import { eachSliced } from '../collections/collection-row.ts';
import { type DumpTarget, encodedType, type RestoreTarget } from '../keys/encoded-type.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { indexIn, indexKey, MAX_LENGTH, metaOf, SparseArray } from './sparse-array.ts';
import { grisuDigits } from './grisu.ts';

const kind = { STRING: 0, INTEGER: 1, FLOAT: 2, SHORT_STRING: 3 } as const;

/** The work to compress one byte. */
const BYTE_COST = 10;

export const arrayType = encodedType({
  type: rowType.ARRAY,
  feature: 'arrays',
  accepts: (form) => form === ARRAY,
  dump,
  restore,
  contentOf,
});

function* dump(elements: Elements, target: DumpTarget): Sliced<void> {
  const { count, cursor } = new SparseArray(elements);
  target.out
    .u8(ARRAY)
    .length(count)
    .length(Number(cursor > 0n));
  if (cursor > 0n) writeIndex(target.out, cursor - 1n);
  const slices = eachSliced(elements, {}, (key, value) => {
    budget.spend(value.length * BYTE_COST);
    writeIndex(target.out, indexIn(key)).length(kind.STRING).string(value);
  });
  for (const wait of slices) {
    yield wait;
    yield* target.restIfDue();
  }
}

function writeIndex(out: RdbWriter, index: bigint): RdbWriter {
  return index > Number.MAX_SAFE_INTEGER ? out.length64(indexKey(index)) : out.length(Number(index));
}

function readIndex(from: RdbReader): bigint {
  const index = indexIn(from.length64());
  if (index === MAX_LENGTH) throw new DamagedError('an array has an invalid index');
  return index;
}

function* restore(from: RdbReader, target: RestoreTarget): Sliced<void> {
  const [count, hasCursor] = [from.count(), from.length()];
  if (count === 0 || hasCursor > 1) throw new DamagedError('an array has an invalid header');
  const cursor = hasCursor === 1 ? readIndex(from) + 1n : 0n;
  let length = 0n;
  for (let i = 1; i <= count; i++) {
    const index = readIndex(from);
    if (index < length) throw new DamagedError('the indexes of an array do not ascend');
    target.add(ELEMENT, indexKey(index), readElement(from));
    length = index + 1n;
    if (i % CELLS_PER_SLICE === 0) yield undefined;
  }
  target.meta = metaOf(length, cursor);
}

function readElement(from: RdbReader): Uint8Array {
  switch (from.length()) {
    case kind.STRING:
    case kind.SHORT_STRING:
      return from.string();
    case kind.INTEGER:
      return bytesOf(String(Buffer.from(from.raw(8)).readBigInt64LE()));
    case kind.FLOAT:
      return bytesOf(decimalText(from.double()));
    default:
      throw new DamagedError('an array has an element of unknown type');
  }
}

/** The texts that Redis stores as floats have a point and no exponent. */
function decimalText(value: number): string {
  if (!Number.isFinite(value)) throw new DamagedError('an array has a number that is not finite');
  if (value < 0 || Object.is(value, -0)) return `-${decimalText(-value)}`;
  if (Number.isInteger(value) && value <= 2 ** 62) return `${BigInt(value)}.0`;
  const { digits, power } = grisuDigits(value);
  const whole = digits.length + power;
  if (whole <= 0) return `0.${'0'.repeat(-whole)}${digits}`;
  return `${digits.slice(0, whole).padEnd(whole, '0')}.${digits.slice(whole) || '0'}`;
}

function contentOf({ body }: EncodedValue): string {
  const hash = createHash('sha256');
  const target: RestoreTarget = {
    meta: metaOf(0n, 0n),
    add: (_tag, key, value) => void hash.update(key).update(`${value.length}:`).update(value),
  };
  inOneGo(restore(new RdbReader(body), target));
  return hash.update(target.meta).digest('hex');
}
