/**
 * Records whether the cluster has ever had an eventual write, which is a write below quorum. A hint may be the only
 * copy of such a write, and any member may store that hint. So once there has been an eventual write, a purge
 * (purge.ts) must wait for every member. Until then a purge waits only for the replicas. One register, with the fields
 * `isUsed` and `passed`, decides which case applies:
 *
 * ```
 * a member makes an eventual write   It sets `isUsed` permanently, and retries until that succeeds.
 * a purge wants to skip a member     If `isUsed` is set, it waits. Otherwise it raises `passed` to its watermark.
 * ```
 *
 * An eventual write does not wait for the register to be updated, because the write must succeed without a majority. So
 * a purge may skip a member that was partitioned before it could report the cluster's first eventual writes.
 * handoff/late-hints.ts recognises those writes by comparing their timestamps with `passed`, which no longer changes
 * once `isUsed` is set.
 *
 * The register is the string "weak-writes" in the system database: `u8 isUsed | u64 BE passed`. If it does not exist,
 * both are 0.
 */

import { utf8 } from '../../util/bytes.ts';
import { readU64, writeU64 } from '../../cluster/big-endian.ts';
import { sleep, type Timers } from '../../env/env.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { RowChange } from '../coordinator/row-tasks.ts';
import { decodeRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';

const KEY = utf8('weak-writes');
const ROW = rowNameOf(SYSTEM_DATABASE, KEY, 0, KEY.length);

const TIMEOUT_MS = 2_000;
const RETRY_MS = 500;

interface Use {
  readonly isUsed: boolean;
  readonly passed: number;
}

export interface WeakWritesOptions {
  readonly timers: Pick<Timers, 'after'>;
  readonly coordinator: Pick<Coordinator, 'change' | 'nowMs'>;
}

export class WeakWrites {
  /**
   * The highest purge watermark of any tombstone purge that went ahead without an unreachable member. It is undefined
   * until this node has learned that the cluster has had an eventual write; from then on no purge skips a member, so
   * the value is final.
   */
  passed: number | undefined = undefined;
  private readonly options: WeakWritesOptions;
  private isAnnouncing = false;
  private isClosed = false;

  constructor(options: WeakWritesOptions) {
    this.options = options;
  }

  /**
   * Records in a cluster-wide register, in the background, that this node has made an eventual write. From then on,
   * tombstone purges wait for every member.
   */
  announce(): void {
    if (this.isAnnouncing) return;
    this.isAnnouncing = true;
    void this.setUsed();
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

  close(): void {
    this.isClosed = true;
  }

  private async setUsed(): Promise<void> {
    while (!this.isClosed && this.passed === undefined) {
      const use = await this.change(({ passed }) => ({ isUsed: true, passed }));
      if (use === undefined) await sleep(this.options.timers, RETRY_MS);
    }
  }

  /**
   * Applies `next` to the register that records whether the cluster has had an eventual write. Once `isUsed` is set,
   * the register is left unchanged. Resolves to the register's content, or to undefined if the write failed.
   */
  private change(next: (use: Use) => Use): Promise<Use | undefined> {
    const { coordinator } = this.options;
    const change: RowChange<Use> = (found, modified) => {
      const before = decodeUse(found);
      if (before.isUsed) return { state: found, reply: before };
      const use = next(before);
      const value = new Uint8Array(9);
      value[0] = Number(use.isUsed);
      writeU64(value, 1, use.passed);
      return { state: encodeRowState({ type: rowType.STRING, expiresAtMs: 0, modified, value }), reply: use };
    };
    return new Promise((resolve) => {
      coordinator.change(ROW, change, coordinator.nowMs() + TIMEOUT_MS, (outcome) => {
        const use = outcome.kind === 'done' ? outcome.reply : undefined;
        if (use?.isUsed === true) this.passed = use.passed;
        resolve(use);
      });
    });
  }
}

function decodeUse(state: Uint8Array | undefined): Use {
  if (state === undefined) return { isUsed: false, passed: 0 };
  const { value } = decodeRowState(state);
  return { isUsed: value[0] !== 0, passed: readU64(value, 1) };
}
