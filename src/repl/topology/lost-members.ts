/**
 * Keeps the members of a lost data centre away from this node. Such a member may only have been cut off, and may have
 * gone on with a history of its own: later topology documents, higher ballots, even new members. Nothing of that must
 * reach the survivors, so the bus refuses it in the handshake.
 *
 * The topology document lists the lost members. Before that document can be chosen, each survivor *fences* them, which
 * it records in the durable value `lost-members`: their identities, separated by spaces.
 *
 * Invariant: a member that was fenced or listed once is refused for ever.
 */

import { textOf, utf8 } from '../../util/bytes.ts';
import type { Admission } from '../../cluster/bus-meeting.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { TopologyKeeper } from './topology-keeper.ts';

const LOST_MEMBERS = 'lost-members';

export class LostMembers {
  private readonly values: DurableValues;
  private readonly keeper: Pick<TopologyKeeper, 'topology' | 'nameOf'>;
  private readonly fenced: Set<NodeName>;

  constructor(values: DurableValues, keeper: LostMembers['keeper']) {
    this.values = values;
    this.keeper = keeper;
    const stored = values.getValue(LOST_MEMBERS);
    this.fenced = new Set(stored === undefined ? [] : textOf(stored).split(' '));
  }

  has(name: NodeName): boolean {
    return this.fenced.has(name) || this.keeper.topology?.lost.some(({ identity }) => identity === name) === true;
  }

  /** Refuses these nodes from now on. Resolves when that is durable. The caller must close their connections. */
  fence(names: readonly NodeName[]): Promise<void> {
    for (const name of names) this.fenced.add(name);
    return this.values.setValue(LOST_MEMBERS, utf8([...this.fenced].join(' ')));
  }

  /**
   * Decides how the bus treats a node that connects. After a data centre has been declared lost, a node that claims to
   * be in this cluster but is not in the topology is `unknown`, because it may have joined the lost members' side. A
   * node that has just joined the surviving side is admitted as soon as the topology that lists it arrives here.
   */
  admission(name: NodeName, clusterId: string | undefined): Admission {
    const { topology } = this.keeper;
    if (this.has(name)) return 'lost';
    if (topology === undefined) return 'guest';
    if (topology.members.some(({ identity }) => identity === name)) return 'member';
    const hasLost = this.fenced.size > 0 || topology.lost.length > 0;
    return hasLost && clusterId === topology.clusterId ? 'unknown' : 'guest';
  }

  /**
   * Returns the topology's voters without those that this node refuses because their data centre is being declared
   * lost.
   */
  surviving(voters: Replicas): Replicas {
    if (this.fenced.size === 0) return voters;
    const survives = (id: number): boolean => !this.fenced.has(this.keeper.nameOf(id));
    return { current: voters.current.filter(survives), incoming: voters.incoming.filter(survives) };
  }
}
