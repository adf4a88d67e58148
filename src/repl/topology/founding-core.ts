/**
 * Decides what a founder does when another cluster *claims* its address, which that cluster lists for a member that is
 * down. A node whose volume is missing cannot tell its start from a first one, so only a claim reveals the mistake.
 *
 * Invariants:
 * - A claim stops only a cluster that was founded without keys, and that has one machine or has just been founded.
 * - A founder leaves its cluster only if that loses nothing, and if it will count as the member that was claimed.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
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

/** Returns what is wrong, for clients and operators. */
export function claimText({ member, caller }: Claim, obstacle: string | undefined): string {
  const what = `the node at ${formatHostPort(member)} began with an empty dir, but is the member ${member.identity} to the cluster of ${formatHostPort(caller)}`;
  return `${what}; ${obstacle === undefined ? 'it is joining that cluster' : `it cannot join that cluster: ${obstacle}`}`;
}

export function claimRemedy({ member, caller }: Claim): string {
  const server = formatHostPort(caller);
  return (
    "stop it, and start it with that member's dir, whose volume may not be mounted; " +
    `if that dir is lost, start it with another empty dir and --join ${server}; ` +
    `to keep it as a separate cluster, run kvorum cluster remove ${member.identity} --server ${server} and restart it`
  );
}
