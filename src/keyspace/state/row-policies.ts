/** What the policies of key prefixes (KV.POLICY) do to the rows that commands write. */

import { recurringText } from '../../util/recurring-text.ts';
import type { Row } from '../rows/row.ts';
import type { RowName } from '../rows/row-name.ts';
import type { Version } from '../versions/version.ts';

export interface RowPolicies {
  /** Whether any policy has a default TTL or keeps siblings. */
  readonly shapesWrites: boolean;
  /** Returns the TTL for a key that is written without one, or 0 if there is none. */
  ttlMsOf(row: RowName): number;
  /** Whether the key keeps the values of concurrent writes side by side. */
  keepsSiblings(row: RowName): boolean;
  /** If it does, returns a new version for the value being written: its "dot" in a dotted version vector. */
  dotOf(row: RowName): Version | undefined;
}

export const NO_ROW_POLICIES: RowPolicies = {
  shapesWrites: false,
  ttlMsOf: () => 0,
  keepsSiblings: () => false,
  dotOf: () => undefined,
};

/** Gives a key that was created or overwritten without a deadline that of its policy. */
export function applyPolicyTtl(policies: RowPolicies, row: Row, nowMs: number): void {
  if (!policies.shapesWrites || !row.live || !row.isNew || row.expiresAtMs !== 0) return;
  const ttlMs = row.link?.isSealed === true ? 0 : policies.ttlMsOf(recurringText(row.head, 0, row.headLength));
  if (ttlMs > 0) row.expiresAtMs = nowMs + ttlMs;
}
