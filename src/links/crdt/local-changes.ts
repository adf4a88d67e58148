/**
 * Derives the entries of a linked row from what a view has staged in it. It runs at the commit, on a standalone node and
 * on every write path of a cluster, so handlers and scripts need not know of linked keys.
 */

import { EMPTY, latin1 } from '../../util/bytes.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { elementKind, type Kind } from '../../keyspace/linked/link-header.ts';
import { isLinkable } from '../../keyspace/linked/linked-keys.ts';
import { EditedElements, type RowEdits } from '../../keyspace/linked/row-edits.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { writeSibling } from '../../keyspace/versions/siblings.ts';
import { CommandError } from '../../commands/errors.ts';
import { adopt, begin, finishAdoption, release } from './conversion.ts';
import { applyChange, checkLength, kindToWrite, overwrite, writeDeadline, writeSiblings } from './element-writes.ts';
import { isSingle } from './kinds.ts';
import { keysOf, LinkedRow } from './linked-row.ts';
import { siblingsOfEntries } from './sibling-entries.ts';

const FIELD_DEADLINES = 'ERR the fields of a linked hash cannot have deadlines';

/** Throws `Miss`, and `CommandError` if the change could not be merged in another centre. */
export function sealLinkedRow(view: View, row: Row): void {
  const link = row.link as RowEdits;
  if (link.isSealed || !(row.dirty || (link.isDeletedAgain && isHidden(view, row)))) return;
  if (release(view, row)) return;
  const { isSeen, live } = row;
  const isNew = isReplaced(row) || !live || !row.counted || isPast(row.before.expiresAtMs, view);
  if (!link.isStoredLinked && (live ? !isNew && !isLinkable(row.before) : row.siblings === undefined)) {
    // Other centres have never seen this key. It is either gone now, or cannot be linked, as a list.
    row.link = undefined;
    return;
  }
  const linked = link.isStoredLinked ? LinkedRow.open(view, row) : isNew ? begin(view, row) : adopt(view, row);
  for (const change of linked.edits.values())
    applyChange(linked, linked.loadWith(linked.header.shownKind as Kind, change.key, change.original), change);
  if (live) writeKey(linked, isNew);
  else {
    linked.clear();
    if (row.siblings !== undefined) writeSiblings(linked, row.siblings);
  }
  if (!link.isStoredLinked) finishAdoption(linked);
  linked.chooseKind(() => undefined);
  linked.isSeen = isSeen;
  linked.seal();
}

/**
 * Writes what the journal of the stored elements does not cover: a string, a new collection and the deadline. `isNew`
 * says that nothing of the stored key is left, because it was replaced or deleted, or had expired.
 */
function writeKey(linked: LinkedRow, isNew: boolean): void {
  const { view, row } = linked;
  const kind = kindToWrite(view, row);
  if (isNew) linked.clear([kind, elementKind.DEADLINE]);
  if (isSingle(kind) && row.replaced) writeSingle(linked, kind, isNew);
  else if (isNew) writeCollection(linked, kind, row.elements as Elements);
  if (isNew || row.expiresAtMs !== linked.header.deadlineMs) writeDeadline(linked, row.expiresAtMs);
}

function isPast(deadlineMs: number, { expiryMs }: View): boolean {
  return deadlineMs !== 0 && deadlineMs <= expiryMs;
}

/** Whether the stored row has values that readers do not see, because its deadline has passed. */
function isHidden(view: View, row: Row): boolean {
  return row.link?.isStoredLinked === true && view.storedElements(row).storedCount > 0;
}

/** Whether the view has replaced the key's value, rather than changed elements of it or added to it. */
function isReplaced({ replaced, type, elements, value, link }: Row): boolean {
  if (!replaced) return false;
  if (type !== rowType.STRING) return elements === undefined || elements !== link?.stored;
  const change = link?.string;
  return change === undefined || change.sum !== value || change.isOverwritten;
}

/** Writes the elements of a collection that the view has created or copied. */
function writeCollection(linked: LinkedRow, kind: Kind, elements: Elements): void {
  if (elements.meta.length > 0) throw new CommandError(FIELD_DEADLINES);
  const changes = elements instanceof EditedElements ? elements.takeEdits() : undefined;
  for (const key of keysOf(elements, ELEMENT)) {
    const change = changes?.get(latin1(key)) ?? overwrite(key, elements.get(ELEMENT, key) as Uint8Array);
    applyChange(linked, linked.load(kind, key), change);
  }
}

function writeSingle(linked: LinkedRow, kind: Kind, isNew: boolean): void {
  const { view, row } = linked;
  checkLength(view.stringLength(row));
  const value = view.string(row);
  if (kind === elementKind.SIBLINGS) {
    const dot = view.keyspace.newVersion(view.nowMs);
    const seen = siblingsOfEntries(linked.load(kind).entries);
    writeSiblings(linked, row.siblings ?? writeSibling(seen, seen, { dot, value, expiresAtMs: 0 }));
    return;
  }
  const change = row.link?.string;
  const isAdded = change !== undefined && change.sum === row.value;
  // An addition to a key that has expired or was deleted must not see the old entries.
  const whole = isAdded ? { ...change, isOverwritten: change.isOverwritten || isNew } : overwrite(EMPTY, value);
  applyChange(linked, linked.load(kind), whole);
}
