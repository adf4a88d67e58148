/**
 * Puts the nodes' copies of the rows together: of each row the newest version that a replica has. A majority of the
 * replicas had each acknowledged write, and a majority is in the backup, so that is the last acknowledged state or a
 * later one. Deleted rows are left out: no other copy exists that could bring them back.
 */

import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { compareBytes, latin1 } from '../../util/bytes.ts';
import { isJournalRow, isMarkRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE, CLUSTER_STATE_KEYS } from '../../keyspace/rows/row-key.ts';
import type { RowSource } from './row-source.ts';

/** A lane of transactions (row-lock.ts) begins like this, behind slot and database. */
const LANE = Buffer.from('tx:');

export interface RowSink {
  /** Takes the source's current row. The source does not move until the result, if any, has resolved. */
  copy(source: RowSource): Promise<void> | undefined;
  /** Whether it wants this row even if it is deleted. */
  wantsTombstone?(key: Uint8Array): boolean;
}

/** Returns the names of the rows that a transaction had locked. `reached` is called with each slot that has rows. */
export async function mergeRows(
  sources: readonly RowSource[],
  target: RowSink,
  reached: (slot: number) => void,
): Promise<RowName[]> {
  const locked: RowName[] = [];
  const same: RowSource[] = [];
  let slot = -1;
  for (;;) {
    const key = lowest(sources, same);
    if (key === undefined) return locked;
    if (slotOfHead(key) !== slot) reached((slot = slotOfHead(key)));
    const newest = newestOf(same);
    const isWanted =
      newest.head.type !== rowType.DELETED || newest.head.lock !== undefined || target.wantsTombstone?.(key) === true;
    if (isWanted && !isOfCluster(key) && !isRowFlushed(sources, newest, key)) {
      if (newest.head.lock !== undefined) locked.push(latin1(key));
      await target.copy(newest);
    }
    for (const source of same) await source.next();
  }
}

/** The lowest current key of any source; puts all sources that are at it into `same`. */
function lowest(sources: readonly RowSource[], same: RowSource[]): Uint8Array | undefined {
  same.length = 0;
  let key: Uint8Array | undefined;
  for (const source of sources) {
    if (source.key === undefined) continue;
    const order = key === undefined ? -1 : compareBytes(source.key, key);
    if (order > 0) continue;
    if (order < 0) same.length = 0;
    same.push(source);
    key = source.key;
  }
  return key;
}

function newestOf(same: readonly RowSource[]): RowSource {
  return same.reduce((best, each) => (compareVersions(each.head, best.head) > 0 ? each : best));
}

/** Rows that describe the former cluster, and not its data: lanes, flush marks, journals, and the state of its nodes. */
function isOfCluster(key: Uint8Array): boolean {
  if (databaseOfHead(key) !== SYSTEM_DATABASE) return false;
  const row = latin1(key);
  if (isMarkRow(row) || isJournalRow(row) || CLUSTER_STATE_KEYS.includes(row.slice(3, -1))) return true;
  return LANE.every((byte, i) => key[3 + i] === byte);
}

function isRowFlushed(sources: readonly RowSource[], { head, state }: RowSource, key: Uint8Array): boolean {
  return state.isFlushed(databaseOfHead(key), slotOfHead(key), head.stamp, head.actor) || isFlushed(sources, key, head);
}

/** A flush that only some replicas have heard of counts, as any other write. */
export function isFlushed(sources: readonly RowSource[], key: Uint8Array, { stamp, actor }: Version): boolean {
  const slot = slotOfHead(key);
  const database = databaseOfHead(key);
  return sources.some(({ owns, state }) => owns(slot) && state.slotMarks.covers(slot, database, stamp, actor));
}
