/**
 * Handles a *late hint*: the hint of an eventual write that its target refuses, because the target has promised a
 * higher ballot. Every replica makes such promises when it starts, and during a purge (purge/purge.ts). The hint may be
 * the only copy of the write, so it cannot simply be dropped. The first case that matches applies:
 *
 * ```
 * at or below the purge watermark,      Dropped. It was delivered before, and comes from a restored copy of this
 *   and no purge has skipped this node  node's data.
 * the row is absent, and a purge        Put into the ledger. The row may have been deleted later, and its tombstone
 *   may have skipped this node          removed (wiring/purge/weak-writes.ts).
 * the row has a later write             Dropped. The write has lost, as it would have if it had arrived in time.
 * the row is locked                     Tried again later.
 * otherwise                             Written at a quorum, under a new version.
 * ```
 *
 * The row's modification version, which changes only when the value is written, decides which write is later. The row's
 * ordinary version would not do, because the no-op writes of repair and of slot moves give an old value a newer
 * version.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { LateHint } from './hints.ts';
import type { Ledger } from '../eventual/ledger.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { ceilingVersion, compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { WATERMARKS } from '../purge/purge.ts';
import type { Peers } from '../../cluster/peers.ts';

const TIMEOUT_MS = 2_000;

export interface LateHintsOptions {
  readonly coordinator: Pick<Coordinator, 'changeHead' | 'nowMs'>;
  readonly env: Pick<Env, 'clock' | 'log'>;
  /** See wiring/purge/weak-writes.ts. */
  readonly weakWrites: { readonly passed: number | undefined; announce(): void };
  readonly ledger: Ledger;
  readonly peers: Pick<Peers, 'call'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'replicas' | 'isHealthy'>;
  /** Returns the slot's purge watermark at this node: the timestamp at or below which tombstones count as absent. */
  floorOf(slot: number): number;
}

export class LateHints {
  private readonly options: LateHintsOptions;

  constructor(options: LateHintsOptions) {
    this.options = options;
  }

  /**
   * Applies or discards the hint of an eventual write that `target` has refused as too old. Calls `done` once, with
   * false if the hint must be tried again.
   */
  bring(target: MemberId, hint: LateHint, done: (isDone: boolean) => void): void {
    const { floorOf, weakWrites } = this.options;
    weakWrites.announce();
    const { passed } = weakWrites;
    if (passed === undefined) {
      done(false);
      return;
    }
    if (hint.version.stamp <= passed) {
      this.write(hint, passed, done);
      return;
    }
    const slot = slotOfRow(hint.row);
    const judge = (floor: number | undefined): void => {
      if (floor === undefined) done(false);
      else if (hint.version.stamp <= Math.max(floor, floorOf(slot))) done(true);
      else this.write(hint, passed, done);
    };
    this.askFloor(target, slot, judge);
  }

  /**
   * Resolves to the slot's purge watermark if that purge has waited for this node, and otherwise to 0. This node has
   * delivered all writes up to the result, even if a restored copy of its data still contains them. Resolves to
   * undefined if the watermark cannot be found out now.
   */
  async deliveredUpTo(slot: number): Promise<number | undefined> {
    const { view, floorOf, weakWrites } = this.options;
    weakWrites.announce();
    const { passed } = weakWrites;
    if (passed === undefined) return undefined;
    const replica = view.replicas(slot).current.find((id) => id !== view.self && view.isHealthy(id)) ?? view.self;
    const told = await new Promise<number | undefined>((resolve) => this.askFloor(replica, slot, resolve));
    if (told === undefined) return undefined;
    const floor = Math.max(told, floorOf(slot));
    return floor > passed ? floor : 0;
  }

  /** Asks another replica for the slot's purge watermark. If `target` is this node, the answer is 0. */
  private askFloor(target: MemberId, slot: number, judge: (floor: number | undefined) => void): void {
    const { peers, view } = this.options;
    if (target === view.self) {
      judge(0);
      return;
    }
    const slots = [{ from: slot, end: slot + 1 }];
    peers.call(target, WATERMARKS, slots, { timeoutMs: TIMEOUT_MS }, (floors) => judge(floors?.[0]));
  }

  private write(hint: LateHint, passed: number, done: (isDone: boolean) => void): void {
    const { row, version, state } = hint;
    const { coordinator } = this.options;
    const change = (found: Uint8Array | undefined): { state: Uint8Array | undefined; reply: Outcome } => {
      const result = outcomeOf(version, found, passed);
      return { state: result === 'written' ? state : found, reply: result };
    };
    coordinator.changeHead(row, change, coordinator.nowMs() + TIMEOUT_MS, (outcome) => {
      if (outcome.kind === 'done' && outcome.reply === 'passed') this.discard(hint, passed);
      done(outcome.kind === 'done' && outcome.reply !== 'locked');
    });
  }

  private discard({ row, version, state }: LateHint, passed: number): void {
    const { env, ledger } = this.options;
    if (ledger.has(row, version)) return;
    ledger.add({ row, version, newer: ceilingVersion(passed), level: 'hint', atMs: env.clock.wallMs(), state });
    env.log.warn('discarded a delayed write below quorum, because its key may have been deleted since; see KV.LEDGER');
  }
}

type Outcome = 'written' | 'lost' | 'locked' | 'passed';

/**
 * Decides what becomes of a delayed eventual write with this version, given the row's current state `found`. If the row
 * is absent and the write is not newer than `passed`, a purge may have removed a later deletion, so the write must not
 * be applied.
 */
function outcomeOf(version: Version, found: Uint8Array | undefined, passed: number): Outcome {
  if (found === undefined) return version.stamp <= passed ? 'passed' : 'written';
  const { modified, lock } = decodeRowState(found);
  if (compareVersions(modified, version) >= 0) return 'lost';
  return lock === undefined ? 'written' : 'locked';
}
