/**
 * Compares the rows of a lease's slots between replicas by their Merkle hashes (the SAME request). A node that has
 * opened a journal uses the comparison to prove that its own rows are the newest.
 *
 * Each replica is asked only once. That is enough because a majority of the replicas has accepted the opening of the
 * journal, and the rows of those replicas no longer change.
 */

import { ByteWriter } from '../../cluster/byte-cursor.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { sleep } from '../../env/env.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { type Span, spanOfSlot } from '../replica/span.ts';
import type { Comparison } from './lease-core.ts';
import { askReplica, type LeaseDeps, otherReplicas } from './lease-deps.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import { kind, type LeaseMessage } from './lease-message.ts';

/**
 * A node needs the Merkle hashes of all slots of a wide lease before it can acquire the lease. It computes at most this
 * many missing ones on demand. If more are missing, it goes without the lease until the background task that builds the
 * Merkle trees has caught up.
 */
const MAX_UNKNOWN = 256;

export function hasHashes({ trees }: LeaseDeps, { slots }: Span): boolean {
  return slots.every((slot) => trees.isKnown(slot));
}

/** Computes the missing Merkle hashes of a lease's slots. Returns false if too many are missing, or on a failure. */
export async function computeHashes(deps: LeaseDeps, { slots }: Span): Promise<boolean> {
  const unknown = slots.filter((slot) => !deps.trees.isKnown(slot));
  if (unknown.length > MAX_UNKNOWN) return false;
  for (const slot of unknown) await deps.know(slot);
  return unknown.every((slot) => deps.trees.isKnown(slot));
}

/** Asks the other replicas for their digests. Returns a result for each replica that has the journal `id` open. */
export async function compareRows(
  deps: LeaseDeps,
  { span, replicas }: { readonly span: Span; readonly replicas: Replicas },
  id: Version,
): Promise<readonly Comparison[]> {
  const results: Comparison[] = [];
  await Promise.all(
    otherReplicas(deps, replicas).map(async (member) => {
      const answer = await askReplica(deps, member, { kind: kind.SAME, slot: span.home, version: id });
      if (answer?.[0] !== 1 || !hasHashes(deps, span)) return;
      results.push({ member, hasSameRows: Buffer.compare(answer.subarray(1), digestOf(deps, span)) === 0 });
    }),
  );
  return results;
}

/** Answers a SAME request, with which a new leaseholder asks for the digest of this node's rows in the leased slots. */
export async function answerComparison(
  deps: LeaseDeps,
  { slot, version }: LeaseMessage,
  answer: (bytes: Uint8Array) => void,
): Promise<void> {
  const { replica, env, trees } = deps;
  const { journals } = replica;
  if (!journals.isWide(slot) && !trees.isKnown(slot)) {
    const computed = deps.know(slot);
    if (journals.has(slot, version)) await Promise.race([computed, sleep(env.timers, LEASE_LIMITS.hashWaitMs)]);
  }
  const span = journals.isWide(slot) ? journals.spans.at(slot) : spanOfSlot(slot);
  if (span === undefined || !hasHashes(deps, span) || !replica.owns(slot) || !journals.has(slot, version)) {
    answer(Uint8Array.of(0));
    return;
  }
  const digest = Buffer.concat([Uint8Array.of(1), digestOf(deps, span)]);
  replica.whenAllDurable(() => answer(digest));
}

function digestOf({ trees }: LeaseDeps, { slots }: Span): Uint8Array {
  const digest = new Uint32Array(2);
  const all = new Uint32Array(2);
  for (const slot of slots) {
    trees.digest(slot, digest, 0);
    // The sum depends on the order of the slots, so that a difference in one slot cannot cancel one in another.
    all[0] = Math.imul(all[0] as number, 31) + (digest[0] as number);
    all[1] = Math.imul(all[1] as number, 37) + (digest[1] as number);
  }
  return new ByteWriter()
    .u32(all[0] as number)
    .u32(all[1] as number)
    .finish();
}
