/** Finds out what a write changes that consumers do not see, but a follower must copy. */

import { CONSUMER, PENDING } from '../../../commands/streams/stream-group.ts';
import { POSITION } from '../../../commands/streams/stream-producers.ts';
import { ID_BYTES } from '../../../commands/streams/stream-id.ts';
import { ENTRY } from '../../../commands/vector-sets/layout.ts';
import { FUNCTIONS_KEY } from '../../../dispatch/scripts/function-libraries.ts';
import { readCollectionHead } from '../../../keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../../keyspace/cells/elements.ts';
import { DEADLINE } from '../../../keyspace/rows/field-deadlines.ts';
import { type Head, isAbsentType, type RowType, rowType } from '../../../keyspace/rows/head.ts';
import { SYSTEM_DATABASE } from '../../../keyspace/rows/row-key.ts';
import { rowNameOf } from '../../../keyspace/rows/row-namer.ts';
import type { WrittenRow } from '../../../keyspace/rows/row-writer.ts';
import { type Bytes, compareBytes, concatBytes, EMPTY, equalBytes } from '../../../util/bytes.ts';
import { entryKind, NO_ELEMENTS } from './change-entry.ts';
import { MAX_ELEMENT_BYTES } from './row-change.ts';

export const FUNCTIONS_ROW = rowNameOf(SYSTEM_DATABASE, FUNCTIONS_KEY, 0, FUNCTIONS_KEY.length);

/** The tags of the elements whose keys a follower needs. It finds the changes of a stream's groups by comparison. */
const LISTED_TAGS: Readonly<Partial<Record<RowType, readonly number[]>>> = {
  [rowType.HASH]: [DEADLINE],
  [rowType.STREAM]: [CONSUMER, PENDING, POSITION],
  [rowType.VECTOR_SET]: [ENTRY],
};

export interface Details {
  readonly kind: number;
  readonly elements: readonly Bytes[];
}

const REWRITTEN: Details = { kind: entryKind.REWRITTEN, elements: NO_ELEMENTS };

/** `kind` and `elements` are what row-change.ts has found. Returns undefined if they are all that a follower needs. */
export function detailsOf(
  row: WrittenRow,
  kind: number | undefined,
  elements: readonly Bytes[] | undefined,
): Details | undefined {
  const { before, after, changes } = row;
  if (isAbsentType(after.type) || (kind !== undefined && kind !== entryKind.ELEMENTS)) return undefined;
  if (elements === undefined) {
    const isSame = changes.length === 0 && before.generation === after.generation;
    return isSame && equalBytes(valueIn(before), valueIn(after)) ? undefined : REWRITTEN;
  }
  if (after.type === rowType.STREAM && hasGoneBack(row)) return REWRITTEN;
  const tags = LISTED_TAGS[after.type] ?? [];
  const keys: Bytes[] = [];
  let [bytes, hasChanged] = [0, false];
  for (const { staged } of changes) {
    hasChanged ||= staged.length > 0;
    for (const { tag, key } of staged) {
      if (!tags.includes(tag)) continue;
      bytes += key.length;
      if (bytes > MAX_ELEMENT_BYTES) return REWRITTEN;
      keys.push(concatBytes(Uint8Array.of(tag), key));
    }
  }
  const isUnreported = kind === undefined && (hasChanged || !equalBytes(metaOf(before), metaOf(after)));
  return keys.length > 0 || isUnreported ? { kind: entryKind.DETAILS, elements: keys } : undefined;
}

/** XSETID can lower a stream's last id. A follower gets only the entries above the last id that it knows. */
function hasGoneBack({ before, after, changes }: WrittenRow): boolean {
  const lastId = metaOf(before).subarray(0, ID_BYTES);
  if (compareBytes(metaOf(after).subarray(0, ID_BYTES), lastId) < 0) return true;
  return changes.some(({ staged }) =>
    staged.some(({ tag, key, value }) => tag === ELEMENT && value !== undefined && compareBytes(key, lastId) <= 0),
  );
}

function valueIn({ bytes = EMPTY, valueStart, valueEnd }: Head): Bytes {
  return bytes.subarray(valueStart, valueEnd);
}

function metaOf({ bytes = EMPTY, valueStart, valueEnd }: Head): Bytes {
  return readCollectionHead(bytes, valueStart, valueEnd).meta;
}
