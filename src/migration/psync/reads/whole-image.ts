/** Reads a whole key for a follower. All functions require a live row, and throw `Miss`. */

import { List } from '../../../commands/collections/list-row.ts';
import { dataTypeOf } from '../../../commands/families.ts';
import { valueOfRow } from '../../../commands/keys/rdb-row.ts';
import { Stream } from '../../../commands/streams/stream-row.ts';
import { earliestDeadline } from '../../../keyspace/rows/field-deadlines.ts';
import { hasElements, headFlag, rowType } from '../../../keyspace/rows/head.ts';
import type { Row } from '../../../keyspace/rows/row.ts';
import type { View } from '../../../keyspace/rows/view.ts';
import { liveValues } from '../../../keyspace/versions/siblings.ts';
import { dumpValue } from '../../../rdb/payload.ts';
import { hasFieldDeadlines } from '../../../rdb/format.ts';
import { isEmpty } from '../../../rdb/value.ts';
import { type Abilities, formatIn } from '../abilities.ts';
import { imageForm, type KeyImage, NO_IMAGE } from './key-image.ts';
import { listOutline } from './list-commands.ts';
import { streamLoss, streamOutline } from './stream-commands.ts';

/** Many keys of up to this size are read at once, and larger ones one by one. */
const SMALL_BYTES = 64 * 1024;
const SMALL_ELEMENTS = 256;

export function isInCells(row: Row): boolean {
  return (row.before.flags & headFlag.CELLS) !== 0;
}

export function isSmall(view: View, row: Row): boolean {
  if (!hasElements(row.type)) return view.stringLength(row) <= SMALL_BYTES;
  if (!isInCells(row)) return true;
  const elements = view.elements(row);
  if (elements.count > SMALL_ELEMENTS || dataTypeOf(row.type) !== undefined) return false;
  return !elements.exceeds(SMALL_BYTES);
}

/** Returns the expiry time of the row, cut to what an image can hold. */
export function expiryOf(row: Row): number {
  return Math.min(row.expiresAtMs, Number.MAX_SAFE_INTEGER);
}

/** Returns the image without its form and body. */
export function frontOf(view: View, row: Row, abilities: Abilities): KeyImage {
  return { ...NO_IMAGE, expiresAtMs: expiryOf(row), loss: lossOf(view, row, abilities), outline: outlineOf(view, row) };
}

export function wholeImage(view: View, row: Row, abilities: Abilities): KeyImage {
  const value = valueOfRow(view, row);
  // All fields of a hash may have expired.
  if (isEmpty(value)) return NO_IMAGE;
  const front = frontOf(view, row, abilities);
  if (value.kind === 'string') return { ...front, form: imageForm.STRING, body: value.value };
  return { ...front, form: imageForm.PAYLOAD, body: dumpValue(value, formatIn(abilities)) };
}

/** Says what the follower cannot hold of a key whose type it has, or returns the empty string. */
export function lossOf(view: View, row: Row, abilities: Abilities): string {
  if (row.type === rowType.STRING) return siblingLoss(view, row);
  if (row.type === rowType.STREAM) return streamLoss(new Stream(view.elements(row)), abilities, view.nowMs);
  if (row.type !== rowType.HASH || hasFieldDeadlines(formatIn(abilities))) return '';
  return earliestDeadline(view.elements(row).meta) > 0 ? 'the follower lacks the expiry times of its fields' : '';
}

function outlineOf(view: View, row: Row): Uint8Array {
  if (!isInCells(row)) return NO_IMAGE.outline;
  if (row.type === rowType.LIST) return listOutline(new List(view.elements(row)));
  return row.type === rowType.STREAM ? streamOutline(new Stream(view.elements(row)), view.nowMs) : NO_IMAGE.outline;
}

function siblingLoss(view: View, row: Row): string {
  if (row.isInPieces || (row.link === undefined && (row.before.flags & headFlag.SIBLINGS) === 0)) return '';
  return liveValues(view.siblings(row), view.nowMs).length > 1 ? 'the follower has only the newest sibling' : '';
}
