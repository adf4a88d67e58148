/** Policies for key prefixes (KV.POLICY), which are stored in the topology document. */

import type { LevelName } from '../config/levels.ts';

export { LEVEL_NAMES } from '../config/levels.ts';

export type ConsistencyLevel = LevelName;

export interface Policy {
  /** In latin1. The policy with the longest matching prefix applies, and an empty prefix matches every key. */
  readonly prefix: string;
  readonly n?: number;
  readonly level?: ConsistencyLevel;
  /** How many replicas a read (`r`) or a write (`w`) needs, as an alternative to a level. */
  readonly r?: number;
  readonly w?: number;
  readonly conflict?: 'register' | 'siblings' | 'crdt';
  /** Time to live of keys that are written without a deadline. */
  readonly ttlMs?: number;
  /** Once a cluster has had such a policy, only the keys under one are evicted. */
  readonly evictable?: boolean;
  /** Each node keeps the keys in one order, whatever the policies of longer prefixes say. */
  readonly ordered?: boolean;
  /** The change feed has the keys, whatever the policies of longer prefixes say. */
  readonly changes?: boolean;
  readonly fsync?: 'always' | 'everysec' | 'no';
}

/**
 * While this is among the policies, the nodes record the changes of all keys for followers. It is kept there because a
 * node then has it before it stores any row. Its prefix is not latin1, so no key or operator's policy can have it.
 */
export const FOLLOWERS_POLICY: Policy = { prefix: '\u{100}followers', changes: true };

export function hasFollowers(policies: readonly Policy[]): boolean {
  return policies.some(({ prefix }) => prefix === FOLLOWERS_POLICY.prefix);
}

/** Returns the policies that an operator has set. */
export function withoutFollowers(policies: readonly Policy[]): Policy[] {
  return policies.filter(({ prefix }) => prefix !== FOLLOWERS_POLICY.prefix);
}

/**
 * Whether the policy has no options but ORDERED or CHANGES. Such a policy does not hide that of a shorter prefix, so
 * that adding it cannot change how keys are replicated, merged or expired.
 */
export function isOnlyAdditive(policy: Policy): boolean {
  if (policy.ordered !== true && policy.changes !== true) return false;
  for (const name in policy) if (name !== 'prefix' && name !== 'ordered' && name !== 'changes') return false;
  return true;
}

/** Returns the policy with the longest prefix of `key` (latin1), or undefined if none matches. */
export function policyOf(policies: readonly Policy[], key: string): Policy | undefined {
  let best: Policy | undefined;
  for (const policy of policies) {
    if (!key.startsWith(policy.prefix) || isOnlyAdditive(policy)) continue;
    if (best === undefined || policy.prefix.length > best.prefix.length) best = policy;
  }
  return best;
}
