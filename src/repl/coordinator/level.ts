/**
 * Levels of consistency of plain reads and overwrites (DESIGN.md, section 8): how many owners must answer, and which.
 * Changes that look at the old value, changes of several rows and EXEC always need a majority; a level above that is
 * waited for after the majority, for every row that was written.
 *
 * ```
 * quorum        a majority; single keys are linearizable
 * one           one owner; what is read may be old, and an overwrite gives way to a newer one
 * all           every owner
 * counts        r owners to read, w owners to write; a w above a majority waits for them after the majority
 * session       one owner that has all that this connection has read and written, else a quorum
 * available     a majority, where a kept hint stands in for an owner; reads take what answers
 * local-quorum  a majority of the owners in the data centre of this node
 * each-quorum   a majority of the owners in each data centre
 * ```
 */

import { unreachable } from '../../assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type ConsistencyLevel, LEVEL_NAMES, type Policy } from '../../cluster/policy.ts';
import { bitCount, isMajority, type Tally } from '../register/quorum.ts';

export interface Level {
  readonly name: ConsistencyLevel | 'counts';
  /** Owners to read from and to write to; 0: what the name says, `counts` a majority. */
  readonly r: number;
  readonly w: number;
}

const levels = new Map<string, Level>(LEVEL_NAMES.map((name) => [name, { name, r: 0, w: 0 }]));

export const QUORUM = levelNamed('quorum') as Level;
export const ONE = levelNamed('one') as Level;

/** The level with this name in lower case; undefined: there is none. */
export function levelNamed(name: string): Level | undefined {
  return levels.get(name);
}

/** Explicit numbers of owners; undefined where not given. */
export function levelOfCounts(r: number | undefined, w: number | undefined): Level {
  return { name: 'counts', r: r ?? 0, w: w ?? 0 };
}

/** The level that a policy asks for; undefined: it does not say. */
export function levelOfPolicy(policy: Policy | undefined): Level | undefined {
  if (policy === undefined) return undefined;
  if (policy.r !== undefined || policy.w !== undefined) return levelOfCounts(policy.r, policy.w);
  return policy.level === undefined ? undefined : levels.get(policy.level);
}

export function levelText(level: Level): string {
  if (level.name !== 'counts') return level.name;
  return [level.r > 0 ? `r ${level.r}` : '', level.w > 0 ? `w ${level.w}` : ''].filter((part) => part !== '').join(' ');
}

/** The owners that a key must have for this level: fewer would be a silent downgrade. */
export function ownersAskedFor({ r, w }: Level): number {
  return Math.max(r, w);
}

/** The members of each data centre, as masks of a tally; this node's first. */
export type Centres = (tally: Tally) => readonly number[];

/** Whether the owners in `mask` are enough to read at this level. */
export function isEnoughToRead(level: Level, tally: Tally, mask: number, centres: Centres): boolean {
  if (level.name === 'counts') return level.r === 0 ? tally.isQuorum(mask) : hasCount(tally, mask, level.r);
  if (level.name === 'available') return isMajority(mask, tally.currentMask);
  return isEnough(level.name, tally, mask, centres);
}

/** Whether the owners in `mask` are enough to write at this level. */
export function isEnoughToWrite(level: Level, tally: Tally, mask: number, centres: Centres): boolean {
  if (level.name === 'counts') return level.w === 0 ? tally.isQuorum(mask) : hasCount(tally, mask, level.w);
  return isEnough(level.name, tally, mask, centres);
}

/** Whether a write at this level need not reach a majority: then it is sent to the owners without a PREPARE. */
export function isBelowQuorum(level: Level, owners: number): boolean {
  if (level.name === 'counts') return level.w > 0 && 2 * level.w <= owners;
  return (
    level.name === 'one' || level.name === 'session' || level.name === 'available' || level.name === 'local-quorum'
  );
}

/** Whether a read shows what it finds, without asking what became of a transaction that has locked the row. */
export function takesAnyCopy({ name }: Level): boolean {
  return name === 'one' || name === 'available';
}

/** Whether more than a majority must have a write. */
export function isAboveQuorum(level: Level, owners: number): boolean {
  if (level.name === 'counts') return level.w > 0 && 2 * (level.w - 1) > owners;
  return level.name === 'all' || level.name === 'each-quorum';
}

function isEnough(name: ConsistencyLevel, tally: Tally, mask: number, centres: Centres): boolean {
  switch (name) {
    case 'one':
    case 'session':
      return (mask & tally.currentMask) !== 0;
    case 'all':
      return tally.isAll(mask);
    case 'quorum':
    case 'available':
      return tally.isQuorum(mask);
    case 'local-quorum':
      return isMajority(mask, centres(tally)[0] ?? 0) || tally.isQuorum(mask);
    case 'each-quorum':
      return centres(tally).every((centre) => centre === 0 || isMajority(mask, centre));
    default:
      return unreachable(name);
  }
}

/** As many of the present owners as asked for, or all if there are fewer. */
function hasCount(tally: Tally, mask: number, count: number): boolean {
  const present = mask & tally.currentMask;
  return bitCount(present) >= count || present === tally.currentMask;
}

/** Masks of the members of each data centre, that of `self` first. */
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
