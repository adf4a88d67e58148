/** Says why members cannot take part in a quorum. */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type About, aboutOf } from '../../cluster/membership.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { ClusterBase } from '../../kernel/kernel.ts';

/** An error stays short enough for a line of a log. */
const MAX_NAMED = 6;

type Trouble = readonly [text: string, applies: (about: About, id: MemberId, view: ClusterView) => boolean];

/** The first that applies is named, since what a silent member has gossiped may be out of date. */
const TROUBLES: readonly Trouble[] = [
  ['is silent', (_, id, view) => !view.isHealthy(id)],
  ['has a wrong clock', ({ hasWrongClock }) => hasWrongClock === true],
  ['is recovering', ({ isRecovering }) => isRecovering === true],
  ['is full', ({ isFull }) => isFull === true],
  ['is slow', (_, id, view) => view.isLate(id)],
];

/** Returns a text such as `10.0.0.2:6379 is silent, 10.0.0.3:6379 is full`, which is empty if all members are well. */
export function troublesIn({ keeper, membership }: ClusterBase): string {
  const texts = (keeper.topology?.members ?? []).flatMap((member) => {
    const about = aboutOf(membership.get(member.identity)?.about ?? '');
    const trouble = TROUBLES.find(([, applies]) => applies(about, member.id, keeper));
    return trouble === undefined ? [] : [`${formatHostPort(member)} ${trouble[0]}`];
  });
  // The shards of a machine have one address.
  const distinct = [...new Set(texts)];
  const more = distinct.length > MAX_NAMED ? [`and ${distinct.length - MAX_NAMED} more`] : [];
  return [...distinct.slice(0, MAX_NAMED), ...more].join(', ');
}
