/** Tells features/gathering/ which keys this node's clients use in one transaction or blocking command. */

import type { RowName } from '../keyspace/rows/row-name.ts';
import { hook } from '../util/hooks.ts';

export interface UsedTogether {
  /** A key may be listed twice. */
  note(rows: readonly RowName[]): void;
}

export const USED_TOGETHER = hook<UsedTogether>('keys that are used together', 'cluster');
