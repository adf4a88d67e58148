/** Replies with a string and sets one, in a way that suits its length: a long one takes several ticks where it may. */

import type { Bytes } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { LongChange, type Slices } from '../../keyspace/cells/long-change.ts';
import { PiecesAhead } from '../../keyspace/cells/pieces-ahead.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Reply } from '../reply.ts';
import { StreamedBulk } from '../streamed-bulk.ts';
import { SLICE_BYTES } from './string-slices.ts';

/** Whether so many bytes take too long for one tick. A string that fits into one record never does. */
function isLong(view: View, bytes: number): boolean {
  return bytes > view.keyspace.pieceSizes.wholeBytes;
}

/** Returns the reply with the value of a live string row, as it is now. Throws `Miss`. */
export function stringReply(view: View, row: Row): Reply {
  return row.isInPieces ? partReply(view, row, 0, view.stringLength(row)) : view.string(row);
}

/** Like `stringReply`, for the bytes [start, end). Requires: start ≤ end ≤ the string's length. */
export function partReply(view: View, row: Row, start: number, end: number): Reply {
  const stream = isLong(view, end - start) ? view.stream(row, start, end) : undefined;
  return stream === undefined ? view.stringPart(row, start, end) : new StreamedBulk(end - start, stream);
}

/**
 * Has the pieces of a long value written before the handler sets it. A handler calls this before it reads an old value
 * that may be long too, so that it reads that only once. Throws `Miss` and `LongChange`.
 */
export function writeAhead(view: View, row: Row, value: Bytes): CellsAhead | undefined {
  // In a cluster the upload cuts the pieces from the argument itself (keyspace/state/given-view.ts).
  if (!view.maySpanTicks || view.isGiven || !isLong(view, value.length) || !view.mayHavePieces(row)) return undefined;
  const made = view.made(row);
  if (made !== undefined) return made.cells;
  throw new LongChange(row, (cells) => written(value, new PiecesAhead(cells, view.keyspace.pieceSizes.pieceBytes)));
}

/** Like `View.setString`. Requires: `value` is an argument, and nothing is staged if it is long. Throws like `writeAhead`. */
export function setArgument(view: View, row: Row, value: Bytes, expiresAtMs: number): void {
  const cells = writeAhead(view, row, value);
  if (cells === undefined) view.setString(row, value, expiresAtMs);
  else view.setWritten(row, rowType.PIECED_STRING, cells, expiresAtMs);
}

function* written(value: Bytes, pieces: PiecesAhead): Slices<void> {
  for (let at = 0; at < value.length; at += SLICE_BYTES) {
    pieces.append(value.subarray(at, at + SLICE_BYTES));
    yield undefined;
  }
  pieces.end();
}
