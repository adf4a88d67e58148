/**
 * Applies a transaction's write to a large collection that the transaction has locked. The write is a delta against the
 * copy on the node that ran the transaction (row-delta.ts). A locked row's content does not change, even if no-op
 * writes, repair or slot moves give it new versions. So a delta against one locked copy applies to every copy with that
 * lock.
 *
 * A value that the transaction has uploaded to the replicas in advance (row-upload.ts) is the exception. It is applied
 * in two writes. The first write *installs* the value and keeps the lock. The second removes the lock once the first is
 * chosen. Until then the replicas may need the uploaded cells again, so the lock keeps other writes from changing them.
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
  lockedState,
  lockOfState,
  modifiedOfState,
  modifiedState,
} from '../../keyspace/state/row-state.ts';
import { INSTALLED } from '../../keyspace/state/row-lock.ts';
import { packWhole } from '../../keyspace/state/row-whole.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import { Row } from '../../keyspace/rows/row.ts';
import { isLinkedType } from '../../keyspace/rows/head.ts';

/**
 * Returns the locked state `current` with its value replaced by the uploaded value in `write`. The row stays locked.
 * Returns `current` itself if the value was already replaced.
 */
export function installedState(current: Uint8Array, write: Uint8Array, ballot: Version): Uint8Array {
  const lock = lockOfState(current);
  if (lock.deadlineMs === INSTALLED) return current;
  return lockedState(modifiedState(write, modifiedAfter(current, write, ballot)), { ...lock, deadlineMs: INSTALLED });
}

function modifiedAfter(current: Uint8Array, write: Uint8Array, ballot: Version): Version {
  const before = modifiedOfState(current);
  // If the transaction has modified the row, `write` carries the placeholder zero as its modification version. A row
  // that was never written also has the version zero. So equal versions show an unmodified row only if they are not
  // zero.
  return before.stamp !== 0 && equalVersions(before, modifiedOfState(write)) ? before : ballot;
}

/**
 * Returns the locked state `current` with `write` applied and the lock removed. The row's modification version becomes
 * `ballot`, unless `write` carries the same modification version as `current`. `whole` expands a delta into the
 * complete state and may throw `Miss`. Requires: the writing transaction holds the row's lock.
 */
export function writtenState(current: Uint8Array, write: Uint8Array, ballot: Version, whole: Whole): Uint8Array {
  const modified = modifiedAfter(current, write, ballot);
  if (!isDelta(write)) return modifiedState(write, modified);
  const written = decodeRowState(write);
  const { cells } = written;
  assert(cells !== undefined, 'a delta must refer to stored cells');
  const { count, meta, end } = readCollectionHead(written.value);
  const now = decodeRowState(current);
  const front = readCollectionHead(now.value);
  const isLinked = isLinkedType(now.type) || isLinkedType(written.type);
  assert(now.type === written.type || isLinked, 'a locked row must keep its type');
  assert(front.count === countBefore(written.value, count, end), 'a locked row must keep its number of elements');
  // If an earlier write in the same ACCEPT has already made `current` a delta with changes of its own, expand it into
  // the complete state before applying `write`.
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
