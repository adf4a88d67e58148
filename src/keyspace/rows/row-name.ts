/** Row names, and the names of the system rows that each slot has. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { wire } from '../../util/wire.ts';

/** Name of a row: its physical head key as a latin1 string. Its first two characters are the slot. */
export type RowName = string;

export function slotOfRow(row: RowName): number {
  return (row.charCodeAt(0) << 8) | row.charCodeAt(1);
}

/** Shortest name of a row: slot, database, terminator. */
const MIN_NAME_LENGTH = 4;

/** Whether this can be the name of a row; for names that come from other nodes. */
export function isRowName(name: string): boolean {
  return name.length >= MIN_NAME_LENGTH && slotOfRow(name) < SLOT_COUNT;
}

/** The name of a slot's flush marker row, after its two slot bytes: database 255, then the key. */
const MARK_SUFFIX = '\u00ffflush\u0000';

/** Returns the row that stores the flush markers of a slot. */
export function markRowOf(slot: number): RowName {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + MARK_SUFFIX;
}

export function isMarkRow(row: RowName): boolean {
  // Check the database first, which rules out most rows.
  return row.charCodeAt(2) === 0xff && row.length === 2 + MARK_SUFFIX.length && row.endsWith(MARK_SUFFIX);
}

const JOURNAL_SUFFIX = '\u00ffjournal\u0000';

/** Returns the row that stores the journal of a slot's lease. */
export function journalRowOf(slot: number): RowName {
  return String.fromCharCode(slot >>> 8, slot & 0xff) + JOURNAL_SUFFIX;
}

export function isJournalRow(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && row.length === 2 + JOURNAL_SUFFIX.length && row.endsWith(JOURNAL_SUFFIX);
}

/** Whether a promise for this row also applies to every other row of its slot. */
export function speaksForSlot(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && (isMarkRow(row) || isJournalRow(row));
}

/** Whether the row is in the system database. Unlike `isSystemRow`, this includes flush markers. */
export function isInSystem(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff;
}

/** Whether the row is internal, such as a transaction record or a journal. Flush markers are excluded. */
export function isSystemRow(row: RowName): boolean {
  return row.charCodeAt(2) === 0xff && !isMarkRow(row);
}

export const wireRowName = wire.checked(wire.name, 'row name', isRowName);
