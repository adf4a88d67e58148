/**
 * Which node runs the transaction of a lock, and whether to wait for it. A wrong answer costs time or one more attempt of
 * that transaction, never a write: whoever gives up still has to win its lane.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { actorOf, memberWithActor } from '../../keyspace/versions/version.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';

export class LockHolders {
  private readonly view: Pick<ClusterView, 'topology' | 'isHealthy'>;
  private readonly own: Pick<Coordinator, 'actor' | 'earlierStamp'>;
  /** When each actor last came into reach, by the wall clock. */
  private readonly reachedMs = new Map<number, number>();

  constructor(view: LockHolders['view'], own: LockHolders['own']) {
    this.view = view;
    this.own = own;
  }

  reached(name: NodeName, wallMs: number): void {
    this.reachedMs.set(actorOf(name), wallMs);
  }

  /** undefined: it is no member. */
  nodeOf({ id }: RowLock): MemberId | undefined {
    return memberWithActor(this.view.topology, id.actor);
  }

  /** Whether the node is out of reach, or has been since the transaction began: a node that starts knows nothing of it. */
  isGone(lock: RowLock): boolean {
    const { actor, stamp } = lock.id;
    if (actor === this.own.actor) return stamp <= this.own.earlierStamp;
    const node = this.nodeOf(lock);
    return node === undefined || !this.view.isHealthy(node) || msOfStamp(stamp) < (this.reachedMs.get(actor) ?? 0);
  }
}
