/**
 * Detects that a member's disk was rolled back behind what a consumer has seen. Positions cannot show that, since they
 * follow the clock. So the cursor names a *witness* for each log: its newest entry after the consumer's keys were read.
 */

import { crc32 } from 'node:zlib';
import { wire } from '../../util/wire.ts';
import { whenDurable } from '../../engine/store.ts';
import type { ChangeLog } from './log/change-log.ts';
import type { Server } from '../../dispatch/server-state.ts';

/** `run` is a digest of the run id of the process that has named the entry. */
export const wireWitness = wire.struct({ position: wire.u64, run: wire.u32 });
export type Witness = ReturnType<typeof wireWitness.decode>;

/** The witness of each member's log. */
export const wireWitnesses = wire.optional(wire.list(wire.struct({ id: wire.u32, witness: wireWitness })));
export type Witnesses = ReturnType<typeof wireWitnesses.decode>;

/** Every log has it. */
export const NO_WITNESS: Witness = { position: 0, run: 0 };

export type LogHost = Pick<Server, 'keyspace' | 'runId'> & { readonly changeLog: ChangeLog };

/** Rejects with an `EngineError`. */
export async function newestWitness({ changeLog, keyspace: { store }, runId }: LogHost): Promise<Witness> {
  const { floor } = changeLog.stored;
  const newest = await changeLog.find({ after: floor, reverse: true });
  // A crash that loses no acknowledged write must not lose the witness.
  await whenDurable(store, store.lastSequence);
  return { position: newest?.position ?? floor, run: crc32(runId) };
}

/** Rejects with an `EngineError`. */
export async function hasWitness({ changeLog, runId }: LogHost, witness: Witness): Promise<boolean> {
  // The clock's ceiling is rolled back with the disk, so this run may have used the position again.
  if (witness.position > changeLog.loadedUpTo && witness.run !== crc32(runId)) return false;
  return await changeLog.hasHad(witness.position);
}
