/**
 * Compares the rows of a lease's slots between replicas by their Merkle hashes (the SAME request). A node that has
 * opened a journal uses the comparison to prove that its own rows are the newest.
 *
 * The rows of a replica that has accepted the opening of the journal no longer change. So the comparison ends as soon as
 * a majority agrees, and waits for no replica that is late.
 */

import { ByteWriter } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { sleep } from '../../env/env.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { EMPTY } from '../../util/bytes.ts';
import { tallyOf } from '../register/quorum.ts';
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

export function hasHashes({ trees }: LeaseDeps, { ranges }: Span): boolean {
  return ranges.every(({ from, end }) => trees.areKnown(from, end));
}

/** Computes the missing Merkle hashes of a lease's slots. Returns false if too many are missing, or on a failure. */
export async function computeHashes(deps: LeaseDeps, { ranges }: Span): Promise<boolean> {
  const unknown: number[] = [];
  for (const { from, end } of ranges) {
    if (deps.trees.areKnown(from, end)) continue;
    for (let slot = from; slot < end; slot++)
      if (!deps.trees.isKnown(slot) && unknown.push(slot) > MAX_UNKNOWN) return false;
  }
  for (const slot of unknown) await deps.know(slot);
  return unknown.every((slot) => deps.trees.isKnown(slot));
}

/** Each list has a result for each replica that was found to have the journal open. */
export interface Comparisons {
  /** Resolves when a majority has the same rows, or no further answer is worth waiting for. */
  readonly decisive: Promise<readonly Comparison[]>;
  /** Resolves when all requests have ended. */
  readonly all: Promise<readonly Comparison[]>;
}

/** Asks the other replicas for their digests, which they give if they have the journal `id` open. */
export function compareRows(
  deps: LeaseDeps,
  { span, replicas }: { readonly span: Span; readonly replicas: Replicas },
  id: Version,
): Comparisons {
  const tally = tallyOf(replicas);
  const results: Comparison[] = [];
  let same = tally.bitOf(deps.view.self);
  /** This node's digest stays as it was when a majority agreed, because rounds change the rows from then on. */
  let own: Uint8Array = EMPTY;
  const compareWith = async (member: MemberId): Promise<void> => {
    const request = { kind: kind.SAME, slot: span.home, version: id };
    let answer = await askReplica(deps, member, request);
    // The request may have overtaken the opening, if that had to wait at the replica.
    if (answer?.[0] === 0 && !tally.isQuorum(same)) answer = await askReplica(deps, member, request);
    if (answer?.[0] !== 1 || !hasHashes(deps, span)) return;
    if (!tally.isQuorum(same)) own = digestOf(deps, span);
    const hasSameRows = Buffer.compare(answer.subarray(1), own) === 0;
    results.push({ member, hasSameRows });
    if (hasSameRows) same |= tally.bitOf(member);
  };
  const asked = otherReplicas(deps, replicas).map((member) => ({ member, ended: compareWith(member) }));
  const decisive = new Promise<readonly Comparison[]>((resolve) => {
    const waits = asked.map(async ({ member, ended }) => {
      await deps.late.unlessLate(member, ended);
      if (tally.isQuorum(same)) resolve([...results]);
    });
    void Promise.all(waits).then(() => resolve([...results]));
  });
  return { decisive, all: Promise.all(asked.map(({ ended }) => ended)).then(() => results) };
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
  const wide = journals.isInForce(slot) ? journals.spans.at(slot) : undefined;
  const span = journals.isWide(slot) ? wide : spanOfSlot(slot);
  if (span === undefined || !hasHashes(deps, span) || !replica.owns(slot) || !journals.has(slot, version)) {
    answer(Uint8Array.of(0));
    return;
  }
  const digest = Buffer.concat([Uint8Array.of(1), digestOf(deps, span)]);
  replica.whenAllDurable(() => answer(digest));
}

function digestOf({ trees }: LeaseDeps, { ranges }: Span): Uint8Array {
  let one = 0;
  let other = 0;
  for (const { from, end } of ranges) {
    const digests = trees.digestsOf(from, end);
    // The sum depends on the order of the slots, so that a difference in one slot cannot cancel one in another.
    for (let at = 0; at < 2 * (end - from); at += 2) {
      one = (one * 31 + (digests[at] as number)) | 0;
      other = (other * 37 + (digests[at + 1] as number)) | 0;
    }
  }
  return new ByteWriter()
    .u32(one >>> 0)
    .u32(other >>> 0)
    .finish();
}
