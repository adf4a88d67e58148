/**
 * Derives the entries of a linked row from what a view has staged in it. It runs at the commit, on a standalone node and
 * on every write path of a cluster, so handlers and scripts need not know of linked keys.
 */

import { EMPTY, equalBytes, latin1 } from '../../util/bytes.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { decodeLinkHeader, elementKind, type Kind, LOG, RECORD } from '../../keyspace/linked/link-header.ts';
import { isLinkable, MAX_LINKED_BYTES } from '../../keyspace/linked/linking.ts';
import { type ElementChange, JournaledElements, type RowJournal } from '../../keyspace/linked/row-journal.ts';
import { DEADLINE, DUE, removeDueFields } from '../../keyspace/rows/field-deadlines.ts';
import { headFlag, rowType, shownType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { decodeSiblings } from '../../keyspace/versions/sibling-codec.ts';
import { joinContexts, type SiblingRow, soleSibling, writeSibling } from '../../keyspace/versions/siblings.ts';
import { CommandError } from '../errors.ts';
import { typeName } from '../key-row.ts';
import { addToEntries, type Entries, NO_ENTRIES, writeEntry } from './entries.ts';
import { amountUpTo, isSingle, kindOfType, removeOfKind, shownValue } from './kinds.ts';
import { dropTag, keysOf, type LinkedElement, LinkedRow, stampBytes } from './linked-row.ts';
import { entriesOfSiblings, siblingsOfEntries } from './sibling-entries.ts';

/** A write converts this many elements of a collection that is older than its policy. The sweeper does the rest. */
const ADOPTED_BY_A_WRITE = 128;

const TOO_LONG = `ERR a string, field or member of a linked key can have at most ${MAX_LINKED_BYTES} bytes`;
const FIELD_DEADLINES = 'ERR the fields of a linked hash cannot have deadlines';

/** Throws `Miss`, and `CommandError` if the change could not be merged in another centre. */
export function sealLinkedRow(view: View, row: Row): void {
  const link = row.link as RowJournal;
  if (link.isSealed || !(row.dirty || (link.isDeletedAgain && isHidden(view, row)))) return;
  const { stored } = link;
  const changes = stored?.takeJournal();
  const isReplaced = row.replaced && (stored === undefined || row.elements !== stored) && !isOnlyAdded(row);
  if (release(view, row)) return;
  const isGone = !row.live && row.siblings === undefined;
  if (!link.isStoredLinked && (isGone || (!isReplaced && !isLinkable(row.before)))) {
    // Other centres have never seen this key. If it is a list or a stream, they never will.
    row.link = undefined;
    return;
  }
  const { isSeen, live, expiresAtMs } = row;
  const isNew = isReplaced || !live || !row.counted || isPast(row.before.expiresAtMs, view);
  const linked = link.isStoredLinked ? LinkedRow.open(view, row) : isNew ? begin(view, row) : adopt(view, row);
  if (linked.elements === stored && changes !== undefined) {
    const kind = linked.header.shownKind as Kind;
    for (const change of changes.values()) apply(linked, linked.loadWith(kind, change.key, change.original), change);
  }
  const kind = live ? kindToWrite(view, row) : undefined;
  if (isNew) {
    linked.clear((each) => live && (each === kind || each === elementKind.DEADLINE));
    if (kind !== undefined && !isSingle(kind)) writeCollection(linked, kind, row.elements as Elements);
  }
  if (kind !== undefined && isSingle(kind) && row.replaced) writeSingle(linked, kind, isNew);
  if (!live && row.siblings !== undefined) writeSiblings(linked, row.siblings);
  if (live && (isNew || expiresAtMs !== linked.header.deadlineMs)) writeDeadline(linked, expiresAtMs);
  if (!link.isStoredLinked) finishAdoption(linked);
  linked.chooseKind(() => undefined);
  linked.isSeen = isSeen;
  linked.seal();
}

function isPast(deadlineMs: number, { expiryMs }: View): boolean {
  return deadlineMs !== 0 && deadlineMs <= expiryMs;
}

/** Whether the stored row has values that readers do not see, because its deadline has passed. */
function isHidden(view: View, row: Row): boolean {
  return row.link?.isStoredLinked === true && view.storedElements(row).storedCount > 0;
}

/** Whether the view has only added to a counter that it has not overwritten. */
function isOnlyAdded({ link, value }: Row): boolean {
  const change = link?.string;
  return change !== undefined && change.sum === value && !change.isOverwritten;
}

/** Throws `CommandError` for a list or a stream. */
function kindToWrite(view: View, { type, head, headLength }: Row): Kind {
  const kind = kindOfType(type);
  if (kind === undefined) throw new CommandError(`ERR a linked key cannot hold a ${typeName(type)}`);
  const keepsSiblings =
    kind === elementKind.STRING && view.keyspace.linking.conflictOf(head, headLength) === 'siblings';
  return keepsSiblings ? elementKind.SIBLINGS : kind;
}

function overwrite(key: Uint8Array, value: Uint8Array): ElementChange {
  return { key, original: undefined, isOverwritten: true, start: value, sum: undefined };
}

function apply(linked: LinkedRow, element: LinkedElement, change: ElementChange): void {
  const { kind } = element;
  const { key, isOverwritten, start, sum } = change;
  const { stamp, centre } = linked;
  const written = sum ?? start;
  if (written !== undefined && Math.max(key.length, written.length) > MAX_LINKED_BYTES)
    throw new CommandError(TOO_LONG);
  let { entries } = element;
  if (isOverwritten)
    entries = start === undefined ? removeOfKind(kind, entries, stamp) : writeEntry(entries, centre.id, stamp, start);
  if (sum !== undefined) entries = withSum(kind, entries, linked, sum);
  if (written !== undefined) linked.totalOf(kind).newest = stamp;
  if (entries.length > 0) linked.save(element, entries, true);
}

/** Returns entries that show `sum`. If no addition gives exactly these bytes, as for an infinite score, it is a write. */
function withSum(kind: Kind, entries: Entries, { centre, stamp }: LinkedRow, sum: Uint8Array): Entries {
  const amount = amountUpTo(kind, entries, sum);
  const added = amount === undefined ? undefined : addToEntries(entries, centre.id, stamp, amount);
  const isExact = added !== undefined && equalBytes(shownValue(kind, added) as Uint8Array, sum);
  return isExact ? added : writeEntry(entries, centre.id, stamp, sum);
}

/** Writes the elements of a collection that the view has created or copied. */
function writeCollection(linked: LinkedRow, kind: Kind, elements: Elements): void {
  if (elements.meta.length > 0) throw new CommandError(FIELD_DEADLINES);
  const changes = elements instanceof JournaledElements ? elements.takeJournal() : undefined;
  for (const key of keysOf(elements, ELEMENT)) {
    const change = changes?.get(latin1(key)) ?? overwrite(key, elements.get(ELEMENT, key) as Uint8Array);
    apply(linked, linked.load(kind, key), change);
  }
}

function writeSingle(linked: LinkedRow, kind: Kind, isNew: boolean): void {
  const { view, row } = linked;
  const value = view.string(row);
  if (value.length > MAX_LINKED_BYTES) throw new CommandError(TOO_LONG);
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
  apply(linked, linked.load(kind), whole);
}

function writeSiblings(linked: LinkedRow, siblings: SiblingRow): void {
  const element = linked.load(elementKind.SIBLINGS);
  const seen = joinContexts(siblings, siblingsOfEntries(element.entries));
  if (siblings.values.length > 0) linked.totalOf(element.kind).newest = linked.stamp;
  linked.save(element, entriesOfSiblings({ ...siblings, ...seen }, linked.stamp), true);
}

function writeDeadline(linked: LinkedRow, deadlineMs: number, stamp = linked.stamp): void {
  const element = linked.load(elementKind.DEADLINE);
  const value = deadlineMs === 0 ? EMPTY : stampBytes(deadlineMs);
  linked.save(element, writeEntry(element.entries, linked.centre.id, stamp, value), true);
}

// --- keys that are older than their policy, or have outlived it --------------------------------------------------------

/**
 * Opens a row for an operation of the link. A key in the ordinary format is converted, unless it cannot be linked. Then
 * the row starts anew, and sealing it replaces that key.
 */
export function openForLink(view: View, row: Row): LinkedRow {
  const link = row.link as RowJournal;
  const isKept = link.isStoredLinked || (row.live && isLinkable(row.before));
  if (isKept && (link.isStoredLinked || !isSingle(kindOfType(row.type) as Kind)))
    view.storedElements(row).takeJournal();
  if (link.isStoredLinked) return LinkedRow.open(view, row);
  if (!isKept) return begin(view, row);
  const linked = adopt(view, row);
  finishAdoption(linked);
  return linked;
}

/** Starts a row without the content of the ordinary one that it replaces. Only a causal context is taken over. */
function begin(view: View, row: Row): LinkedRow {
  const linked = new LinkedRow(view, row);
  const siblings = ordinarySiblings(view, row);
  if (siblings !== undefined) writeSiblings(linked, { ...siblings, values: [] });
  return linked;
}

function ordinarySiblings(view: View, row: Row): SiblingRow | undefined {
  return (row.before.flags & headFlag.SIBLINGS) === 0 || row.flushed ? undefined : decodeSiblings(view.stored(row));
}

/** Converts a key in the ordinary format. Its content counts as written by this centre when it was last modified. */
function adopt(view: View, row: Row): LinkedRow {
  const { before } = row;
  const kind = kindOfType(shownType(before.type)) as Kind;
  const stamp = before.modifiedStamp;
  const linked = new LinkedRow(view, row, isSingle(kind) ? undefined : view.storedElements(row));
  linked.header.clock = stamp;
  if (isSingle(kind)) adoptSingle(linked, kindToWrite(view, row), stamp);
  else linked.beginAdoption(kind, view.storedElements(row).storedCount, stamp);
  writeDeadline(linked, before.expiresAtMs, stamp);
  linked.isSeen = false;
  return linked;
}

function adoptSingle(linked: LinkedRow, kind: Kind, stamp: number): void {
  const { view, row } = linked;
  const { before } = row;
  const value = row.replaced ? (row.link?.string?.original as Uint8Array) : view.string(row);
  let entries = writeEntry(NO_ENTRIES, linked.centre.id, stamp, value);
  if (kind === elementKind.SIBLINGS) {
    const siblings = ordinarySiblings(view, row) ?? soleSibling({ stamp, actor: before.modifiedActor }, value);
    entries = entriesOfSiblings(siblings, stamp);
  }
  linked.totalOf(kind).newest = stamp;
  linked.save(linked.load(kind), entries, true);
}

/** Removes the deadlines of fields, which a linked hash cannot have, and converts the first elements. */
function finishAdoption(linked: LinkedRow): void {
  const { elements, header, view } = linked;
  if (header.adoptedAt === 0) return;
  if (elements.meta.length > 0) {
    // The fields that are due were never sent, so they need no cuts.
    linked.totalOf(elementKind.FIELD).count -= removeDueFields(elements, view.expiryMs, Infinity);
    for (const tag of [DEADLINE, DUE]) dropTag(elements, tag);
  }
  linked.adopt(ADOPTED_BY_A_WRITE);
}

/** Converts a linked row to the ordinary format if its policy has been removed. Returns true if it did. */
export function release(view: View, row: Row): boolean {
  const link = row.link as RowJournal;
  if (!isReleased(view, row)) return false;
  const { isSeen } = row;
  if (link.isStoredLinked && row.live && row.value === undefined) {
    if (row.type === rowType.STRING || row.type === rowType.JSON) row.value = view.string(row);
    else if (view.elements(row) === link.stored) {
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

export function isReleased(view: View, row: Row): boolean {
  if (view.keyspace.linking.conflictOf(row.head, row.headLength) !== undefined) return false;
  const isStoredLinked = row.link?.isStoredLinked === true;
  const epoch = isStoredLinked ? decodeLinkHeader(view.storedElements(row).storedMeta).epoch : 0;
  return view.keyspace.linking.knows(epoch);
}
