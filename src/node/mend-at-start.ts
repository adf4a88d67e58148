/**
 * Lets a cluster node start although an SSTable that it needs for starting is damaged. The readable part replaces the
 * table, and the rest is recovered from the other replicas, as after `kvorum repair`. If some slot has no other
 * replica, the node does not start, and the operator must decide.
 */

import { decodeTopology } from '../cluster/topology-codec.ts';
import type { Engine } from '../engine/engine.ts';
import { lookup } from '../engine/store.ts';
import { isCorruption } from '../engine/engine-error.ts';
import type { Log } from '../env/env.ts';
import { HEALING } from '../repl/recovery/damaged-tables.ts';
import { indexStart } from '../search/index/index-keys.ts';
import { RECOUNT } from '../keyspace/rows/recount.ts';
import { localKey } from '../keyspace/rows/row-key.ts';
import { TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';

/** Runs one step of the startup. If it meets a damaged SSTable that can be replaced, replaces it and retries. */
export async function mending<T>(engine: Engine, log: Log, run: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      if (!isCorruption(error) || !hasOtherReplicas(engine) || !(await replaceDamaged(engine, log))) throw error;
    }
  }
}

/** Reads all node-local rows, so that damage in them is found here instead of in a later step of the startup. */
export async function readOwnRows(engine: Engine): Promise<void> {
  if (!hasOtherReplicas(engine)) return;
  const cursor = engine.cursor({ lower: localKey(''), upper: indexStart(0) });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) await cursor.load();
    }
  } finally {
    cursor.close();
  }
}

function hasOtherReplicas(engine: Engine): boolean {
  const known = engine.getValue(TOPOLOGY_KNOWN);
  if (known === undefined) return false;
  return decodeTopology(known).slots.every(({ replicas }) => replicas.current.length > 1);
}

/** Replaces the SSTables that are known to be damaged. Returns false if none was replaced. */
async function replaceDamaged(engine: Engine, log: Log): Promise<boolean> {
  let isReplaced = false;
  for (const { number } of engine.damagedTables) {
    const saved = await engine.salvage(number);
    if (saved === undefined) continue;
    await engine.setValue(RECOUNT, Uint8Array.of(1));
    await engine.setValue(HEALING, Uint8Array.of(1));
    await engine.endSalvage(saved, true);
    log.warn('replaced a damaged SSTable with its readable part; recovering the lost keys from other replicas', {
      event: 'repair',
      table: number,
    });
    isReplaced = true;
  }
  return isReplaced;
}
