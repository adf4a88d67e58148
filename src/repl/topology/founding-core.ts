/**
 * Decides what a founder does when another cluster *claims* its address, which that cluster lists for a member that is
 * down. A node whose volume is missing cannot tell its start from a first one, so only a claim reveals the mistake.
 *
 * Invariants:
 * - A claim stops only a cluster that was founded without keys, and that has one machine or has just been founded.
 * - A founder leaves its cluster only if that loses nothing, and if it will count as the member that was claimed.
 */

import { hasSameName } from '../../cluster/former-selves.ts';
import { assert } from '../../util/assert.ts';
import type { Claim, Entry } from './join-message.ts';

/** A member calls a dead neighbour every two seconds at least, and a call may take two more (cluster/bus-core.ts). */
export const CLAIM_WITHIN_MS = 5_000;

export interface FounderFacts {
  readonly entry: Entry;
  /** Whether this node has founded its present cluster, and had no keys then. */
  readonly hasFoundedEmpty: boolean;
  /** Whether this process has founded it, less than CLAIM_WITHIN_MS ago. Other empty nodes may have joined by now. */
  readonly hasJustFounded: boolean;
  readonly machines: number;
  readonly holdsKeys: boolean;
}

export type Verdict = { readonly kind: 'ignore' | 'join' } | { readonly kind: 'stay'; readonly obstacle: string };

export function heedsClaims({ hasFoundedEmpty, hasJustFounded, machines }: FounderFacts): boolean {
  return hasFoundedEmpty && (machines === 1 || hasJustFounded);
}

export function verdictOn({ member }: Claim, facts: FounderFacts): Verdict {
  assert(facts.machines > 0, 'a founder is a member');
  if (!heedsClaims(facts)) return { kind: 'ignore' };
  if (facts.holdsKeys) return { kind: 'stay', obstacle: 'it has taken writes, which it keeps' };
  if (facts.machines > 1) return { kind: 'stay', obstacle: 'other nodes have joined it' };
  if (hasSameName(member, facts.entry)) return { kind: 'join' };
  return { kind: 'stay', obstacle: "it does not announce that member's host and data centre" };
}
