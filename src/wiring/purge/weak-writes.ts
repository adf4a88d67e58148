/**
 * Records whether the cluster has ever had an eventual write, which is a write below quorum. A hint may be the only
 * copy of such a write, and any member may store that hint. So once there has been an eventual write, a purge
 * (repl/purge/purge.ts) must wait for every member. Until then a purge waits only for the replicas. One register, with
 * the fields `isUsed` and `passed`, decides which case applies:
 *
 * ```
 * a member makes an eventual write   It sets `isUsed` permanently, and retries until that succeeds.
 * a purge wants to skip a member     If `isUsed` is set, it waits. Otherwise it raises `passed` to its watermark.
 * ```
 *
 * An eventual write does not wait for the register to be updated, because the write must succeed without a majority. So
 * a purge may skip a member that was partitioned before it could report the cluster's first eventual writes.
 * repl/handoff/late-hints.ts recognises those writes by comparing their timestamps with `passed`, which no longer
 * changes once `isUsed` is set.
 *
 * The register is the shared value "weak-writes": `u8 isUsed | u64 BE passed`. If it does not exist,
 * both are 0.
 */

import { retryMs } from '../../background/retry.ts';
import { readU64, writeU64 } from '../../util/big-endian.ts';
import { CommandError } from '../../commands/errors.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import type { SharedValues } from '../../dispatch/shared/shared-values.ts';
import type { Jobs } from '../../util/jobs.ts';

interface Use {
  readonly isUsed: boolean;
  readonly passed: number;
}

export class WeakWrites {
  private readonly value: SharedValue<Use>;
  private readonly jobs: Jobs;
  private isAnnouncing = false;

  constructor(shared: SharedValues, jobs: Jobs) {
    this.jobs = jobs;
    this.value = shared.define({
      name: 'weak-writes',
      encode: encodeUse,
      decode: decodeUse,
      isAnnounced: false,
      isPolled: () => false,
    });
  }

  /**
   * The highest watermark of any purge that went ahead without an unreachable member. It is undefined until this node
   * has learned that the cluster has had an eventual write; from then on no purge skips a member, so the value is
   * final.
   */
  get passed(): number | undefined {
    const use = this.value.known;
    return use?.isUsed === true ? use.passed : undefined;
  }

  /**
   * Records in a cluster-wide register, in the background, that this node has made an eventual write. From then on,
   * tombstone purges wait for every member.
   */
  announce(): void {
    if (this.isAnnouncing) return;
    this.isAnnouncing = true;
    this.jobs.job({ name: 'weak-writes', isDetached: true }, async (job) => {
      while (this.passed === undefined) {
        await this.change(({ passed }) => ({ isUsed: true, passed }));
        await job.sleep(retryMs.UPKEEP);
      }
    });
  }

  /**
   * Returns whether a tombstone purge up to the timestamp `floor` may go ahead without unreachable members that are not
   * replicas of the purged slots. It may only if the cluster has never had an eventual write.
   */
  async mayPass(floor: number): Promise<boolean> {
    if (this.passed !== undefined) return false;
    const use = await this.change(({ passed }) => ({ isUsed: false, passed: Math.max(passed, floor) }));
    return use?.isUsed === false;
  }

  /**
   * Applies `next` to the register that records whether the cluster has had an eventual write. Once `isUsed` is set,
   * the register is left unchanged. Resolves to the register's content, or to undefined if the write failed.
   */
  private async change(next: (use: Use) => Use): Promise<Use | undefined> {
    try {
      return await this.value.change((use) => (use.isUsed ? use : next(use)));
    } catch (thrown) {
      if (thrown instanceof CommandError) return undefined;
      throw thrown;
    }
  }
}

function encodeUse({ isUsed, passed }: Use): Uint8Array {
  const bytes = new Uint8Array(9);
  bytes[0] = Number(isUsed);
  writeU64(bytes, 1, passed);
  return bytes;
}

function decodeUse(bytes: Uint8Array | undefined): Use {
  return bytes === undefined ? { isUsed: false, passed: 0 } : { isUsed: bytes[0] !== 0, passed: readU64(bytes, 1) };
}
