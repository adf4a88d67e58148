/** Deletes the keys that a read of a standalone node has found past their deadline. */

import { isStorageError } from '../engine/engine-error.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Server } from './server-state.ts';

/** They end now, as in Redis, and not when the sweep comes to them. Requires: this node has them alone. */
export function endExpired({ keyspace, pause, following }: Server, { rows, rowCount }: View): void {
  let first = 0;
  while (first < rowCount && !(rows[first] as Row).expired) first++;
  if (first === rowCount || following.isOn) return;
  if (pause.mode !== 'none' || keyspace.store.refusal !== undefined || keyspace.held.size > 0) return;
  try {
    for (let i = first; i < rowCount; i++) {
      const { head, headLength, expired, before } = rows[i] as Row;
      if (expired) keyspace.expire(head.slice(0, headLength), before);
    }
  } catch (thrown) {
    // A store that takes no writes must not make a read fail; the sweep tries again.
    if (!isStorageError(thrown)) throw thrown;
  }
}
