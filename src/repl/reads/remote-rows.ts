/**
 * The large collections of a batch that this node lacks. A read runs on the elements that it needs, which a replica sends as
 * long as it has the batch's version (transactions/remote-collections.ts).
 */

import type { MemberId } from '../../cluster/member.ts';
import { decodeRowState, encodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { NO_GENERATION } from '../../keyspace/state/row-upload.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { BatchRow } from '../batch/batch-row.ts';
import type { RemoteCollections } from '../transactions/remote-collections.ts';

export function isRemote({ before, witnesses, replicas }: BatchRow, self: MemberId): boolean {
  return isDelta(before) && (witnesses & replicas.tally.bitOf(self)) === 0;
}

/** Adds a remote row to the next run, and adapts its state to that. Returns false if it cannot be fetched in parts. */
export function giveRemote(remote: RemoteCollections, row: BatchRow): boolean {
  const before = row.before as Uint8Array;
  const { tally } = row.replicas;
  const witnesses = tally.members.filter((member) => (row.witnesses & tally.bitOf(member)) !== 0);
  const locked = { row: row.row, id: ZERO_VERSION, lockedAt: row.version as Version };
  if (remote.give(locked, before, witnesses) === undefined) return false;
  // The state keeps the changes of a committed transaction, which the replica's cells lack.
  const decoded = decodeRowState(before);
  const cells = decoded.cells && { ...decoded.cells, generation: NO_GENERATION };
  row.state = row.before = encodeRowState({ ...decoded, cells });
  return true;
}
