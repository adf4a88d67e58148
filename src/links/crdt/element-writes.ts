/** This centre's writes to single elements of a linked row. */

import { EMPTY, equalBytes } from '../../util/bytes.ts';
import { SCATTER_BYTES } from '../../keyspace/cells/scattered-key.ts';
import { elementKind, type Kind } from '../../keyspace/linked/link-header.ts';
import { MAX_LINKED_BYTES } from '../../keyspace/linked/linked-keys.ts';
import type { ElementChange } from '../../keyspace/linked/row-edits.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { joinContexts, type SiblingRow } from '../../keyspace/versions/siblings.ts';
import { CommandError } from '../../commands/errors.ts';
import { typeName } from '../../commands/key-row.ts';
import { addToEntries, type Entries, writeEntry } from './entries.ts';
import { amountUpTo, kindOfType, removeOfKind, shownValue } from './kinds.ts';
import { type LinkedElement, type LinkedRow, stampBytes } from './linked-row.ts';
import { entriesOfSiblings, siblingsOfEntries } from './sibling-entries.ts';

const TOO_LONG = `ERR a string, field or member of a linked key can have at most ${MAX_LINKED_BYTES} bytes`;

/** Throws `CommandError` for a type that cannot be linked. */
export function kindToWrite(view: View, { type, head, headLength }: Row): Kind {
  const kind = kindOfType(type);
  if (kind === undefined) throw new CommandError(`ERR a linked key cannot hold a ${typeName(type)}`);
  const keepsSiblings =
    kind === elementKind.STRING && view.keyspace.linkedKeys.conflictOf(head, headLength) === 'siblings';
  return keepsSiblings ? elementKind.SIBLINGS : kind;
}

export function checkLength(bytes: number): void {
  if (bytes > MAX_LINKED_BYTES) throw new CommandError(TOO_LONG);
}

export function overwrite(key: Uint8Array, value: Uint8Array): ElementChange {
  return { key, original: undefined, isOverwritten: true, start: value, sum: undefined };
}

/** Throws `CommandError` if the value is too long. */
export function applyChange(linked: LinkedRow, element: LinkedElement, change: ElementChange): void {
  const { kind } = element;
  const { key, isOverwritten, start, sum } = change;
  const { stamp, centre } = linked;
  const written = sum ?? start;
  if (written !== undefined) checkLength(Math.max(key.length - SCATTER_BYTES, written.length));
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

export function writeSiblings(linked: LinkedRow, siblings: SiblingRow): void {
  const element = linked.load(elementKind.SIBLINGS);
  const seen = joinContexts(siblings, siblingsOfEntries(element.entries));
  if (siblings.values.length > 0) linked.totalOf(element.kind).newest = linked.stamp;
  const lengthBefore = linked.header.siblings.length;
  linked.save(element, entriesOfSiblings({ ...siblings, ...seen }, linked.stamp), true);
  // A merge may exceed the limit, and a write that resolves some of those siblings must then be possible.
  if (siblings.values.length > 1 && linked.header.siblings.length > lengthBefore)
    checkLength(linked.header.siblings.length);
}

export function writeDeadline(linked: LinkedRow, deadlineMs: number, stamp = linked.stamp): void {
  const element = linked.load(elementKind.DEADLINE);
  const value = deadlineMs === 0 ? EMPTY : stampBytes(deadlineMs);
  linked.save(element, writeEntry(element.entries, linked.centre.id, stamp, value), true);
}
