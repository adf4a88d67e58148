/**
 * Levels of consistency of plain reads and overwrites (DESIGN.md, section 8): how many owners must answer, and which.
 * Changes that look at the old value, changes of several rows and EXEC always need a majority; a level above that is
 * waited for after the majority, for every row that was written.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { ConsistencyLevel, Policy } from '../../cluster/policy.ts';
import { bitCount, isMajority, type Tally } from '../register/quorum.ts';

/** The members of each data centre, as masks of a tally; this node's first. */
export type Centres = (tally: Tally) => readonly number[];

/** Whether the owners in `mask` are enough. */
type Enough = (tally: Tally, mask: number, centres: Centres) => boolean;

interface Meaning {
  readonly isEnoughToRead: Enough;
  readonly isEnoughToWrite: Enough;
  /**
   * What a write of a key with so many owners needs, beside a majority. `fewer`: it is sent to the owners without a PREPARE; `more`: they are
   * waited for after the majority.
   */
  readonly writeNeeds: (owners: number) => 'fewer' | 'majority' | 'more';
  /** Owners to read from and to write to, where it names numbers: a key with fewer refuses it. */
  readonly r?: number;
  readonly w?: number;
  /** A read shows what it finds, without asking what became of a transaction that has locked the row. */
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

/** `r` owners to read and `w` to write; 0: a majority. */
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
  // What is read may be old, and an overwrite gives way to a newer one.
  one: { ...alike(anyOwner, 'fewer'), takesAnyCopy: true },
  all: alike((tally, mask) => tally.isAll(mask), 'more'),
  // An owner that has all that this connection has read and written, else more of them (row-reader.ts).
  session: alike(anyOwner, 'fewer'),
  // A kept hint stands in for an owner, and reads take what answers (level-run.ts).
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

/** The level with this name in lower case; undefined: there is none. */
export function levelNamed(name: string): Level | undefined {
  return levels.get(name);
}

/** Explicit numbers of owners; undefined where not given. */
export function levelOfCounts(r: number | undefined, w: number | undefined): Level {
  return { name: 'counts', ...counted(r ?? 0, w ?? 0) };
}

/** The level that a policy asks for; undefined: it does not say. One that only a later release knows is met by all owners, whatever it means. */
export function levelOfPolicy(policy: Policy | undefined): Level | undefined {
  if (policy === undefined) return undefined;
  if (policy.r !== undefined || policy.w !== undefined) return levelOfCounts(policy.r, policy.w);
  return policy.level === undefined ? undefined : (levels.get(policy.level) ?? levels.get('all'));
}

export function levelText({ name, r = 0, w = 0 }: Level): string {
  if (name !== 'counts') return name;
  return [r > 0 ? `r ${r}` : '', w > 0 ? `w ${w}` : ''].filter((part) => part !== '').join(' ');
}

/** The owners that a key must have for this level: fewer would be a silent downgrade. */
export function ownersAskedFor({ r = 0, w = 0 }: Level): number {
  return Math.max(r, w);
}

/** Whether a reader that meets a row past its deadline deletes it before it replies: that takes a majority. */
export function endsExpired(level: Level): boolean {
  return level === QUORUM || level.name === 'all';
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
