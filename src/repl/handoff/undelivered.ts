/**
 * Acknowledged writes that a node has stored for later delivery, and of which it may have the only copy: pending writes
 * of siblings (pending-writes.ts), and the hints of eventual writes (hints.ts). A copy of a node's data has no cluster to
 * deliver them to, so a restore merges them into their rows, by the same rules as a delivery.
 */

import { type Batch, lookup, type Store } from '../../engine/store.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { decodeRowState, isLiveState, NEVER_WRITTEN } from '../../keyspace/state/row-state.ts';
import { siblingsOfState, stateOfSiblings } from '../../keyspace/state/sibling-state.ts';
import { decodePending, mergePending, type PendingSiblings } from '../../keyspace/versions/pending-siblings.ts';
import { compareVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';
import { copyOf, latin1 } from '../../util/bytes.ts';
import type { ReplicaRows } from '../replica/replica-rows.ts';
import { HINT_PREFIX, looseHintIn } from './hints.ts';
import { PENDING_PREFIX } from './pending-writes.ts';

interface RowWrites {
  /** The state of the newest hint. */
  hinted: Uint8Array | undefined;
  /** One record for each node that has any. */
  readonly pending: PendingSiblings[];
}

export interface MergeTarget {
  readonly rows: ReplicaRows;
  /** The time at which the writes count as delivered. */
  readonly nowMs: number;
  /** Returns a version above all that the store has. */
  newVersion(): Version;
  /** Whether a FLUSHALL or FLUSHDB has removed the row's writes up to this version. */
  isFlushed(row: RowName, version: Version): boolean;
}

export class UndeliveredWrites {
  private readonly byRow = new Map<RowName, RowWrites>();

  get rows(): RowName[] {
    return [...this.byRow.keys()];
  }

  /** Adds the writes in one node's store. Rejects if it cannot be read. */
  async read(store: Store): Promise<void> {
    await scan(store, PENDING_PREFIX, (key, value) => {
      this.writesOf(latin1(key, PENDING_PREFIX.length)).pending.push(decodePending(copyOf(value)));
    });
    await scan(store, HINT_PREFIX, (key, value) => {
      const hint = looseHintIn(key, value);
      if (hint === undefined) return;
      const writes = this.writesOf(hint.row);
      if (isLater(hint.state, writes.hinted)) writes.hinted = copyOf(hint.state);
    });
  }

  /**
   * Merges the writes of one row. Returns false if it has discarded pending writes, because the key has become another
   * type. Requires: the row is not locked.
   */
  async merge(row: RowName, target: MergeTarget): Promise<boolean> {
    const { rows, nowMs } = target;
    const writes = this.byRow.get(row);
    if (writes === undefined) return true;
    await lookUp(rows, row);
    const before = rows.stateRead;
    const { hinted } = writes;
    const wins = hinted !== undefined && isLater(hinted, before) && !target.isFlushed(row, modifiedOf(hinted));
    let after = wins ? hinted : before;
    let isWhole = true;
    for (const pending of writes.pending) {
      if (target.isFlushed(row, pending.newest)) continue;
      const state = after === undefined ? NEVER_WRITTEN : decodeRowState(after);
      const siblings = siblingsOfState(state, nowMs);
      isWhole = siblings !== undefined;
      if (siblings === undefined) break;
      const values = pending.siblings.values.filter(({ dot }) => !target.isFlushed(row, dot));
      const merged = mergePending(siblings, { ...pending, siblings: { ...pending.siblings, values } });
      const expiresAtMs = isLiveState(state, nowMs) ? state.expiresAtMs : 0;
      after = stateOfSiblings(merged, maxVersion(state.modified, pending.newest), expiresAtMs);
    }
    if (after !== undefined && after !== before) rows.apply(target.newVersion(), decodeRowState(after));
    return isWhole;
  }

  private writesOf(row: RowName): RowWrites {
    let writes = this.byRow.get(row);
    if (writes === undefined) this.byRow.set(row, (writes = { hinted: undefined, pending: [] }));
    return writes;
  }
}

/** Adds the removal of all pending writes and hints to the batch. */
export function deleteUndelivered(batch: Batch): void {
  for (const prefix of [PENDING_PREFIX, HINT_PREFIX]) batch.deleteRange(prefix, endOf(prefix));
}

function isLater(state: Uint8Array, other: Uint8Array | undefined): boolean {
  return compareVersions(modifiedOf(state), modifiedOf(other)) > 0;
}

function endOf(prefix: Uint8Array): Uint8Array {
  const end = prefix.slice();
  end[end.length - 1] = (end.at(-1) as number) + 1;
  return end;
}

async function scan(
  store: Store,
  prefix: Uint8Array,
  take: (key: Uint8Array, value: Uint8Array) => void,
): Promise<void> {
  const cursor = store.cursor({ lower: prefix, upper: endOf(prefix) });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) await cursor.load();
      else take(cursor.key, cursor.value);
    }
  } finally {
    cursor.close();
  }
}

/** Resolves once `rows.stateRead` is the row's state. */
async function lookUp(rows: ReplicaRows, row: RowName): Promise<void> {
  for (;;) {
    try {
      if (rows.lookUpWhole(row) !== lookup.MISS && rows.readHere()) return;
      await rows.fetch(row);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
}
