/** Which keys may be evicted at all. The eviction policy then chooses among them (victims.ts). */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import { type Policy, policyOf } from '../../schema/policy.ts';
import { isLinkedType, type RowType } from '../../keyspace/rows/head.ts';
import { databaseOfHead, keyOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';

/** The keys that a node's configuration lets go. A lower number is stricter. The numbers are sent to other nodes. */
export const scope = { NONE: 0, VOLATILE: 1, ALL: 2 } as const;
export type Scope = (typeof scope)[keyof typeof scope];

export function scopeOfPolicy(maxmemoryPolicy: string): Scope {
  if (maxmemoryPolicy === 'noeviction') return scope.NONE;
  return maxmemoryPolicy.startsWith('volatile-') ? scope.VOLATILE : scope.ALL;
}

/** The properties of a live row that decide whether it may be evicted. */
export interface RowTraits {
  /** The stored type. */
  readonly type: RowType;
  readonly expiresAtMs: number;
  readonly lock?: Uint8Array | undefined;
}

export class Evictable {
  readonly scope: Scope;
  readonly policies: readonly Policy[];
  /** Whether only the keys of policies with EVICTABLE may be evicted. */
  readonly isByPrefix: boolean;
  /** The prefixes of those policies, in ascending order. */
  private readonly prefixes: readonly string[];

  constructor(widest: Scope, policies: readonly Policy[], isByPrefix: boolean) {
    this.scope = widest;
    this.policies = policies;
    this.isByPrefix = isByPrefix;
    this.prefixes = policies.flatMap(({ prefix, evictable }) => (evictable === true ? [prefix] : [])).toSorted();
  }

  /** Whether the live row with this head key may be evicted. */
  allows(head: Bytes, { type, expiresAtMs, lock }: RowTraits): boolean {
    if (this.scope === scope.NONE || (this.scope === scope.VOLATILE && expiresAtMs === 0)) return false;
    if (lock !== undefined || isLinkedType(type) || databaseOfHead(head) === SYSTEM_DATABASE) return false;
    if (this.policies.length === 0) return !this.isByPrefix;
    const policy = policyOf(this.policies, latin1(keyOfHead(head)));
    // Deleting a key whose concurrent writes are merged would be a write of its own, and could discard theirs.
    if ((policy?.conflict ?? 'register') !== 'register') return false;
    return !this.isByPrefix || policy?.evictable === true;
  }

  /**
   * Returns the lowest key from `key` on that may be evictable, or undefined if there is none. A scan uses it to skip
   * durable keys. Both keys are in latin1.
   */
  firstFrom(key: string): string | undefined {
    if (!this.isByPrefix) return key;
    for (const prefix of this.prefixes) {
      if (key.startsWith(prefix)) return key;
      if (prefix > key) return prefix;
    }
    return undefined;
  }
}
