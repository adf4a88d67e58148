/** Makes rows as an RDB file has them of values that are in memory: large collections in parts. */

import type { RdbRow } from '../rdb/row.ts';
import type { RdbValue } from '../rdb/value.ts';
import type { LocalRow } from './local-rows.ts';

/** Elements of a part, and their bytes, about. */
const MAX_ELEMENTS = 20_000;
const MAX_BYTES = 2 ** 20;

const NONE = new Uint8Array(0);

export function* rowsOf({ database, key, expiresAtMs, value }: LocalRow): Generator<RdbRow> {
  const row = { kind: 'row', database, key, expiresAtMs, form: 0, body: NONE } as const;
  let waiting: RdbValue | undefined;
  let isFirst = true;
  for (const part of partsOf(value)) {
    if (waiting !== undefined) {
      yield { ...row, value: waiting, isFirst, isLast: false };
      isFirst = false;
    }
    waiting = part;
  }
  if (waiting !== undefined) yield { ...row, value: waiting, isFirst, isLast: true };
}

/** The value in parts, each of which is a value; of a stream the last has no entries if there are several. */
function* partsOf(value: RdbValue): Generator<RdbValue> {
  switch (value.kind) {
    case 'list':
      for (const [from, to] of ranges(value.values, 1, byteLength))
        yield { kind: 'list', values: value.values.slice(from, to) };
      return;
    case 'set':
      for (const [from, to] of ranges(value.members, 1, byteLength))
        yield { kind: 'set', members: value.members.slice(from, to) };
      return;
    case 'hash':
      for (const [from, to] of ranges(value.words, 2, byteLength)) {
        yield { kind: 'hash', words: value.words.slice(from, to), deadlines: value.deadlines.slice(from / 2, to / 2) };
      }
      return;
    case 'sorted-set':
      for (const [from, to] of ranges(value.members, 1, ({ member }) => member.length)) {
        yield { kind: 'sorted-set', members: value.members.slice(from, to) };
      }
      return;
    case 'vector-set':
      for (const [from, to] of ranges(
        value.elements,
        1,
        (each) => each.name.length + each.codes.length + each.node.length + (each.attributes?.length ?? 0),
      ))
        yield { ...value, elements: value.elements.slice(from, to) };
      return;
    case 'stream': {
      const { entries } = value.stream;
      const lengthOf = ({ words }: { readonly words: readonly Uint8Array[] }): number =>
        words.reduce((sum, { length }) => sum + length, 0);
      const parts = [...ranges(entries, 1, lengthOf)];
      if (parts.length <= 1) {
        yield value;
        return;
      }
      for (const [from, to] of parts) {
        yield { kind: 'stream', stream: { ...value.stream, entries: entries.slice(from, to), groups: [] } };
      }
      yield { kind: 'stream', stream: { ...value.stream, entries: [] } };
      return;
    }
    default:
      yield value;
  }
}

function byteLength({ length }: Uint8Array): number {
  return length;
}

/** Divides the items into ranges of few enough elements and bytes; each begins at a multiple of `step`. */
function* ranges<T>(
  items: readonly T[],
  step: number,
  lengthOf: (item: T) => number,
): Generator<readonly [number, number]> {
  let from = 0;
  let bytes = 0;
  for (const [i, item] of items.entries()) {
    const isFull = bytes >= MAX_BYTES || i - from >= MAX_ELEMENTS * step;
    if (isFull && i % step === 0) {
      yield [from, i];
      from = i;
      bytes = 0;
    }
    bytes += lengthOf(item);
  }
  yield [from, items.length];
}
