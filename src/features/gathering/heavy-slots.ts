/**
 * Finds the slots with a large collection that clients are writing. Gathering may replace all replicas of a slot at once,
 * and the writers of such a collection would then wait until a new replica has copied it.
 */

import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { DeltaLog } from '../../repl/replica/delta-log.ts';
import { wire } from '../../util/wire.ts';

/** A replica copies a collection up to these sizes in a few round trips. */
const MOST_ELEMENTS = 2_000;
const MOST_BYTES = 1024 * 1024;

export const HEAVY_SLOTS = method<readonly number[], readonly number[]>({
  name: 'HEAVY_SLOTS',
  number: 108,
  since: 'next',
  route: 'rebalancer → replicas',
  purpose: 'ask which slots have a large collection that clients are writing',
  priority: priority.REPAIR,
  request: wire.list(wire.u16),
  answer: wire.list(wire.u16),
});

/** The delta log has the collections that were written in about the last minute. */
export function heavySlots(deltas: Pick<DeltaLog, 'latest'>, slots: readonly number[]): number[] {
  const asked = new Set(slots);
  const heavy: number[] = [];
  for (const [row, state] of deltas.latest()) {
    const slot = slotOfRow(row);
    if (!asked.has(slot) || !isLarge(state)) continue;
    asked.delete(slot);
    heavy.push(slot);
  }
  return heavy;
}

function isLarge(delta: Uint8Array): boolean {
  return wholeLength(delta) > MOST_BYTES || readCollectionHead(decodeRowState(delta).value).count > MOST_ELEMENTS;
}
