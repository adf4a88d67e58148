/**
 * A node of a cluster starts although a table is damaged that it needs for that: what can be read of it takes its place, and
 * what is lost comes from the other owners, as after `kvorum repair`. A node whose rows have no other owner does not start: its
 * operator decides.
 */

import { decodeTopology } from '../cluster/topology-codec.ts';
import type { Engine } from '../engine/engine.ts';
import { lookup } from '../engine/store.ts';
import { isCorruption } from '../engine/engine-error.ts';
import type { Log } from '../env/env.ts';
import { HEALING } from '../repl/recovery/damaged-tables.ts';
import { RECOUNT } from '../keyspace/rows/recount.ts';
import { localKey } from '../keyspace/rows/row-key.ts';
import { TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';

/** Runs a part of the start, again and again while a damaged table is in its way that can be replaced. */
export async function mending<T>(engine: Engine, log: Log, run: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      if (!isCorruption(error) || !hasOtherOwners(engine) || !(await replaceDamaged(engine, log))) throw error;
    }
  }
}

/** Finds damage in what belongs to this node alone, and is read by several parts of the start. */
export async function readOwnRows(engine: Engine): Promise<void> {
  if (!hasOtherOwners(engine)) return;
  const cursor = engine.cursor({ lower: localKey('') });
  try {
    for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
      if (step === lookup.MISS) await cursor.load();
    }
  } finally {
    cursor.close();
  }
}

function hasOtherOwners(engine: Engine): boolean {
  const known = engine.getValue(TOPOLOGY_KNOWN);
  if (known === undefined) return false;
  return decodeTopology(known).slots.every(({ owners }) => owners.current.length > 1);
}

/** False: no table is known to be damaged. */
async function replaceDamaged(engine: Engine, log: Log): Promise<boolean> {
  let isReplaced = false;
  for (const { number } of engine.damagedTables) {
    const saved = await engine.salvage(number);
    if (saved === undefined) continue;
    await engine.setValue(RECOUNT, Uint8Array.of(1));
    await engine.setValue(HEALING, Uint8Array.of(1));
    await engine.endSalvage(saved, true);
    log.warn('a damaged table is replaced; what it has lost is got back from the other owners', { table: number });
    isReplaced = true;
  }
  return isReplaced;
}
