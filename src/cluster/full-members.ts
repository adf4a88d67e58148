/**
 * Knows whose disks are full, and which slots can therefore take no more data. Such a slot is *closed*: clients may read
 * and delete its keys, as under etcd's NOSPACE alarm (docs/design/replica.md#full-disks).
 */

import type { ClusterView } from './cluster-view.ts';
import type { MemberId } from './member.ts';
import type { Replicas } from './replicas.ts';
import { stretchesOf } from './slot-stretches.ts';
import type { NodeName } from './swim-message.ts';

export class FullMembers {
  private readonly view: Pick<ClusterView, 'topology' | 'nameOf' | 'isHealthy'>;
  private readonly names = new Set<NodeName>();

  constructor(view: FullMembers['view']) {
    this.view = view;
  }

  get isAny(): boolean {
    return this.names.size > 0;
  }

  note(name: NodeName, isFull: boolean): void {
    if (isFull) this.names.add(name);
    else this.names.delete(name);
  }

  has(id: MemberId): boolean {
    return this.names.has(this.view.nameOf(id));
  }

  /**
   * Returns the full replicas that close the slot, or none if it is open. Without a slot, it returns those of any closed
   * slot. With `isWeak`, one replica with room is enough.
   */
  closing(slot: number | undefined, isWeak = false): readonly MemberId[] {
    const slots = this.view.topology?.slots ?? [];
    const entries = slot === undefined ? stretchesOf(slots).map(({ entry }) => entry) : slots.slice(slot, slot + 1);
    const closed = entries.find(({ replicas }) => this.isClosed(replicas, isWeak));
    return closed?.replicas.current.filter((id) => this.has(id)) ?? [];
  }

  /** Where too few replicas are reachable, a write fails for that reason, whatever their disks are like. */
  private isClosed({ current }: Replicas, isWeak: boolean): boolean {
    const needed = isWeak ? 1 : Math.floor(current.length / 2) + 1;
    const reachable = current.filter((id) => this.view.isHealthy(id));
    return reachable.length >= needed && reachable.filter((id) => !this.has(id)).length < needed;
  }
}
