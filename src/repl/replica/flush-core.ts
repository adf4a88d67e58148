/**
 * FLUSHDB and FLUSHALL in a cluster. Each slot has a flush marker, which is stored in a register of its own
 * (`markRowOf`). This file holds the pure functions on that register's state.
 *
 * A marker with ballot M deletes every row in the slot without reading it. A replica promises M only if M is above
 * every promise in the slot, and M then counts as promised for each row. The replica accepts M only if no row has been
 * promised a higher ballot since (promise-table.ts). From then on, each row of the slot with a version below M reads as
 * deleted at version M, whether the row has a record or not (replica-rows.ts).
 *
 * This is safe because, for each row, the marker behaves like an ordinary Paxos write under ballot M (acceptor.ts). A
 * repair, hint or slot move may also write the marker's register, with a state that holds older markers. The ballot of
 * that write is promised for the whole slot too, so a write that was prepared earlier can no longer be accepted.
 *
 * Any concurrent write to the slot can outbid a marker's ballot. So after a refusal, the marker's proposer picks a
 * ballot that is ahead of the clock (register-core.ts). In addition, a replica that has promised a marker's ballot
 * briefly holds back the slot's writes (mark-queue.ts).
 */

import { rowType } from '../../keyspace/rows/head.ts';
import { decodeRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
import { decodeMarks, encodeMarks, EVERY_DATABASE, type DatabaseMark } from '../../keyspace/state/slot-marks.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Decodes the flush markers in the state of a marker's register. Throws `DamagedError`. */
export function marksOf(state: Uint8Array | undefined): DatabaseMark[] {
  if (state === undefined) return [];
  const { type, value } = decodeRowState(state);
  return type === rowType.DELETED ? [] : decodeMarks(value);
}

/**
 * Returns the new state of a slot's flush-marker register after a flush of one database, or of all (`EVERY_DATABASE`).
 * `ballot` becomes the new marker. Requires: the replicas have promised `ballot` for this register, so it is above
 * every existing marker.
 */
export function raiseMarks(state: Uint8Array | undefined, database: number, ballot: Version): Uint8Array {
  // A marker for all databases replaces all older markers.
  const kept = database === EVERY_DATABASE ? [] : marksOf(state).filter((each) => each.database !== database);
  const value = encodeMarks([...kept, { database, mark: ballot }]);
  return encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot, value });
}
