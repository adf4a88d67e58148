/**
 * DUMP and RESTORE (key-dump.ts) of large collections in slices: lists, sets, sorted sets, hashes without field
 * deadlines, and the types of families.ts. The payload is that of rdb/payload.ts, except that a long value is
 * compressed in parts.
 */

import type { Features } from '../../keyspace/rows/features.ts';
import { budget } from '../../util/budget.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { type RowType, rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from '../collections/collection-steps.ts';
import { addListed } from '../collections/list-row.ts';
import { memberKey, memberOf } from '../collections/member-key.ts';
import { omitsChecksum, payloadFormat } from '../../rdb/payload.ts';
import { Crc64 } from '../../rdb/crc64.ts';
import { RdbReader } from '../../rdb/reader.ts';
import { listNode, rdbForm, readScored } from '../../rdb/value.ts';
import type { Sliced } from '../sliced.ts';
import { addScored, memberOfOrder, scoreOfOrder, SortedSet } from '../sorted-sets/sorted-set-row.ts';
import { readZiplist } from '../../rdb/listpack.ts';
import { DATA_TYPES, dataTypeOf } from '../families.ts';
import { CRC_BYTES, SLICE_BYTES, SlicedPayload } from './rdb-payload.ts';

/** Payloads up to this length, in bytes, are restored in one tick. */
const LONG_PAYLOAD_BYTES = 8192;

const VERSION_BYTES = 2;

/** Elements dumped in one slice: compression costs most. */
const DUMPED_ELEMENTS = 250;

/** What compressing a byte takes, so that a slice of large elements has fewer. */
const DUMPED_BYTE_NS = 20;

/** The first byte of a payload for each type. */
const FORMS: ReadonlyMap<RowType, number> = new Map([
  [rowType.LIST, rdbForm.LIST],
  [rowType.SET, rdbForm.SET],
  [rowType.HASH, rdbForm.HASH],
  [rowType.SORTED_SET, rdbForm.SORTED_SET],
]);

/** Whether a collection has more than `most` elements or many bytes, and can be dumped in slices. Requires: row.live. Throws `Miss`. */
export function dumpsSliced(view: View, row: Row, most: number): boolean {
  if (dataTypeOf(row.type) !== undefined) return true;
  if (!FORMS.has(row.type)) return false;
  const elements = view.elements(row);
  // A list's meta bytes are only its first position; those of other types say something about elements.
  if (row.type !== rowType.LIST && elements.meta.length > 0) return false;
  return elements.count > most || elements.exceeds(SLICE_BYTES);
}

/** The payload of a collection. Requires: dumpsSliced. */
export function* dumpSliced(view: View, row: Row): Sliced<Uint8Array> {
  const payload = new SlicedPayload();
  yield* dataTypeOf(row.type)?.dumpSliced(view, row, payload) ?? dumpElements(view, row, payload);
  return yield* payload.end();
}

function* dumpElements(view: View, row: Row, payload: SlicedPayload): Sliced<void> {
  const elements = view.lastingElements(row);
  const { type } = row;
  payload.out.u8(FORMS.get(type) as number).length(elements.count);
  const steps = type === rowType.SORTED_SET ? new SortedSet(elements).walk({}) : elements.walk(ELEMENT);
  const hasValues = type === rowType.LIST || type === rowType.HASH;
  let seen = 0;
  yield* eachStepSliced(
    steps,
    (key, value) => {
      const { out } = payload;
      if (type === rowType.SORTED_SET) out.string(memberOfOrder(key)).double(scoreOfOrder(key));
      else if (type !== rowType.LIST) out.string(memberOf(key));
      if (hasValues && value.length > SLICE_BYTES) return payload.longString(copyOf(value));
      if (hasValues) out.string(value);
      budget.spend(DUMPED_BYTE_NS * (key.length + value.length));
      if (++seen % DUMPED_ELEMENTS === 0 || out.size >= SLICE_BYTES) payload.cut();
      return undefined;
    },
    DUMPED_ELEMENTS,
  );
}

/** The type of a long payload that can be restored in slices. Returns undefined if it is restored in one tick. */
export function slicedTypeOf(payload: Uint8Array): RowType | undefined {
  if (payload.length <= LONG_PAYLOAD_BYTES) return undefined;
  switch (payload[0]) {
    case rdbForm.LIST:
    case rdbForm.LIST_OF_ZIPLISTS:
    case rdbForm.LIST_OF_NODES:
      return rowType.LIST;
    case rdbForm.SET:
      return rowType.SET;
    case rdbForm.HASH:
      return rowType.HASH;
    case rdbForm.SORTED_SET_TEXT:
    case rdbForm.SORTED_SET:
      return rowType.SORTED_SET;
    default:
      return DATA_TYPES.find((each) => each.isPayload(payload))?.type;
  }
}

/** Like `isIntact`. */
export function* isIntactSliced(payload: Uint8Array): Sliced<boolean> {
  if (payloadFormat(payload) === undefined) return false;
  if (omitsChecksum(payload)) return true;
  const end = payload.length - CRC_BYTES;
  const crc = new Crc64();
  for (let at = 0; at < end; at += SLICE_BYTES) {
    crc.update(payload, at, Math.min(at + SLICE_BYTES, end));
    yield undefined;
  }
  const sum = new Uint8Array(CRC_BYTES);
  crc.write(sum, 0);
  return sum.every((byte, i) => byte === payload[end + i]);
}

/**
 * Writes the cells of an intact payload of the type returned by `slicedTypeOf`. Returns false if it is damaged, or has
 * duplicate members or fields.
 */
export function* restoreSliced(
  payload: Uint8Array,
  type: RowType,
  cells: CellsAhead,
  features: Features,
): Sliced<boolean> {
  cells.begin();
  const from = new RdbReader(payload.subarray(0, payload.length - VERSION_BYTES - CRC_BYTES));
  const form = from.u8();
  try {
    const dataType = dataTypeOf(type);
    if (dataType !== undefined) return (yield* dataType.restoreSliced(from, cells, features)) && from.isAtEnd;
    for (let left = from.count(), read = 0; left > 0; left--) {
      const before = cells.count;
      readInto(cells, form, type, from);
      read += cells.count - before;
      if (read < WRITTEN_ELEMENTS) continue;
      read = 0;
      yield undefined;
    }
  } catch (thrown) {
    if (thrown instanceof DamagedError) return false;
    throw thrown;
  }
  if (!from.isAtEnd || cells.count === 0) return false;
  return type === rowType.LIST || (yield* areDifferent(cells));
}

/** Reads one item of the payload: an element, or a node of a list. */
function readInto(cells: CellsAhead, form: number, type: RowType, from: RdbReader): void {
  if (type === rowType.SET) cells.add(ELEMENT, memberKey(from.string()), EMPTY);
  else if (type === rowType.HASH) cells.add(ELEMENT, memberKey(from.string()), from.string());
  else if (type === rowType.SORTED_SET) {
    const { member, score } = readScored(from, form);
    addScored(cells, member, score);
  } else {
    const values =
      form === rdbForm.LIST
        ? [from.string()]
        : form === rdbForm.LIST_OF_NODES
          ? listNode(from)
          : readZiplist(from.string());
    for (const value of values) addListed(cells, cells.count, value);
  }
}

/** Whether all elements that were added have different keys. */
function* areDifferent(cells: CellsAhead): Sliced<boolean> {
  // A trial only finds out whether the write is long. The run that follows it checks the elements.
  if (cells.isDiscarding) return true;
  cells.write();
  let count = 0;
  yield* eachStepSliced(cells.walk(ELEMENT), () => {
    count++;
  });
  return count === cells.count;
}
