/**
 * The step CONVERGE of a purge (purge.ts): finds the slots in which all owners agree on what is up to a floor.
 *
 * ```
 * digests of two owners are the same at some look                           the slot has converged
 * never: it is written all the time ─▶ its rows are listed at both; of two different versions of a row
 *                                      each that is up to the floor has been overwritten when it is asked for again
 * ```
 *
 * Why lists that are not of one moment will do. Requires: all owners are fenced, so a row that is written gets a version above
 * the floor, and an owner's rows up to the floor only become fewer. After the comparison each of these is either the same at
 * the other owner or overwritten there, or the first owner has overwritten it too. So no owner is left with a live row up to the
 * floor of which another one has a later deletion up to there.
 */

import type { MemberId } from '../../cluster/member.ts';
import { type Env, sleep } from '../../env/env.ts';
import { listOf, slotRanges } from '../owner/slot-list.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { LEAVES } from '../owner/hash-trees.ts';
import { compareLists } from '../repair/list-comparison.ts';
import { isUnknownAt, type TreeRequest, unequalSlots } from '../repair/tree-answers.ts';

/** The trees of a slot that is written now and then are the same between two writes: looked at so often. */
const LOOKS = 5;
const LOOK_AGAIN_MS = 100;

/** Slots that are listed for one owner: where more differ, it is behind rather than busy. */
const MAX_LISTED = 64;

const ALL_LEAVES = 2 ** LEAVES - 1;
const LIST_ROWS = 256;

/** Rows that are asked for again at a time; their changes were on the way when they were listed, and have had a moment to arrive. */
const ASKED_AT_A_TIME = 64;
const ARRIVED_MS = 20;

/** With more such rows in a slot the owner is behind. */
const MAX_ASKED = 100_000;

export interface ConvergenceOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly self: MemberId;
  readonly floor: number;
  /** What an owner, which may be this node, tells of its trees in the epoch of the purge; undefined: nothing. */
  askTrees(owner: MemberId, request: TreeRequest): Promise<Uint8Array | undefined>;
  /** The version that an owner has of a row; undefined: it does not say. */
  versionAt(owner: MemberId, row: RowName): Promise<Version | undefined>;
}

export class Convergence {
  private readonly options: ConvergenceOptions;

  constructor(options: ConvergenceOptions) {
    this.options = options;
  }

  /** Those of the slots that have converged at all these owners. */
  async among(owners: readonly MemberId[], slots: readonly number[]): Promise<number[]> {
    const converged = new Set(slots);
    for (const owner of owners) {
      if (owner === this.options.self) continue;
      const { unequal, busy } = await this.byDigests(owner, [...converged]);
      for (const slot of unequal) converged.delete(slot);
      if (busy.length > MAX_LISTED) continue;
      for (const slot of busy) if (await this.byRows(owner, slot)) converged.add(slot);
    }
    return slots.filter((slot) => converged.has(slot));
  }

  /** The slots whose digests were never the same; `busy`: those of them whose trees both owners know. */
  private async byDigests(
    owner: MemberId,
    slots: readonly number[],
  ): Promise<{ readonly unequal: readonly number[]; readonly busy: readonly number[] }> {
    const { env, self, askTrees } = this.options;
    let unequal = slots;
    let busy: readonly number[] = [];
    for (let looks = 0; looks < LOOKS && unequal.length > 0; looks++) {
      if (looks > 0) await sleep(env.timers, LOOK_AGAIN_MS);
      const request = { kind: 'digests', slots: slotRanges(unequal) } as const;
      const [here, there] = await Promise.all([askTrees(self, request), askTrees(owner, request)]);
      const left = unequalSlots(unequal, here, there);
      if (left === undefined || here === undefined || there === undefined) continue;
      const unknown = new Set(unequal.filter((_, i) => isUnknownAt(here, 8 * i) || isUnknownAt(there, 8 * i)));
      unequal = left;
      busy = left.filter((slot) => !unknown.has(slot));
    }
    return { unequal, busy };
  }

  private async byRows(owner: MemberId, slot: number): Promise<boolean> {
    const { env, self, floor, askTrees } = this.options;
    const owners = [self, owner] as const;
    const old: { readonly owner: MemberId; readonly row: RowName }[] = [];
    const isListed = await compareLists({
      clock: env.clock,
      page: async (side, after) => {
        if (old.length > MAX_ASKED) return undefined;
        const request = { kind: 'rows', slot, leaves: ALL_LEAVES, limit: LIST_ROWS, after } as const;
        return listOf(await askTrees(owners[side], request), owners[side], env.log);
      },
      found: ({ row, version, side, has }) => {
        if (version.stamp <= floor) old.push({ owner: owners[1 - side] as MemberId, row });
        if (has.stamp !== 0 && has.stamp <= floor) old.push({ owner: owners[side], row });
      },
      pause: (workedMs) => sleep(env.timers, Math.max(1, workedMs)),
    });
    return isListed && (await this.areOverwritten(old));
  }

  private async areOverwritten(old: readonly { readonly owner: MemberId; readonly row: RowName }[]): Promise<boolean> {
    const { env, floor, versionAt } = this.options;
    for (let at = 0; at < old.length; at += ASKED_AT_A_TIME) {
      await sleep(env.timers, at === 0 ? ARRIVED_MS : 1);
      const some = old.slice(at, at + ASKED_AT_A_TIME);
      const versions = await Promise.all(some.map(({ owner, row }) => versionAt(owner, row)));
      if (versions.some((version) => version === undefined || version.stamp <= floor)) return false;
    }
    return true;
  }
}
