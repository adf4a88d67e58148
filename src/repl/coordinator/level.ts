/**
 * The consistency levels: how many replicas, and which ones, must answer a plain read or an overwrite
 * (docs/consistency.md). Read-modify-write commands and transactions always need a majority. If their level asks for
 * more, they wait for the further replicas of every written row after the majority has accepted.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { ConsistencyLevel, Policy } from '../../cluster/policy.ts';
import { bitCount, isMajority, type Tally } from '../register/quorum.ts';

/** Returns one mask of the tally for each data centre, starting with this node's. */
export type Centres = (tally: Tally) => readonly number[];

/** Whether the replicas in `mask` satisfy the level. */
type Enough = (tally: Tally, mask: number, centres: Centres) => boolean;

interface Meaning {
  readonly isEnoughToRead: Enough;
  readonly isEnoughToWrite: Enough;
  /**
   * How the write quorum compares with a majority of this many replicas. With `fewer`, an overwrite is an eventual
   * write, sent without Paxos. With `more`, it waits for further replicas after the majority.
   */
  readonly writeNeeds: (owners: number) => 'fewer' | 'majority' | 'more';
  /** Explicit read and write quorums, if the level has them. A key with fewer replicas refuses the level. */
  readonly r?: number;
  readonly w?: number;
  /** Whether a read returns what it finds, without resolving a transaction's lock on the row. */
  readonly takesAnyCopy?: boolean;
}

export interface Level extends Meaning {
  readonly name: ConsistencyLevel | 'counts';
}

const aMajority: Enough = (tally, mask) => tally.isQuorum(mask);
const anyOwner: Enough = (tally, mask) => (mask & tally.currentMask) !== 0;

function alike(isEnough: Enough, writeNeeds: ReturnType<Meaning['writeNeeds']>): Meaning {
  return { isEnoughToRead: isEnough, isEnoughToWrite: isEnough, writeNeeds: () => writeNeeds };
}

/** Builds a level that reads from `r` replicas and writes to `w`. A count of 0 means a majority. */
function counted(r: number, w: number): Meaning {
  const soMany = (count: number): Enough => (count === 0 ? aMajority : (tally, mask) => hasCount(tally, mask, count));
  const writeNeeds: Meaning['writeNeeds'] = (owners) => {
    if (w > 0 && 2 * w <= owners) return 'fewer';
    return 2 * (w - 1) > owners ? 'more' : 'majority';
  };
  return { isEnoughToRead: soMany(r), isEnoughToWrite: soMany(w), writeNeeds, r, w };
}

const MEANINGS: Readonly<Record<ConsistencyLevel, Meaning>> = {
  // Single keys are linearizable.
  quorum: alike(aMajority, 'majority'),
  // Reads may be stale, and the last write wins.
  one: { ...alike(anyOwner, 'fewer'), takesAnyCopy: true },
  all: alike((tally, mask) => tally.isAll(mask), 'more'),
  // A read asks further replicas until one has all that this connection has read and written (reads/row-reader.ts).
  session: alike(anyOwner, 'fewer'),
  // Sloppy quorum: a stored hint counts as a replica, and reads use the replicas that answer (eventual/).
  available: {
    ...alike(aMajority, 'fewer'),
    isEnoughToRead: (tally, mask) => isMajority(mask, tally.currentMask),
    takesAnyCopy: true,
  },
  'local-quorum': alike(
    (tally, mask, centres) => isMajority(mask, centres(tally)[0] ?? 0) || tally.isQuorum(mask),
    'fewer',
  ),
  'each-quorum': alike(
    (tally, mask, centres) => centres(tally).every((centre) => centre === 0 || isMajority(mask, centre)),
    'more',
  ),
};

const levels = new Map(
  Object.entries(MEANINGS).map(([name, meaning]): [string, Level] => [
    name,
    { name: name as ConsistencyLevel, ...meaning },
  ]),
);

export const QUORUM = levelNamed('quorum') as Level;
export const ONE = levelNamed('one') as Level;

/** Looks up a level by its lower-case name. */
export function levelNamed(name: string): Level | undefined {
  return levels.get(name);
}

/** Builds a level from explicit read and write quorums. An omitted count means a majority. */
export function levelOfCounts(r: number | undefined, w: number | undefined): Level {
  return { name: 'counts', ...counted(r ?? 0, w ?? 0) };
}

/**
 * Returns the level that a policy specifies, if any. A level that only a later release knows is treated as `all`, which
 * satisfies it whatever it means.
 */
export function levelOfPolicy(policy: Policy | undefined): Level | undefined {
  if (policy === undefined) return undefined;
  if (policy.r !== undefined || policy.w !== undefined) return levelOfCounts(policy.r, policy.w);
  return policy.level === undefined ? undefined : (levels.get(policy.level) ?? levels.get('all'));
}

export function levelText({ name, r = 0, w = 0 }: Level): string {
  if (name !== 'counts') return name;
  return [r > 0 ? `r ${r}` : '', w > 0 ? `w ${w}` : ''].filter((part) => part !== '').join(' ');
}

/** Returns how many replicas a key must have for this level. Accepting fewer would be a silent downgrade. */
export function ownersAskedFor({ r = 0, w = 0 }: Level): number {
  return Math.max(r, w);
}

/** Whether a read at this level deletes an expired row before it replies. The deletion needs a majority. */
export function endsExpired(level: Level): boolean {
  return level === QUORUM || level.name === 'all';
}

/** Whether `mask` has `count` of the current replicas, or all of them if there are fewer. */
function hasCount(tally: Tally, mask: number, count: number): boolean {
  const present = mask & tally.currentMask;
  return bitCount(present) >= count || present === tally.currentMask;
}

/** Returns one mask of members for each data centre, starting with that of `self`. */
export function centresOf(tally: Tally, self: MemberId, centreOf: (id: MemberId) => string): readonly number[] {
  const own = centreOf(self);
  const masks = new Map<string, number>([[own, 0]]);
  for (const id of tally.members) {
    const centre = centreOf(id);
    masks.set(centre, (masks.get(centre) ?? 0) | tally.bitOf(id));
  }
  const [first = 0, ...others] = masks.values();
  return [first, ...others.filter((mask) => mask !== 0)];
}
