/** BITOP. Large strings are combined window by window, and windows that are gaps in all sources are skipped. */

import { maxOf } from '../../util/arrays.ts';
import { type Bytes, copyOf, EMPTY, pooledCopy } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { PiecesAhead } from '../../keyspace/cells/pieces-ahead.ts';
import type { PieceSteps } from '../../keyspace/cells/string-pieces.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { type BitOperation, combineBits } from './bitmap-bits.ts';
import { bitmapCommand, bitmapDoc } from './bitmap-row.ts';
import { inTicks } from '../collections/long-store.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { overwrites } from '../events.ts';
import { optionName, syntaxError } from '../options.ts';
import type { Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { checkWholeLength } from './string-edit.ts';
import { rowAt, stringOrEmpty, stringRowAt } from './string-row.ts';
import { SLICE_BYTES, WindowReader } from './string-slices.ts';

export const bitCombineCommands: readonly Command[] = [
  bitmapCommand({
    name: 'bitop',
    syntax: 'operation destkey:k key...',
    keyFlags: ['OW update', 'RO access'],
    events: overwrites('$', 'set'),
    arity: -4,
    flags: ['write', 'denyoom'],
    keys: { first: 2, last: -1, step: 1 },
    access: 'transaction',
    doc: bitmapDoc('Combines strings bit by bit and stores the result.', '2.6.0'),
    run: combine,
    spansTicks: true,
  }),
];

const OPERATIONS: readonly BitOperation[] = ['AND', 'OR', 'XOR', 'NOT', 'DIFF', 'DIFF1', 'ANDOR', 'ONE'];

/** The bytes that are combined at once, unless a piece is larger. */
const WINDOW_BYTES = 16 * 1024;

interface Combination {
  readonly operation: BitOperation;
  readonly sources: readonly Row[];
  /** The length of the result. */
  readonly length: number;
}

function combine(view: View, args: Args, context: Context): Reply {
  const operation = operationOf(args);
  const sources: Row[] = [];
  for (let i = 3; i < args.count; i++) sources.push(stringRowAt(view, args, i));
  const target = rowAt(view, args, 2);
  const length = maxOf(sources.map((row) => (row.live ? view.stringLength(row) : 0)));
  if (length > view.keyspace.pieceSizes.wholeBytes && view.mayHavePieces(target)) {
    return combineIntoPieces(view, target, { operation, sources, length });
  }
  checkWholeLength(context, length);
  const values = sources.map((row) => stringOrEmpty(view, row));
  if (length === 0) view.remove(target);
  else view.setString(target, combineBits(operation, values), 0);
  return length;
}

function operationOf(args: Args): BitOperation {
  const name = optionName(args, 1);
  const operation = OPERATIONS.find((each) => each === name);
  if (operation === undefined) throw syntaxError();
  if (operation === 'NOT' && args.count !== 4) {
    throw new CommandError('ERR BITOP NOT must be called with a single source key.');
  }
  if ((operation === 'DIFF' || operation === 'DIFF1' || operation === 'ANDOR') && args.count < 5) {
    throw new CommandError(`ERR BITOP ${operation} must be called with at least two source keys.`);
  }
  return operation;
}

function combineIntoPieces(view: View, target: Row, combination: Combination): Reply {
  const { sources, length } = combination;
  const becoming = { type: rowType.PIECED_STRING, expiresAtMs: 0, isLong: length * sources.length > SLICE_BYTES };
  // A long change must not miss in its first slice, so the strings that have one record are read here.
  const wholes = sources.map((row) => (row.isInPieces ? undefined : stringOrEmpty(view, row)));
  const reply = inTicks(view, target, becoming, (cells) => combineAhead(view, combination, wholes, cells));
  if (reply !== undefined) return reply;
  // The sources are read first, since the target may be one of them.
  const readers = sources.map((row) => new WindowReader(new ListedSteps(partsOf(view, row))));
  view.setInPieces(target, EMPTY, 0);
  const result = view.pieces(target);
  result.growTo(length);
  inOneGo(eachWindow(combination, readers, result.pieceBytes, (offset, bytes) => result.write(offset, bytes)));
  return length;
}

function* combineAhead(
  view: View,
  combination: Combination,
  wholes: readonly (Bytes | undefined)[],
  cells: CellsAhead,
): Sliced<Reply> {
  const { sources, length } = combination;
  const { pieceBytes } = view.keyspace.pieceSizes;
  const result = new PiecesAhead(cells, pieceBytes);
  const readers = sources.map((row, i) => {
    const whole = wholes[i];
    if (whole !== undefined) return new WindowReader(new ListedSteps([[0, copyOf(whole)]]));
    const pieces = view.lastingPieces(row);
    return new WindowReader(pieces.walk(0, pieces.length));
  });
  try {
    yield* eachWindow(combination, readers, pieceBytes, (offset, bytes) => {
      result.skip(offset - result.length);
      result.append(bytes);
    });
  } finally {
    for (const reader of readers) reader.close();
  }
  result.skip(length - result.length);
  result.end();
  return length;
}

/** Calls `put` with each window of the result that may have ones. The bytes are `put`'s to keep. */
function* eachWindow(
  { operation, length }: Combination,
  readers: readonly WindowReader[],
  pieceBytes: number,
  put: (offset: number, bytes: Uint8Array) => void,
): Sliced<void> {
  const size = Math.max(WINDOW_BYTES, pieceBytes);
  const windows = readers.map(() => new Uint8Array(size));
  for (let offset = 0, work = 0; ; offset += size) {
    // Every other operation makes zeros from zeros.
    if (operation !== 'NOT') {
      let stored = Infinity;
      for (const reader of readers) stored = Math.min(stored, yield* reader.nextStored());
      offset = Math.floor(stored / size) * size;
    }
    if (offset >= length) return;
    for (const [i, reader] of readers.entries()) yield* reader.readInto(windows[i] as Uint8Array, offset);
    put(offset, combineBits(operation, windows).subarray(0, length - offset));
    work += size * readers.length;
    if (work < SLICE_BYTES) continue;
    work = 0;
    yield undefined;
  }
}

type Part = readonly [offset: number, bytes: Bytes];

/** The stored parts of a source, valid until the tick ends. Throws `Miss`. */
function partsOf(view: View, row: Row): Part[] {
  if (!row.isInPieces) return [[0, stringOrEmpty(view, row)]];
  const parts: Part[] = [];
  const pieces = view.pieces(row);
  pieces.each(0, pieces.length, (offset, bytes) => void parts.push([offset, pooledCopy(bytes)]));
  return parts;
}

class ListedSteps implements PieceSteps {
  offset = 0;
  bytes: Bytes = EMPTY;
  private readonly rest: Part[];

  constructor(parts: readonly Part[]) {
    this.rest = parts.filter(([, bytes]) => bytes.length > 0).reverse();
  }

  next(): boolean {
    const part = this.rest.pop();
    if (part !== undefined) [this.offset, this.bytes] = part;
    return part !== undefined;
  }

  close(): void {
    this.rest.length = 0;
  }
}
