/**
 * The consistency levels: how many replicas, and which ones, must answer a plain read or an overwrite
 * (docs/consistency.md). Read-modify-write commands and transactions always need a majority. If their level asks for
 * more, they wait for the further replicas of every written row after the majority has accepted.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { ConsistencyLevel, Policy } from '../../schema/policy.ts';
import { bitCount, isMajority, type Tally } from '../register/quorum.ts';

/**
 * Groups a slot's replicas by data centre, and returns each group as a bit mask. This node's data centre comes first.
 */
export type Centres = (tally: Tally) => readonly number[];

/** Whether the replicas in `mask` satisfy the level. */
type Enough = (tally: Tally, mask: number, centres: Centres) => boolean;

interface Meaning {
  readonly isEnoughToRead: Enough;
  readonly isEnoughToWrite: Enough;
  /**
   * Says whether a write at this level needs fewer replicas than a majority of `replicas`, exactly a majority, or more.
   * With `fewer`, an overwrite is an eventual write, which is sent without Paxos. With `more`, the write waits for
   * further replicas after the majority has accepted.
   */
  readonly writeNeeds: (replicas: number) => 'fewer' | 'majority' | 'more';
  /**
   * The numbers of replicas that must answer a read (`r`) and a write (`w`), if the level states them explicitly. A
   * command is refused if its key has fewer replicas than that.
   */
  readonly r?: number;
  readonly w?: number;
  /** Whether a read returns what it finds, without resolving a transaction's lock on the row. */
  readonly takesAnyCopy?: boolean;
}

export interface Level extends Meaning {
  readonly name: ConsistencyLevel | 'counts';
}

const aMajority: Enough = (tally, mask) => tally.isQuorum(mask);
const anyReplica: Enough = (tally, mask) => (mask & tally.currentMask) !== 0;

function alike(isEnough: Enough, writeNeeds: ReturnType<Meaning['writeNeeds']>): Meaning {
  return { isEnoughToRead: isEnough, isEnoughToWrite: isEnough, writeNeeds: () => writeNeeds };
}

/** Builds a level that reads from `r` replicas and writes to `w`. A count of 0 means a majority. */
function counted(r: number, w: number): Meaning {
  const soMany = (count: number): Enough => (count === 0 ? aMajority : (tally, mask) => hasCount(tally, mask, count));
  const writeNeeds: Meaning['writeNeeds'] = (replicas) => {
    if (w > 0 && 2 * w <= replicas) return 'fewer';
    return 2 * (w - 1) > replicas ? 'more' : 'majority';
  };
  return { isEnoughToRead: soMany(r), isEnoughToWrite: soMany(w), writeNeeds, r, w };
}

const MEANINGS: Readonly<Record<ConsistencyLevel, Meaning>> = {
  // At `quorum`, reads and writes of a single key are linearizable.
  quorum: alike(aMajority, 'majority'),
  // At `one`, reads may be stale, and the last write wins.
  one: { ...alike(anyReplica, 'fewer'), takesAnyCopy: true },
  all: alike((tally, mask) => tally.isAll(mask), 'more'),
  // At `session`, a read asks further replicas until it finds a version at least as new as those that this connection
  // has read and written (reads/row-reader.ts).
  session: alike(anyReplica, 'fewer'),
  // `available` is a sloppy quorum: a stored hint counts as a replica's acknowledgement of a write, and a read uses
  // whichever replicas answer (eventual/).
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
 * Returns the consistency level that a policy specifies, or undefined if it specifies none. A level that only a later
 * release knows is treated as `all`, which is at least as strong as any level.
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

/**
 * Returns how many replicas a key must have for this level, or 0 if the level states no explicit counts. Serving a key
 * with fewer replicas would silently weaken the level.
 */
export function replicasAskedFor({ r = 0, w = 0 }: Level): number {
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

/**
 * Groups a slot's replicas by data centre, and returns each group as a bit mask. The data centre of `self` comes first.
 */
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
