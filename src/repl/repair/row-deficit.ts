/**
 * Estimates, for INFO, how many rows this node lacks in slots that are moving to it or have not been compared yet. The
 * estimate is another replica's row count minus this node's, slot by slot. Replicas keep these counts in memory, so the
 * estimate is cheap to refresh every second. It does not include rows that this node has in an older version.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { ANY_DATABASE, slotRanges, COUNT } from '../replica/slot-list.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Jobs } from '../../util/jobs.ts';

const TICK_MS = 1_000;
const TIMEOUT_MS = 900;

/** Counting more slots at once would hold up the clients of both nodes. */
const SLOTS_AT_ONCE = 2_048;

export interface RowDeficitOptions {
  readonly jobs: Pick<Jobs, 'every'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  readonly peers: Pick<Peers, 'ask'>;
  /** Returns the slots in which this node may lack rows, in ascending order. */
  slots(): readonly number[];
}

export class RowDeficit {
  private readonly options: RowDeficitOptions;
  /** The latest estimate of how many rows this node lacks. */
  total = 0;

  constructor(options: RowDeficitOptions) {
    this.options = options;
    options.jobs.every({ name: 'row-deficit', intervalMs: TICK_MS, isDetached: true }, () => this.count());
  }

  private async count(): Promise<void> {
    const parts = await Promise.all([...this.byReplica()].map(([replica, slots]) => this.lackingOf(replica, slots)));
    this.total = parts.reduce((sum, part) => sum + part, 0);
  }

  /**
   * Picks for each slot another reachable replica that can count its rows, and returns the slots grouped by that
   * replica.
   */
  private byReplica(): Map<MemberId, number[]> {
    const { view, slots } = this.options;
    const byReplica = new Map<MemberId, number[]>();
    const entries = view.topology?.slots ?? [];
    let replicas: readonly MemberId[] | undefined;
    let other: MemberId | undefined;
    for (const slot of slots()) {
      // Most slots have the replicas of the one before them.
      if (entries[slot]?.replicas.current !== replicas) {
        replicas = entries[slot]?.replicas.current;
        other = replicas?.find((id) => id !== view.self && view.isHealthy(id));
      }
      if (other === undefined) continue;
      const known = byReplica.get(other);
      if (known === undefined) byReplica.set(other, [slot]);
      else known.push(slot);
    }
    return byReplica;
  }

  private async lackingOf(replica: MemberId, slots: readonly number[]): Promise<number> {
    let lacking = 0;
    for (let at = 0; at < slots.length; at += SLOTS_AT_ONCE)
      lacking += await this.lackingIn(replica, slots.slice(at, at + SLOTS_AT_ONCE));
    return lacking;
  }

  private async lackingIn(replica: MemberId, slots: readonly number[]): Promise<number> {
    const [there, here] = await Promise.all([this.ask(replica, slots), this.ask(this.options.view.self, slots)]);
    if (there === undefined) return 0;
    // `here` is undefined while this node is still deleting rows from an earlier time when it owned one of the slots.
    // This node's counts are then taken as 0.
    return there.reduce((sum, count, at) => sum + Math.max(0, count - (here?.[at] ?? 0)), 0);
  }

  /** Asks a replica for the number of live rows in each slot. Resolves to undefined if it does not answer. */
  private ask(replica: MemberId, slots: readonly number[]): Promise<readonly number[] | undefined> {
    const request = { slots: slotRanges(slots), database: ANY_DATABASE, bySlot: true };
    return this.options.peers.ask(replica, COUNT, request, { timeoutMs: TIMEOUT_MS });
  }
}
