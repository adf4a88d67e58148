/** Changes parts of a string, whether it is stored in one record or in pieces (keyspace/cells/string-pieces.ts). */

import { type Bytes, pooledBytes } from '../../util/bytes.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import type { Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { TOO_LARGE } from '../errors-cluster.ts';
import { stringOrEmpty } from './string-row.ts';

const TOO_LONG = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)';

/** A string that one command is changing. The view shows each write at once. */
export interface StringEdit {
  /** Overwrites bytes within the string. `bytes` must not change until the view commits. Throws `Miss`. */
  write(offset: number, bytes: Bytes): void;
}

/**
 * Stages a change of a string or a missing row, and pads it with zeros to at least `least` bytes. A string that is
 * longer than a piece is cut into pieces, so that later changes cost the same whatever its length. Throws `Miss`,
 * `CommandError`.
 */
export function editString(view: View, row: Row, least: number, context: Context): StringEdit {
  if (least > context.maxBulkBytes) throw new CommandError(TOO_LONG);
  const length = Math.max(least, row.live ? view.stringLength(row) : 0);
  if ((row.isInPieces || length > view.keyspace.pieceSizes.pieceBytes) && view.mayHavePieces(row)) {
    if (!row.isInPieces) view.setInPieces(row, stringOrEmpty(view, row), KEEP_DEADLINE);
    const pieces = view.pieces(row);
    pieces.growTo(length);
    return pieces;
  }
  checkWholeLength(context, length);
  const whole = pooledBytes(length);
  whole.set(stringOrEmpty(view, row));
  view.setString(row, whole, KEEP_DEADLINE);
  return { write: (offset, bytes) => whole.set(bytes, offset) };
}

/**
 * Requires that a string of this length can be stored in one record, before a command makes it. An offset of a few
 * digits could otherwise keep every node busy with half a gigabyte that none of them may store. Throws `CommandError`.
 */
export function checkWholeLength(context: Context, length: number): void {
  if (length > MAX_STATE_BYTES && context.isShared) throw new CommandError(TOO_LARGE);
}
