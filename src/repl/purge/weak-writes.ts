/**
 * Whether the cluster has writes below quorum. Of such a write a hint may be the only copy, and any member may keep it, so a
 * purge (purge.ts) must wait for every member. Without them it waits for the owners alone. One register decides:
 *
 * ```
 * a member writes below quorum ─▶ sets `isUsed`, for good; tries until it can
 * a purge would pass a member  ─▶ `isUsed`: it waits;  else `passed` rises to its floor
 * ```
 *
 * The write does not wait for the register, since it must succeed without a majority. So the cluster's very first ones may be
 * passed, if their member is cut off before it can tell; late-hints.ts knows them by `passed`, which stands still once `isUsed` is set.
 *
 * Row "weak-writes" of the system database, a string: `u8 isUsed | u64 BE passed`. No row: neither.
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
  /** The highest floor that has passed a member; undefined: this node has not seen `isUsed` set, so it may still rise. */
  passed: number | undefined = undefined;
  private readonly options: WeakWritesOptions;
  private isAnnouncing = false;
  private isClosed = false;

  constructor(options: WeakWritesOptions) {
    this.options = options;
  }

  /** This node writes below quorum, or has. */
  announce(): void {
    if (this.isAnnouncing) return;
    this.isAnnouncing = true;
    void this.setUsed();
  }

  /** Whether a purge with this floor may go on without members that own none of its slots. */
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

  /** Changes the register unless `isUsed` is set. What it holds then; undefined: not known. */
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
