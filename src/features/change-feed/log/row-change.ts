/** Finds out from a row's old and new head what a write changes for clients. */

import type { Bytes } from '../../../util/bytes.ts';
import { ListLayout } from '../../../commands/collections/list-layout.ts';
import { readCollectionHead, readMetaStamp } from '../../../keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../../keyspace/cells/elements.ts';
import { type Head, headFlag, isAbsentType, rowType } from '../../../keyspace/rows/head.ts';
import type { WrittenRow } from '../../../keyspace/rows/row-writer.ts';
import { MAX_AHEAD_MS } from '../../../keyspace/versions/hlc.ts';
import { entryKind, NO_ELEMENTS } from './change-entry.ts';

/** A write whose element keys take more than this counts as replacing the collection. */
export const MAX_ELEMENT_BYTES = 256 * 1024;

/** The feed sends a longer string as its pieces. */
export const MAX_STRING_BYTES = 1024 * 1024;

export function hasSameModification(before: Head, after: Head): boolean {
  return before.modifiedStamp === after.modifiedStamp && before.modifiedActor === after.modifiedActor;
}

/** Returns the keys of the changed elements, or undefined if the whole value may be new. */
export function changedElements(
  { before, after, wasLive, changes }: WrittenRow,
  nowMs: number,
): readonly Bytes[] | undefined {
  if (!wasLive || (before.flags & after.flags & headFlag.CELLS) === 0) return undefined;
  if (before.generation !== after.generation || before.type !== after.type) return undefined;
  // A reader may have found the key expired before its deadline was extended.
  if (before.expiresAtMs !== after.expiresAtMs && isDue(before, nowMs + MAX_AHEAD_MS)) return undefined;
  // A consumer has no pieces of a string that it got as one value.
  if (
    before.type === rowType.PIECED_STRING &&
    readMetaStamp(before.bytes as Bytes, before.valueStart) <= MAX_STRING_BYTES
  )
    return undefined;
  if (changes.length === 0) return NO_ELEMENTS;
  const list = after.type === rowType.LIST ? layoutOf(before) : undefined;
  // The first fraction changes the names of all elements (../read-key.ts).
  if (list?.hasFractions === false && layoutOf(after).hasFractions) return undefined;
  // These two drop ranges only at their ends, which every change reports. But later pushes overwrite only whole positions,
  // so a dropped fraction could remain between the ends.
  const hasEnds = list === undefined ? after.type === rowType.STREAM : !list.hasFractions || list.middle === 0;
  const keys: Bytes[] = [];
  let bytes = 0;
  for (const { staged, dropped } of changes) {
    if (!hasEnds && dropped?.some(({ tag }) => tag === ELEMENT) === true) return undefined;
    for (const { tag, key } of staged) {
      if (tag !== ELEMENT) continue;
      bytes += key.length;
      if (bytes > MAX_ELEMENT_BYTES) return undefined;
      keys.push(key);
    }
  }
  return keys;
}

/** Returns undefined for a write that clients cannot see, such as a lock or the no-op write of a repair. */
export function kindOfChange(
  { before, after, wasLive }: WrittenRow,
  elements: readonly Bytes[] | undefined,
  nowMs: number,
): number | undefined {
  const isSame = hasSameModification(before, after);
  if (isAbsentType(after.type)) {
    if (!wasLive) return isSame ? undefined : entryKind.DELETED;
    return isSame || isDue(before, nowMs) ? entryKind.EXPIRED : entryKind.DELETED;
  }
  const mayBeSame = isSame && wasLive && before.expiresAtMs === after.expiresAtMs;
  if (elements !== undefined) return mayBeSame && elements.length === 0 ? undefined : entryKind.ELEMENTS;
  // The expiry of fields changes a hash, but not its modification version.
  const mayLackFields =
    after.type === rowType.HASH && (before.generation !== after.generation || lengthOf(before) !== lengthOf(after));
  return mayBeSame && !mayLackFields ? undefined : entryKind.WHOLE;
}

function layoutOf({ bytes, valueStart, valueEnd }: Head): ListLayout {
  return new ListLayout(readCollectionHead(bytes as Bytes, valueStart, valueEnd).meta);
}

function isDue({ expiresAtMs }: Head, nowMs: number): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= nowMs;
}

function lengthOf({ valueStart, valueEnd }: Head): number {
  return valueEnd - valueStart;
}
