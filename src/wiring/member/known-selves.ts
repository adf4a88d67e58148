/**
 * This node's former selves. Only the moment at which a namesake appears tells whether it is one, so the node remembers
 * them in the durable value `former-selves`: their identities, separated by spaces.
 */

import { namesakesOf } from '../../cluster/former-selves.ts';
import type { Member } from '../../cluster/member.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { ownersOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { newFormerSelves } from '../../repl/topology/healing-core.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { EMPTY, textOf, utf8 } from '../../util/bytes.ts';

const FORMER_SELVES = 'former-selves';

export class KnownSelves {
  /** Their entries in the document in force. */
  members: readonly Member[] = [];
  private readonly values: DurableValues;
  private readonly identity: string;
  private stored: string;
  /** For each former self, the first epoch in which this process knew of it. */
  private readonly epochs = new Map<string, number>();

  constructor(values: DurableValues, identity: string) {
    this.values = values;
    this.identity = identity;
    this.stored = textOf(values.getValue(FORMER_SELVES) ?? EMPTY);
  }

  follow(next: Topology, previous: Topology | undefined): void {
    const own = next.members.find(({ identity }) => identity === this.identity);
    const found = newFormerSelves(next, previous, this.identity);
    const isFormer = (member: Member): boolean => found.includes(member) || this.stored.includes(member.identity);
    this.members = own === undefined ? [] : namesakesOf(next.members, own).filter(isFormer);
    const names = this.members.map(({ identity }) => identity);
    for (const name of this.epochs.keys()) if (!names.includes(name)) this.epochs.delete(name);
    for (const name of names) if (!this.epochs.has(name)) this.epochs.set(name, next.epoch);
    if (names.join(' ') === this.stored) return;
    this.stored = names.join(' ');
    // If the value is lost, a node that has no slots yet finds its former selves again at its next start.
    this.values.setValue(FORMER_SELVES, utf8(this.stored)).catch(() => undefined);
  }

  /** Returns a former self that still counts as a replica or a voter. */
  countedIn({ slots, voters }: Topology): Member | undefined {
    if (this.members.length === 0) return undefined;
    const counted = new Set([...ownersOf(slots), ...distinctReplicas(voters)]);
    return this.members.find(({ id }) => counted.has(id));
  }

  /** Returns an epoch that a former self can have reached only beside this node, or undefined for any other member. */
  epochOf({ identity }: Member): number | undefined {
    return this.epochs.get(identity);
  }
}
