/**
 * What a transaction has written to a large collection, as a change of the row that it has locked. The write is a
 * delta against the copy of the node that ran the transaction (row-delta.ts). While the lock stands, the row is what
 * it was when it was locked, whatever version settling, repair and moves have given it since; so a delta against one
 * copy with the lock applies to every copy with it.
 */

import { assert } from '../../util/assert.ts';
import { PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import { countBefore, readDelta } from '../../keyspace/state/row-delta.ts';
import type { Whole } from '../coordinator/row-tasks.ts';
import {
  decodeRowState,
  encodeRowState,
  isDelta,
  modifiedOfState,
  modifiedState,
} from '../../keyspace/state/row-state.ts';
import { packWhole } from '../../keyspace/state/row-whole.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { Row } from '../../keyspace/rows/row.ts';

/**
 * `current` after `write`, with the modification version `ballot`, unless the write has kept the old one, and without
 * the lock. Requires: `current` has the lock of the transaction that wrote. `whole`: as in row-tasks.ts. Throws `Miss`.
 */
export function writtenState(current: Uint8Array, write: Uint8Array, ballot: Version, whole: Whole): Uint8Array {
  const before = modifiedOfState(current);
  // What a transaction changes has no version yet, as a row that was never written.
  const isKept = before.stamp !== 0 && equalVersions(before, modifiedOfState(write));
  const modified = isKept ? before : ballot;
  if (!isDelta(write)) return modifiedState(write, modified);
  const written = decodeRowState(write);
  const { cells } = written;
  assert(cells !== undefined, 'a state that is told against a base');
  const { count, meta, end } = readCollectionHead(written.value);
  const now = decodeRowState(current);
  const front = readCollectionHead(now.value);
  assert(now.type === written.type, 'a locked row stays of its type');
  assert(front.count === countBefore(written.value, count, end), 'a locked row keeps its elements');
  // An earlier change in the same ACCEPT has already made a delta of it.
  if (isDelta(current) && front.end < now.value.length) return writtenState(whole(current), write, ballot, whole);
  if (now.cells !== undefined) {
    const size = now.cells.size + cells.size - cells.sizeBefore;
    const rebased = { ...now.cells, sizeBefore: now.cells.size, size };
    return encodeRowState({ ...written, modified, lock: undefined, cells: rebased });
  }
  const base = new PackedElements(now.value, front.end);
  const elements = new Elements(new Row(0), base, count, meta, readDelta(written.value, end));
  const value = packWhole(count, meta, elements.merged());
  return encodeRowState({ ...written, modified, lock: undefined, cells: undefined, value });
}
