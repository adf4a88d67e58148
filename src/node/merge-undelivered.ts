/**
 * A node that starts on the copy of a member's data belongs to no cluster, so it cannot deliver the acknowledged writes
 * that the member had stored for others (repl/handoff/undelivered.ts). It merges them into its own rows.
 */

import type { Engine } from '../engine/engine.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import { databaseOfHead, keyOfHead, slotOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import { deleteUndelivered, UndeliveredWrites } from '../repl/handoff/undelivered.ts';
import { HeldRows } from '../repl/replica/held-rows.ts';
import { ReplicaRows } from '../repl/replica/replica-rows.ts';
import { PromiseTable } from '../repl/register/promise-table.ts';
import type { Server } from '../dispatch/server-state.ts';
import { WritePace } from '../dispatch/write-pace.ts';
import { textOf } from '../util/bytes.ts';

const ROWS_PER_TICK = 64;

/** A crash does no harm, because the records are removed last, and merging them again has no effect. */
export async function mergeUndelivered({ env, keyspace }: Server, store: Engine, state: KeyspaceState): Promise<void> {
  const writes = new UndeliveredWrites();
  await writes.read(store);
  const names = writes.rows;
  if (names.length === 0) return;
  const nowMs = env.clock.wallMs();
  const newVersion = (): Version => keyspace.newVersion(nowMs);
  const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
  const rows = new ReplicaRows({ store, state, remembered, newGeneration: () => newVersion().stamp });
  const isFlushed = (row: RowName, { stamp, actor }: Version): boolean => {
    const head = Buffer.from(row, 'latin1');
    return state.isFlushed(databaseOfHead(head), slotOfHead(head), stamp, actor);
  };
  const pace = new WritePace(store, env.timers);
  for (const [i, row] of names.entries()) {
    if (i % ROWS_PER_TICK === 0) await pace.rest();
    if (await writes.merge(row, { rows, nowMs, newVersion, isFlushed })) continue;
    const key = textOf(keyOfHead(Buffer.from(row, 'latin1')));
    env.log.warn('discarded pending writes to a key that is no string', { key });
  }
  const batch = store.newBatch();
  deleteUndelivered(batch);
  store.write(batch);
  env.log.info('merged the writes that the copied node had not delivered yet', { keys: names.length });
}
