/** Reads the changed elements of a large collection, as one transaction for a follower. */

import { List } from '../../../commands/collections/list-row.ts';
import { Stream } from '../../../commands/streams/stream-row.ts';
import { VectorSet } from '../../../commands/vector-sets/vector-set-row.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import type { Row } from '../../../keyspace/rows/row.ts';
import type { View } from '../../../keyspace/rows/view.ts';
import { EncodedCommands } from '../encoded-commands.ts';
import { patchArray, patchHash, patchSet, patchSortedSet, patchString } from './element-commands.ts';
import { imageForm, type KeyImage } from './key-image.ts';
import { patchList } from './list-commands.ts';
import { type PartRequest, Patch } from './patch.ts';
import { patchStream } from './stream-commands.ts';
import { patchVectorSet } from './vector-commands.ts';
import { expiryOf, isInCells, lossOf } from './whole-image.ts';

/** Returns undefined if the follower needs the whole key. Requires: row.live. Throws `Miss` and `DamagedError`. */
export function partImage(view: View, row: Row, request: PartRequest): KeyImage | undefined {
  const { type, since } = request.part;
  // Cells that are younger than the change belong to another collection than the one that the follower has.
  if (!isInCells(row) || row.before.type !== type || row.before.generation > since) return undefined;
  const patch = new Patch(request);
  if (!fill(patch, view, row)) return undefined;
  const expiresAtMs = expiryOf(row);
  if (expiresAtMs === 0) patch.add('PERSIST');
  else patch.add('PEXPIREAT', [expiresAtMs]);
  const transaction = new EncodedCommands();
  transaction.add(['MULTI']);
  transaction.addBytes(patch.commands.takeJoined());
  transaction.add(['EXEC']);
  const { outline, rest, postponed } = patch;
  const loss = lossOf(view, row, request.abilities);
  return { form: imageForm.COMMANDS, expiresAtMs, loss, outline, rest, postponed, body: transaction.takeJoined() };
}

function fill(patch: Patch, view: View, row: Row): boolean {
  if (row.type === rowType.LIST) return patchList(patch, new List(view.elements(row)));
  if (row.type === rowType.STREAM) return patchStream(patch, new Stream(view.elements(row)), view.nowMs);
  if (row.type === rowType.VECTOR_SET) return patchVectorSet(patch, new VectorSet(view.elements(row)));
  if (row.type === rowType.HASH) patchHash(patch, view.elements(row), view.expiryMs);
  else if (row.type === rowType.SET) patchSet(patch, view.elements(row));
  else if (row.type === rowType.SORTED_SET) patchSortedSet(patch, view.elements(row));
  else if (row.type === rowType.ARRAY) patchArray(patch, view.elements(row));
  else if (row.isInPieces) patchString(patch, view.pieces(row));
  else return false;
  return true;
}
