/** The handler of KV.CHANGEREAD: the version of a key, and a bounded part of its value. */

import { readU32 } from '../../util/big-endian.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { Args } from '../../commands/args.ts';
import {
  FRACTIONAL_BYTES,
  labelOf,
  LABELS_PER_POSITION,
  MIDDLE,
  POSITION_BYTES,
} from '../../commands/collections/list-keys.ts';
import { List } from '../../commands/collections/list-row.ts';
import { memberOf } from '../../commands/collections/member-key.ts';
import { bareRowAt, rowAt, typeName } from '../../commands/key-row.ts';
import { syntaxError } from '../../commands/options.ts';
import type { Reply } from '../../commands/reply.ts';
import { scoreBulk, scoreOf } from '../../commands/sorted-sets/sorted-set-row.ts';
import { ID_BYTES, textOfId } from '../../commands/streams/stream-id.ts';
import { Stream, wordsOfEntry } from '../../commands/streams/stream-row.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { MAX_STRING_BYTES } from './log/row-change.ts';
import { hasElements, rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { bytesOf, copyOf, latin1 } from '../../util/bytes.ts';
import { type KeyValue, NO_VALUE, valueForm, type Wanted, wantedPart, wireKeyState, wireWanted } from './key-state.ts';

/** One change has at most so many elements, and ends after so many bytes. */
const PART_ELEMENTS = 1_000;
const PART_BYTES = 256 * 1024;

/** How consumers see the elements of a type. */
interface Shape {
  readonly length: number;
  /** The keys outside which there is no element. */
  readonly ends?: readonly [Uint8Array, Uint8Array];
  /** The lengths that a key may have, unless it may have any. */
  readonly keyBytes?: readonly number[];
  nameOf(key: Uint8Array): Uint8Array;
  wordsOf(value: Uint8Array | undefined, key: Uint8Array): readonly Uint8Array[];
}

export function readKey(view: View, args: Args): Reply {
  const wanted = wantedAt(args, 2);
  const isBare = wanted.part === wantedPart.NOTHING;
  const row = isBare ? bareRowAt(view, args, 1) : rowAt(view, args, 1);
  const { live: isLive, stamp, actor } = row.mark;
  const value = isLive && !isBare ? valueOf(view, row, wanted) : NO_VALUE;
  const [name, expiresAtMs] = isLive
    ? [typeName(row.type), Math.min(row.expiresAtMs, Number.MAX_SAFE_INTEGER)]
    : ['', 0];
  return wireKeyState.encode({ isLive, stamp, actor, typeName: name, expiresAtMs, value });
}

function wantedAt(args: Args, i: number): Wanted {
  try {
    return wireWanted.decode(args.at(i));
  } catch (error) {
    throw error instanceof DamagedError ? syntaxError() : error;
  }
}

function valueOf(view: View, row: Row, wanted: Wanted): KeyValue {
  if (!hasElements(row.type) && (!row.isInPieces || view.stringLength(row) <= MAX_STRING_BYTES))
    return { ...NO_VALUE, form: valueForm.TEXT, bytes: view.string(row) };
  const elements = view.elements(row);
  const shape = shapeOf(view, row, elements);
  if (shape === undefined) return NO_VALUE;
  const { type } = row.before;
  return partOf(elements, shape, wanted.type === type ? wanted : { part: wantedPart.WHOLE, type, keys: [] });
}

function partOf(stored: Elements, shape: Shape, { part, type, keys }: Wanted): KeyValue {
  if (keys.some((key) => shape.keyBytes?.includes(key.length) === false)) throw syntaxError();
  const elements: KeyValue['elements'][number][] = [];
  const rest: Wanted[] = [];
  let bytes = 0;
  const add = (key: Uint8Array, value: Uint8Array | undefined): boolean => {
    if (elements.length >= PART_ELEMENTS || bytes >= PART_BYTES) return false;
    const words = shape.wordsOf(value && copyOf(value), key);
    elements.push({ name: shape.nameOf(copyOf(key)), words });
    bytes += words.reduce((sum, word) => sum + word.length, key.length);
    return true;
  };
  if (part === wantedPart.LISTED) {
    const fits = keys.every((key) => add(bytesOf(key), stored.get(ELEMENT, bytesOf(key))));
    if (!fits) rest.push({ part, type, keys: keys.slice(elements.length) });
  } else {
    const lower = keys[0] === undefined ? shape.ends?.[0] : bytesOf(keys[0]);
    stored.each(ELEMENT, lower === undefined ? {} : { lower }, (key, value) => {
      if (!add(key, value)) rest.push({ part: wantedPart.REST, type, keys: [latin1(key)] });
      return rest.length === 0;
    });
  }
  const form = part === wantedPart.WHOLE ? valueForm.REPLACING : valueForm.CHANGING;
  return {
    ...NO_VALUE,
    form,
    length: shape.length,
    ends: shape.ends?.map((key) => shape.nameOf(key)) ?? [],
    elements,
    rest,
  };
}

const asItIs: Shape['wordsOf'] = (value) => (value === undefined ? [] : [value]);

/** Returns undefined for a type whose elements mean nothing to a consumer, such as the pages of a filter. */
function shapeOf(view: View, row: Row, elements: Elements): Shape | undefined {
  const length = elements.count;
  if (row.type === rowType.HASH || row.type === rowType.SET) return { length, nameOf: memberOf, wordsOf: asItIs };
  if (row.type === rowType.SORTED_SET)
    return { length, nameOf: memberOf, wordsOf: (value) => (value === undefined ? [] : [scoreBulk(scoreOf(value))]) };
  if (row.type === rowType.LIST) return shapeOfList(new List(elements));
  if (row.type === rowType.STREAM) {
    const { start, lastId } = new Stream(elements);
    return {
      length,
      ends: [start, lastId],
      keyBytes: [ID_BYTES],
      nameOf: (key) => bytesOf(textOfId(key)),
      wordsOf: (value) => (value === undefined ? [] : wordsOfEntry(value)),
    };
  }
  return row.isInPieces ? shapeOfPieces(view.pieces(row)) : undefined;
}

/** Names are integers, so they count fractions from the first one on. The log reports that moment as a replacement. */
function shapeOfList(list: List): Shape {
  const { length } = list;
  const unit = list.layout.hasFractions ? 1n : LABELS_PER_POSITION;
  return {
    length,
    ends: [list.keyAt(0), list.keyAt(length - 1)],
    keyBytes: [POSITION_BYTES, FRACTIONAL_BYTES],
    nameOf: (key) => bytesOf(String((labelOf(key) - BigInt(MIDDLE) * LABELS_PER_POSITION) / unit)),
    wordsOf: asItIs,
  };
}

function shapeOfPieces({ length, pieceBytes }: { length: number; pieceBytes: number }): Shape {
  const offsetOf = (key: Uint8Array): number => readU32(key, 0) * pieceBytes;
  return {
    length,
    keyBytes: [4],
    nameOf: (key) => bytesOf(String(offsetOf(key))),
    wordsOf(value, key) {
      // A stored piece lacks its trailing zeros, which must overwrite what the consumer has.
      const piece = new Uint8Array(Math.max(0, Math.min(pieceBytes, length - offsetOf(key))));
      if (value !== undefined) piece.set(value);
      return [piece];
    },
  };
}
