/** Says why members cannot take part in a quorum. */

import type { Member } from '../../cluster/member.ts';
import { aboutOf } from '../../cluster/membership.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { ClusterBase } from '../../kernel/kernel.ts';

/** An error stays short enough for a line of a log. */
const MAX_NAMED = 6;

type Trouble = readonly [text: string, applies: (member: Member, cluster: ClusterBase) => boolean];

function toldBy({ identity }: Member, { membership }: ClusterBase): ReturnType<typeof aboutOf> {
  return aboutOf(membership.get(identity)?.about ?? '');
}

/** The first that applies is named, since what a silent member has gossiped may be out of date. */
const TROUBLES: readonly Trouble[] = [
  ['is silent', ({ id }, { keeper }) => !keeper.isHealthy(id)],
  ['is recovering', (member, cluster) => toldBy(member, cluster).isRecovering === true],
  ['is full', (member, cluster) => toldBy(member, cluster).isFull === true],
  ['is slow', ({ id }, { keeper }) => keeper.isLate(id)],
];

/** Returns a text such as `10.0.0.2:6379 is silent, 10.0.0.3:6379 is full`, which is empty if all members are well. */
export function troublesIn(cluster: ClusterBase): string {
  const texts = (cluster.keeper.topology?.members ?? []).flatMap((member) => {
    const trouble = TROUBLES.find(([, applies]) => applies(member, cluster));
    return trouble === undefined ? [] : [`${formatHostPort(member)} ${trouble[0]}`];
  });
  // The shards of a machine have one address.
  const distinct = [...new Set(texts)];
  const more = distinct.length > MAX_NAMED ? [`and ${distinct.length - MAX_NAMED} more`] : [];
  return [...distinct.slice(0, MAX_NAMED), ...more].join(', ');
}
