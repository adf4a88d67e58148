/**
 * Converts keys between the ordinary format and the linked one. A key that is older than its policy is converted by its
 * next write, or when a link first marks it. One that has outlived its policy is converted back by its next write.
 */

import { EMPTY } from '../../util/bytes.ts';
import {
  elementKind,
  type Kind,
  type LinkHeader,
  linkHeaderOf,
  LOG,
  RECORD,
  siblingsOfHeader,
} from '../../keyspace/linked/link-header.ts';
import { isLinkable, NO_EPOCH } from '../../keyspace/linked/linked-keys.ts';
import type { RowEdits } from '../../keyspace/linked/row-edits.ts';
import { DEADLINE, DUE, removeDueFields } from '../../keyspace/rows/field-deadlines.ts';
import { headFlag, rowType, shownType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { decodeSiblings } from '../../keyspace/versions/sibling-codec.ts';
import { type SiblingRow, soleSibling } from '../../keyspace/versions/siblings.ts';
import { kindToWrite, writeDeadline } from './element-writes.ts';
import { ZERO } from './decimal.ts';
import {
  addedBy,
  adoptedEntries,
  type Entries,
  type Entry,
  newestWrite,
  removeEntries,
  writeEntry,
} from './entries.ts';
import { isSingle, kindOfType, shownValue } from './kinds.ts';
import { dropTag, type LinkedElement, LinkedRow } from './linked-row.ts';
import { entriesOfSiblings } from './sibling-entries.ts';
import { maxOf } from '../../util/arrays.ts';

/** A write converts this many elements of a collection that is older than its policy. The sweeper does the rest. */
const ADOPTED_BY_A_WRITE = 128;

/**
 * Opens a row for an operation of the link. A key in the ordinary format is converted, unless it cannot be linked. Then
 * the row starts anew, and sealing it replaces that key.
 */
export function openForLink(view: View, row: Row): LinkedRow {
  if (row.link?.isStoredLinked === true) return LinkedRow.open(view, row);
  if (!row.live || !isLinkable(row.before)) return begin(view, row);
  const linked = adopt(view, row);
  finishAdoption(linked);
  return linked;
}

/** Starts a row without the content of the ordinary one that it replaces. Only a causal context is taken over. */
export function begin(view: View, row: Row): LinkedRow {
  const linked = new LinkedRow(view, row);
  const siblings = ordinarySiblings(view, row);
  if (siblings === undefined) return linked;
  const stamp = (linked.header.clock = row.before.modifiedStamp);
  linked.save(linked.load(elementKind.SIBLINGS), entriesOfSiblings({ ...siblings, values: [] }, stamp), false);
  return linked;
}

function ordinarySiblings(view: View, row: Row): SiblingRow | undefined {
  return (row.before.flags & headFlag.SIBLINGS) === 0 || row.flushed ? undefined : decodeSiblings(view.stored(row));
}

/** Converts a key in the ordinary format. Its content counts as written by this centre when it was last modified. */
export function adopt(view: View, row: Row): LinkedRow {
  const { before } = row;
  const kind = kindOfType(shownType(before.type)) as Kind;
  const stamp = before.modifiedStamp;
  const stored = isSingle(kind) ? undefined : view.storedElements(row);
  const linked = new LinkedRow(view, row, stored);
  linked.header.clock = stamp;
  if (stored === undefined) adoptSingle(linked, kindToWrite(view, row), stamp);
  else linked.beginAdoption(kind, stored.storedCount, stamp);
  writeDeadline(linked, before.expiresAtMs, stamp);
  linked.isSeen = false;
  return linked;
}

function adoptSingle(linked: LinkedRow, kind: Kind, stamp: number): void {
  const { view, row } = linked;
  const { before } = row;
  const value = row.replaced ? (row.link?.string?.original as Uint8Array) : view.string(row);
  let entries = adoptedEntries(linked.centre.id, stamp, value);
  if (kind === elementKind.SIBLINGS) {
    const siblings = ordinarySiblings(view, row) ?? soleSibling({ stamp, actor: before.modifiedActor }, value);
    entries = entriesOfSiblings(siblings, stamp);
  }
  linked.totalOf(kind).newest = stamp;
  linked.save(linked.load(kind), entries, true);
}

/** Removes the deadlines of fields, which a linked hash cannot have, and converts the first elements. */
export function finishAdoption(linked: LinkedRow): void {
  const { elements, header, view } = linked;
  if (header.adoptedAt === 0) return;
  if (elements.meta.length > 0) {
    // The fields that are due were never sent, so they need no cuts.
    linked.totalOf(elementKind.FIELD).count -= removeDueFields(elements, view.expiryMs, Infinity).length;
    for (const tag of [DEADLINE, DUE]) dropTag(elements, tag);
  }
  linked.adopt(ADOPTED_BY_A_WRITE);
}

/**
 * Returns the element's entries, to which `received` are about to be joined. A value that another centre has converted may
 * contain the additions of runs that began before it, because that centre had them until its policy was removed. They would
 * count twice. So this centre first replaces its entries with a write of their total, and the later of the two values wins.
 */
export function withoutRivalAdditions(linked: LinkedRow, { kind, entries }: LinkedElement, received: Entries): Entries {
  const hasRival = received.some(({ centre, run, isAdopted }) => {
    if (isAdopted !== true) return false;
    const earlier = entries.find((own) => own.centre === centre);
    if (earlier !== undefined && earlier.run >= run) return false;
    // An earlier run proves that the key was linked there before, whatever the clocks say.
    const mayContain = (own: Entry): boolean => own.centre !== centre && (own.run <= run || earlier !== undefined);
    return entries.some((own) => mayContain(own) && addedBy(own) !== ZERO);
  });
  if (!hasRival) return entries;
  const modified = maxOf(entries.map(({ last }) => last));
  const total = shownValue(kind, withoutContainedAdditions(entries, linked.stamp)) as Uint8Array;
  return writeEntry(removeEntries(entries, linked.stamp), linked.centre.id, modified + 1, total);
}

/**
 * A converted value may have met additions that it contains, and whose centre has not replaced them yet. A total of both would
 * keep them twice for ever.
 */
function withoutContainedAdditions(entries: Entries, stamp: number): Entries {
  const write = newestWrite(entries);
  if (write?.isAdopted !== true) return entries;
  return entries.flatMap((entry) =>
    entry !== write && entry.run <= write.run ? removeEntries([entry], stamp) : entry,
  );
}

/** Converts a linked row to the ordinary format if its policy has been removed. Returns true if it did. */
export function release(view: View, row: Row): boolean {
  const link = row.link as RowEdits;
  if (!isReleased(view, row)) return false;
  const { isSeen } = row;
  if (link.isStoredLinked && row.live && row.value === undefined) {
    if (row.type === rowType.STRING || row.type === rowType.JSON) {
      row.siblings = siblingsOfHeader(linkHeaderOf(row.before) as LinkHeader, true);
      row.value = view.string(row);
    } else if (view.elements(row) === link.stored) {
      for (const tag of [RECORD, LOG]) dropTag(link.stored, tag);
      link.stored.meta = EMPTY;
    }
  }
  row.dirty = row.replaced = true;
  row.isSeen = isSeen;
  row.emptied = undefined;
  row.link = undefined;
  return true;
}

/** Whether no policy links the row any more. */
export function isReleased(view: View, row: Row): boolean {
  if (view.keyspace.linkedKeys.conflictOf(row.head, row.headLength) !== undefined) return false;
  return view.keyspace.linkedKeys.knows(linkHeaderOf(row.before)?.epoch ?? NO_EPOCH);
}
