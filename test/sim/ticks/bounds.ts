/** How large the keys are, and how much of them a node may handle in one tick. */

import type { TickWork } from './tick-meter.ts';

export const SIZE = 12_000;
export const STRING_BYTES = 12 << 20;

/** A tenth of the default of `Keyspace.mostAtOnce`, since the keys are a tenth as large as those that stop a real node. */
export const MOST_AT_ONCE = 1_000;

/** A collection below `cluster-copy-threshold` travels in one message, so that default shrinks too. */
export const COPY_THRESHOLD = 32 << 10;

const MOST_CELLS = 5_000;
const MOST_BYTES = 4 << 20;

/** Returns what exceeds its bound, or undefined. */
export function excessOf({ cells, bytes }: TickWork, mostCells = MOST_CELLS): string | undefined {
  const parts = [cells > mostCells ? `${cells} cells` : '', bytes > MOST_BYTES ? `${bytes} bytes` : ''];
  return parts.filter((part) => part !== '').join(' and ') || undefined;
}
