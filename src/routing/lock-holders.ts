/**
 * Finds the node that runs a lock's transaction, and decides whether to wait for that node. A wrong decision costs time
 * or a retry, but never loses a write. That is because a node that stops waiting must still abort the transaction in
 * its transaction record.
 */

import type { ClusterView } from '../cluster/cluster-view.ts';
import type { MemberId } from '../cluster/member.ts';
import type { NodeName } from '../cluster/swim-message.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { msOfStamp } from '../keyspace/versions/hlc.ts';
import { actorOf } from '../keyspace/versions/version.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import { memberWithActor } from '../repl/register/actors.ts';
import { yieldsWhenLate } from '../repl/transactions/lock-lifetime.ts';
import type { Holders } from '../repl/transactions/lock-waiters.ts';
import { type Clock, stampMs } from '../env/env.ts';

/** A transaction seldom needs the disk of its own node, so it gets the time to commit although that disk lags. */
const LAGGING_DISK_GRACE_MS = 100;

export class LockHolders implements Holders {
  private readonly view: Pick<
    ClusterView,
    'topology' | 'isHealthy' | 'isLate' | 'isOnlyBehind' | 'hasLaggingDisk' | 'probe'
  >;
  private readonly own: Pick<Coordinator, 'actor' | 'earlierStamp'>;
  private readonly clock: Pick<Clock, 'wallMs' | 'stampMs'>;
  /** The stamp time at which each node last became reachable, keyed by the node id that its versions carry. */
  private readonly reachedMs = new Map<number, number>();

  constructor(view: LockHolders['view'], own: LockHolders['own'], clock: Pick<Clock, 'wallMs' | 'stampMs'>) {
    this.clock = clock;
    this.view = view;
    this.own = own;
  }

  reached(name: NodeName, atMs: number): void {
    this.reachedMs.set(actorOf(name), atMs);
  }

  /** Returns the member that runs the lock's transaction, or undefined if that node is no longer a member. */
  nodeOf({ id }: RowLock): MemberId | undefined {
    return memberWithActor(this.view.topology, id.actor);
  }

  /**
   * Whether the node that took the lock is late or unreachable now, or was unreachable at some time after the
   * transaction began. In the last case the node may have restarted, and so forgotten the transaction.
   */
  isGone(lock: RowLock): boolean {
    const { actor, stamp } = lock.id;
    if (actor === this.own.actor) return stamp <= this.own.earlierStamp;
    const node = this.nodeOf(lock);
    if (node === undefined || !this.view.isHealthy(node)) return true;
    // A node that is catching up ends its transactions in time, and its clients would starve if each were aborted.
    const isSlow = this.view.isLate(node) && !this.view.isOnlyBehind(node);
    const isSpared = isSlow && this.view.hasLaggingDisk(node) && this.ageMs(lock) < LAGGING_DISK_GRACE_MS;
    return (isSlow && !isSpared && yieldsWhenLate(lock)) || msOfStamp(stamp) < (this.reachedMs.get(actor) ?? 0);
  }

  ageMs({ id }: RowLock): number {
    return stampMs(this.clock) - msOfStamp(id.stamp);
  }

  probe(lock: RowLock): void {
    const node = this.nodeOf(lock);
    if (node !== undefined) this.view.probe(node);
  }
}
