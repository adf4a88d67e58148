/**
 * FLUSHDB and FLUSHALL in a cluster: one mark for each slot, in a register of its own (`markRowOf`).
 *
 * A mark M is a change of every row of the slot at once, with ballot M, that deletes without reading. So the mark's
 * register holds the promises of all of them: an owner promises M only above every promise of the slot, which counts
 * as a promise for each row; and it takes M only if no row was promised more since (promise-table.ts). From then on a
 * row of the slot with a version below M has version M and is deleted, whether it has a record or not
 * (owner-rows.ts).
 *
 * Why that is right: for each row it is exactly the rule of acceptor.ts, with one ballot for all. A repaired, hinted
 * or moved state of the mark's register carries its older marks under a ballot that was promised by the whole slot
 * too; so a change of a row that was prepared earlier can no longer be accepted.
 *
 * M competes with every write to the slot. So its ballot runs ahead of the clock after a refusal (register-core.ts),
 * and an owner that has promised it briefly holds back changes of the slot (owner.ts).
 *
 * Pure: states in, states out.
 */

import { rowType } from '../../keyspace/rows/head.ts';
import { decodeRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
import { decodeMarks, encodeMarks, EVERY_DATABASE, type DatabaseMark } from '../../keyspace/state/slot-marks.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** The marks in the state of a mark's row. Throws `DamagedError`. */
export function marksOf(state: Uint8Array | undefined): DatabaseMark[] {
  if (state === undefined) return [];
  const { type, value } = decodeRowState(state);
  return type === rowType.DELETED ? [] : decodeMarks(value);
}

/**
 * The state after a flush of this database, or of every one (`EVERY_DATABASE`), by the change with this ballot.
 * Requires: the ballot was promised for the mark's row, and so is above every mark there is.
 */
export function raiseMarks(state: Uint8Array | undefined, database: number, ballot: Version): Uint8Array {
  // A mark for every database replaces all older ones.
  const kept = database === EVERY_DATABASE ? [] : marksOf(state).filter((each) => each.database !== database);
  const value = encodeMarks([...kept, { database, mark: ballot }]);
  return encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified: ballot, value });
}
