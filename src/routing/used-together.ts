/** Tells features/gathering/ which keys this node's clients use in one transaction or blocking command. */

import type { Extent } from '../keyspace/cells/collection-size.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { hook } from '../util/hooks.ts';

export interface UsedTogether {
  /** A key may be listed twice. */
  note(rows: readonly RowName[]): void;
  /** Reports a write of a collection in cells that has left no delta in the replica's log. */
  noteCollection(slot: number, extent: Extent): void;
}

export const USED_TOGETHER = hook<UsedTogether>('keys that are used together', 'cluster');
