/**
 * The step CONVERGE of a tombstone purge (purge.ts). It finds the slots in which all replicas agree on the versions at
 * or below the purge watermark (`floor`), the timestamp up to which tombstones are to be removed. This node compares
 * itself with each other replica:
 *
 * 1. If the digests of a slot are equal at any of a few attempts, the slot has converged.
 * 2. A slot that is written constantly may never have equal digests, so both replicas list its rows instead. Each
 *    listed version that differs and is at or below the watermark is then read again. The slot has converged if all
 *    those versions have been overwritten by then.
 *
 * The lists need not be snapshots. All replicas have promised to refuse ballots at or below the watermark (the step
 * FENCE). So every new write has a version above the watermark, and a replica's rows at or below the watermark only
 * become fewer. After the comparison, each such row is either identical at the other replica, or has been overwritten
 * at one of the two. So no replica is left with a live row of which another replica has a later tombstone at or below
 * the watermark.
 */

import { retryMs } from '../../background/retry.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type Env, sleep } from '../../env/env.ts';
import { listOf, slotRanges } from '../replica/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { LEAVES } from '../replica/hash-trees.ts';
import { compareLists } from '../repair/list-comparison.ts';
import { isUnknownAt, type TreeRequest, unequalSlots } from '../repair/tree-answers.ts';

/**
 * How many times the Merkle digests of two replicas are compared. If a slot is written only occasionally, some attempt
 * falls between two writes and finds the digests equal.
 */
const ATTEMPTS = 5;

/**
 * The most slots whose rows this node compares one by one with another replica. If the digests of more slots differ,
 * that replica is probably lagging, rather than just receiving writes, so none of those slots is purged in this round.
 */
const MAX_LISTED = 64;

const ALL_LEAVES = 2 ** LEAVES - 1;
const LIST_ROWS = 256;

/**
 * Rows that differ between two replicas are read again, this many at a time, to see whether they have been overwritten
 * since. The first of these reads waits `IN_FLIGHT_MS`, so that writes in flight can complete.
 */
const ASKED_AT_A_TIME = 64;
const IN_FLIGHT_MS = 20;

/**
 * If two replicas differ in more rows of a slot than this, one is taken to be lagging, and the slot's tombstones are
 * not purged for now.
 */
const MAX_ASKED = 100_000;

export interface ConvergenceOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly self: MemberId;
  readonly floor: number;
  /**
   * Reads Merkle trees from the replica `replica`, which may be this node (the request TREE). The request carries the
   * topology epoch in which the purge began. Resolves to undefined if there is no answer.
   */
  askTrees(replica: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** Reads a replica's version of a row. Resolves to undefined if the replica does not answer. */
  versionAt(replica: MemberId, row: RowName): Promise<Version | undefined>;
}

export class Convergence {
  private readonly options: ConvergenceOptions;

  constructor(options: ConvergenceOptions) {
    this.options = options;
  }

  /**
   * Returns those of `slots` in which all replicas (`replicas`) have the same row versions up to the purge watermark,
   * the timestamp up to which tombstones are to be removed.
   */
  async among(replicas: readonly MemberId[], slots: readonly number[]): Promise<number[]> {
    const converged = new Set(slots);
    for (const replica of replicas) {
      if (replica === this.options.self) continue;
      // A busy slot has returned to the end of the set, but a request names its slots in ascending order.
      const { unequal, busy } = await this.byDigests(
        replica,
        [...converged].sort((a, b) => a - b),
      );
      for (const slot of unequal) converged.delete(slot);
      if (busy.length > MAX_LISTED) continue;
      for (const slot of busy) if (await this.byRows(replica, slot)) converged.add(slot);
    }
    return slots.filter((slot) => converged.has(slot));
  }

  /**
   * Compares this node's Merkle digests of `slots` with those of the replica `replica`, several times. Returns in
   * `unequal` the slots whose digests never matched. `busy` is the subset for which both replicas have built their
   * trees, so that the mismatch may be due to ongoing writes.
   */
  private async byDigests(
    replica: MemberId,
    slots: readonly number[],
  ): Promise<{ readonly unequal: readonly number[]; readonly busy: readonly number[] }> {
    const { env, self, askTrees } = this.options;
    let unequal = slots;
    let busy: readonly number[] = [];
    for (let attempt = 0; attempt < ATTEMPTS && unequal.length > 0; attempt++) {
      if (attempt > 0) await sleep(env.timers, retryMs.CATCH_UP);
      const request = { kind: 'digests', slots: slotRanges(unequal) } as const;
      const [here, there] = await Promise.all([askTrees(self, request), askTrees(replica, request)]);
      const left = unequalSlots(unequal, here, there);
      if (left === undefined || here === undefined || there === undefined) continue;
      const unknown = new Set(unequal.filter((_, i) => isUnknownAt(here, 8 * i) || isUnknownAt(there, 8 * i)));
      unequal = left;
      busy = left.filter((slot) => !unknown.has(slot));
    }
    return { unequal, busy };
  }

  private async byRows(replica: MemberId, slot: number): Promise<boolean> {
    const { env, self, floor, askTrees } = this.options;
    const replicas = [self, replica] as const;
    const old: { readonly replica: MemberId; readonly row: RowName }[] = [];
    const isListed = await compareLists({
      clock: env.clock,
      page: async (side, after) => {
        if (old.length > MAX_ASKED) return undefined;
        const request = { kind: 'rows', slot, leaves: ALL_LEAVES, limit: LIST_ROWS, after } as const;
        return listOf(await askTrees(replicas[side], request), replicas[side], env.log);
      },
      found: ({ row, version, side, has }) => {
        if (version.stamp <= floor) old.push({ replica: replicas[1 - side] as MemberId, row });
        if (has.stamp !== 0 && has.stamp <= floor) old.push({ replica: replicas[side], row });
      },
      pause: (workedMs) => env.jobs.pace({ name: 'purge' }, workedMs),
    });
    return isListed && (await this.areOverwritten(old));
  }

  private async areOverwritten(
    old: readonly { readonly replica: MemberId; readonly row: RowName }[],
  ): Promise<boolean> {
    const { env, floor, versionAt } = this.options;
    for (let at = 0; at < old.length; at += ASKED_AT_A_TIME) {
      await sleep(env.timers, at === 0 ? IN_FLIGHT_MS : 1);
      const some = old.slice(at, at + ASKED_AT_A_TIME);
      const versions = await Promise.all(some.map(({ replica, row }) => versionAt(replica, row)));
      if (versions.some((version) => version === undefined || version.stamp <= floor)) return false;
    }
    return true;
  }
}
