/**
 * The commands for the types whose elements a follower can set by name, whatever it has. Additions come before removals,
 * so that the follower's key is not emptied on the way. All functions throw `Miss` and `DamagedError`.
 */

import { indexIn, SparseArray } from '../../../commands/arrays/sparse-array.ts';
import { HashFields } from '../../../commands/collections/hash-fields.ts';
import { memberOf } from '../../../commands/collections/member-key.ts';
import { scoreBulk, scoreOf } from '../../../commands/sorted-sets/sorted-set-row.ts';
import { ELEMENT, type Elements } from '../../../keyspace/cells/elements.ts';
import { SCATTER_BYTES } from '../../../keyspace/cells/scattered-key.ts';
import type { StringPieces } from '../../../keyspace/cells/string-pieces.ts';
import { DEADLINE } from '../../../keyspace/rows/field-deadlines.ts';
import { hasFieldDeadlines } from '../../../rdb/format.ts';
import { readU32 } from '../../../util/big-endian.ts';
import { copyOf } from '../../../util/bytes.ts';
import { formatIn } from '../abilities.ts';
import type { CommandWord } from '../encoded-commands.ts';
import type { Patch } from './patch.ts';

export function patchHash(patch: Patch, elements: Elements, expiryMs: number): void {
  const fields = new HashFields(elements, expiryMs);
  const hasExpiry = hasFieldDeadlines(formatIn(patch.request.abilities));
  const [set, removed]: [CommandWord[], CommandWord[]] = [[], []];
  const deadlines: CommandWord[][] = [];
  const byField = new Map(patch.cells([ELEMENT, DEADLINE], SCATTER_BYTES).map((cell) => [cell.name.slice(1), cell]));
  patch.each([...byField.values()], ({ key }) => {
    const value = fields.get(key);
    if (value === undefined) {
      removed.push(memberOf(key));
      return;
    }
    patch.count(value.length);
    set.push(memberOf(key), copyOf(value));
    const deadline = hasExpiry ? fields.deadline(key) : 0;
    if (deadline > 0) deadlines.push([deadline, 'FIELDS', 1, memberOf(key)]);
  });
  // HSET removes a field's expiry time.
  patch.addIfAny('HSET', set);
  for (const words of deadlines) patch.add('HPEXPIREAT', words);
  patch.addIfAny('HDEL', removed);
}

export function patchSet(patch: Patch, elements: Elements): void {
  const [added, removed]: [CommandWord[], CommandWord[]] = [[], []];
  patch.each(patch.cells([ELEMENT], SCATTER_BYTES), ({ key }) => {
    (elements.has(ELEMENT, key) ? added : removed).push(memberOf(key));
  });
  patch.addIfAny('SADD', added);
  patch.addIfAny('SREM', removed);
}

export function patchSortedSet(patch: Patch, elements: Elements): void {
  const [added, removed]: [CommandWord[], CommandWord[]] = [[], []];
  patch.each(patch.cells([ELEMENT], SCATTER_BYTES), ({ key }) => {
    const value = elements.get(ELEMENT, key);
    if (value === undefined) removed.push(memberOf(key));
    else added.push(copyOf(scoreBulk(scoreOf(value))), memberOf(key));
  });
  patch.addIfAny('ZADD', added);
  patch.addIfAny('ZREM', removed);
}

export function patchArray(patch: Patch, elements: Elements): void {
  const [set, removed]: [CommandWord[], CommandWord[]] = [[], []];
  patch.each(patch.cells([ELEMENT], 8), ({ key }) => {
    const value = elements.get(ELEMENT, key);
    if (value === undefined) removed.push(indexIn(key));
    else {
      patch.count(value.length);
      set.push(indexIn(key), copyOf(value));
    }
  });
  patch.addIfAny('ARMSET', set);
  patch.addIfAny('ARDEL', removed);
  patch.add('ARSEEK', [new SparseArray(elements).cursor]);
}

export function patchString(patch: Patch, pieces: StringPieces): void {
  const { length, pieceBytes } = pieces;
  const send = (start: number, end: number): void => {
    patch.count(end - start);
    patch.add('SETRANGE', [start, copyOf(pieces.read(start, end))]);
  };
  // The string may have grown by zeros, which no piece holds.
  if (length > 0) send(length - 1, length);
  patch.each(patch.cells([ELEMENT], 4), ({ key }) => {
    const start = readU32(key, 0) * pieceBytes;
    if (start < length) send(start, Math.min(start + pieceBytes, length));
  });
}
