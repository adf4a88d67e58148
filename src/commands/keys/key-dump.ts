/** DUMP and RESTORE: values in Redis's serialized format. */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { PiecesAhead } from '../../keyspace/cells/pieces-ahead.ts';
import { type RowType, rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { SLICED_FROM } from '../collections/collection-row.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { FIRST_KEY, keyCommand, keyDoc, rowAt } from '../key-row.ts';
import { inTicks } from '../collections/long-store.ts';
import { clampedIntegerOf } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { COMMON, formatsByName } from '../../rdb/format.ts';
import { canHold } from '../../rdb/value.ts';
import { dumpValue, isIntact, restoreValue } from '../../rdb/payload.ts';
import { fillRow, valueOfRow } from './rdb-row.ts';
import { dumpSliced, dumpsSliced, isIntactSliced, restoreSliced, slicedTypeOf } from './rdb-sliced.ts';
import { dumpedString, dumpStringSliced, restoreStringSliced } from './rdb-string.ts';
import { OK, type Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { SLICE_BYTES } from '../strings/string-slices.ts';
import { overwrites } from '../events.ts';
import { requireFeature } from '../features.ts';
import { dataTypeOf } from '../families.ts';

const NO_FIELD_DEADLINES =
  'ERR this hash has fields with an expiry, which the format chosen by dump-format cannot hold';
const BAD_DATA = 'ERR Bad data format';
const BAD_CHECKSUM = 'ERR DUMP payload version or checksum are wrong';

const restoreEvents = overwrites('g', 'restore');

const restoreRow: Command = keyCommand({
  name: 'restore',
  syntax: 'key ttl:i serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds:i] [FREQ frequency:i]',
  keyFlags: 'OW update',
  events: (touched, args, put, nowMs) =>
    restoreEvents(
      touched.filter(({ row }) => keyText(row.head, row.headLength) === args.text(1)),
      args,
      put,
      nowMs,
    ),
  arity: -4,
  flags: ['write', 'denyoom'],
  keys: FIRST_KEY,
  access: 'update',
  categories: ['keyspace', 'dangerous'],
  doc: keyDoc('Creates a key from the payload of a DUMP.', '2.6.0', 'O(N) for a value of N bytes'),
  run: restore,
  spansTicks: true,
  followsReferences: true,
});

export const dumpCommands: readonly Command[] = [
  keyCommand({
    name: 'dump',
    arity: 2,
    syntax: 'key',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    keys: FIRST_KEY,
    access: 'read',
    doc: keyDoc('Returns a value as a payload for RESTORE, here or in Redis.', '2.6.0', 'O(N) for a value of N bytes'),
    run: dump,
    isLong: (view, args) => isLongDump(view, args),
    runSliced: dumpInSlices,
  }),
  restoreRow,
  {
    ...restoreRow,
    name: 'restore-asking',
    flags: [...restoreRow.flags, 'asking'],
    doc: { ...restoreRow.doc, summary: 'The RESTORE that MIGRATE sends from a Redis Cluster.', since: '3.0.0' },
  },
];

function dump(view: View, args: Args, { config }: Context): Reply {
  const row = rowAt(view, args, 1);
  if (!row.live) return null;
  const value = valueOfRow(view, row);
  // All its fields may have expired.
  if (row.type === rowType.HASH && value.kind === 'hash' && value.words.length === 0) return null;
  const format = formatsByName[config.get('dump-format')];
  if (format !== undefined && !canHold(format, value)) throw new CommandError(NO_FIELD_DEADLINES);
  return dumpValue(value, format);
}

function isLongDump(view: View, args: Args): boolean {
  const row = rowAt(view, args, 1);
  if (row.isInPieces) return view.stringLength(row) > SLICE_BYTES;
  return row.live && dumpsSliced(view, row, SLICED_FROM);
}

function dumpInSlices(view: View, args: Args, { config }: Context): Sliced<Reply> {
  const row = rowAt(view, args, 1);
  if (!row.isInPieces) return dumpSliced(view, row);
  return dumpStringSliced(view, row, formatsByName[config.get('dump-format')] ?? COMMON);
}

interface RestoreOptions {
  replace: boolean;
  absolute: boolean;
}

function restore(view: View, args: Args): Reply {
  const options = restoreOptions(args);
  const row = rowAt(view, args, 1);
  if (row.live && !options.replace) throw new CommandError('BUSYKEY Target key name already exists.');
  const ttl = clampedIntegerOf(args, 2);
  if (ttl < 0) throw new CommandError('ERR Invalid TTL value, must be >= 0');
  const payload = args.at(3);
  const deadlineMs = ttl === 0 ? 0 : Math.min(ttl + (options.absolute ? 0 : view.nowMs), Number.MAX_SAFE_INTEGER);
  const stored = restoreInTicks(view, row, payload, deadlineMs);
  if (stored === undefined) {
    if (!isIntact(payload)) throw new CommandError(BAD_CHECKSUM);
    const value = restoreValue(payload);
    if (value === undefined || !fillRow(view, row, value)) throw new CommandError(BAD_DATA);
    if (deadlineMs !== 0 && deadlineMs > view.expiryMs) view.setExpiry(row, deadlineMs);
  }
  if (deadlineMs !== 0 && deadlineMs <= view.expiryMs) view.remove(row);
  else dataTypeOf(row.type)?.restored?.(view, args.at(1), payload.subarray(1));
  return stored ?? OK;
}

/** Restores a large value as a long change. Returns undefined if the caller must restore it in this tick. */
function restoreInTicks(view: View, row: Row, payload: Uint8Array, expiresAtMs: number): Reply | undefined {
  const inTicksAs = (type: RowType, write: (cells: CellsAhead) => Sliced<boolean>): Reply | undefined =>
    inTicks(view, row, { type, expiresAtMs, isLong: true }, (cells) => restoredSliced(payload, write(cells)));
  const type = slicedTypeOf(payload);
  if (type !== undefined) {
    const dataType = dataTypeOf(type);
    if (dataType !== undefined) requireFeature(view, dataType.feature);
    dataType?.admit?.(view, payload.subarray(1));
    return inTicksAs(type, (cells) => restoreSliced(payload, type, cells, view.keyspace.features));
  }
  const { pieceBytes, wholeBytes } = view.keyspace.pieceSizes;
  const string = dumpedString(payload);
  if (string === undefined || string.length <= Math.max(SLICE_BYTES, wholeBytes) || !view.mayHavePieces(row))
    return undefined;
  return inTicksAs(rowType.PIECED_STRING, (cells) => restoreStringSliced(string, new PiecesAhead(cells, pieceBytes)));
}

/** `writing` is started only if the payload is intact. */
function* restoredSliced(payload: Uint8Array, writing: Sliced<boolean>): Sliced<Reply> {
  if (!(yield* isIntactSliced(payload))) throw new CommandError(BAD_CHECKSUM);
  if (!(yield* writing)) throw new CommandError(BAD_DATA);
  return OK;
}

/** IDLETIME and FREQ are validated as in Redis, but have no effect: neither is stored. */
function restoreOptions(args: Args): RestoreOptions {
  const options = { replace: false, absolute: false };
  let idle = false;
  let frequency = false;
  for (let i = 4; i < args.count; i++) {
    const name = optionName(args, i);
    const hasNext = i + 1 < args.count;
    if (name === 'REPLACE') options.replace = true;
    else if (name === 'ABSTTL') options.absolute = true;
    else if (name === 'IDLETIME' && hasNext && !frequency) {
      if (clampedIntegerOf(args, ++i) < 0) throw new CommandError('ERR Invalid IDLETIME value, must be >= 0');
      idle = true;
    } else if (name === 'FREQ' && hasNext && !idle) {
      const value = clampedIntegerOf(args, ++i);
      if (value < 0 || value > 255) throw new CommandError('ERR Invalid FREQ value, must be >= 0 and <= 255');
      frequency = true;
    } else throw syntaxError();
  }
  return options;
}
