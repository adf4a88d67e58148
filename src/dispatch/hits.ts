/** What a read leaves behind: its hits and misses are counted, and rows of this node alone that it found past their deadline end. */

import { isStorageError } from '../engine/engine-error.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Server } from './server-state.ts';
import type { ServerStats } from './observe/server-stats.ts';

/** Returns true if a row was past its deadline. */
export function countHits(
  counts: Pick<ServerStats, 'keyspaceHits' | 'keyspaceMisses'>,
  { rows, rowCount }: View,
): boolean {
  let hasExpired = false;
  for (let i = 0; i < rowCount; i++) {
    const row = rows[i] as Row;
    if (row.live) counts.keyspaceHits++;
    else {
      counts.keyspaceMisses++;
      if (row.expired) hasExpired = true;
    }
  }
  return hasExpired;
}

/** They end now, as in Redis, and not when the sweep comes to them. Requires: this node has them alone. */
export function endExpired({ keyspace, pause, following }: Server, { rows, rowCount }: View): void {
  if (following.isOn) return;
  if (pause.mode !== 'none' || keyspace.store.refusal !== undefined || keyspace.held.size > 0) return;
  try {
    for (let i = 0; i < rowCount; i++) {
      const { head, headLength, expired, before } = rows[i] as Row;
      if (expired) keyspace.expire(head.slice(0, headLength), before);
    }
  } catch (thrown) {
    // A store that takes no writes must not make a read fail; the sweep tries again.
    if (!isStorageError(thrown)) throw thrown;
  }
}
