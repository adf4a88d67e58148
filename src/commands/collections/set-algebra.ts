/**
 * Operations on several sets: SINTER, SINTERCARD, SUNION, SDIFF and their STORE forms.
 *
 * All sets have their members in the same order, so sets of similar size are walked side by side. If one set is much
 * smaller, its members are looked up in the larger ones instead. Sets that are combined often are cached (set-bags.ts).
 */

import { VISITS } from './algebra-visits.ts';
import { EMPTY } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { type Elements, ELEMENT, eachStep } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from './bulks-reply.ts';
import { lastingElementsAt, SLICED_FROM } from './collection-row.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from './collection-steps.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { ALL_KEYS, rowAt } from '../key-row.ts';
import { inTicks } from './long-store.ts';
import { memberCopy, memberOf } from './member-key.ts';
import { clampToSafe, parseInt64 } from '../number.ts';
import { numberedKeys } from '../numkeys.ts';
import { optionName, syntaxError } from '../options.ts';
import { type Reply, SetReply } from '../reply.ts';
import { selectInBags } from './set-bags.ts';
import { membersAt, setCommand, setDoc } from './set-row.ts';
import { LookedUp, MembershipSteps, MAX_PASSED, SideBySide, UnionSteps } from './set-steps.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { overwrites } from '../events.ts';
import { inSetOrder } from './set-order.ts';

/**
 * Builds the walk over the result. Undefined if it is empty. Over several ticks only walks are used, since they see a
 * snapshot of their sets.
 */
interface Algebra {
  readonly steps: (sets: readonly (Elements | undefined)[], mayLookUp: boolean) => ElementSteps | undefined;
  /** Approximate number of members that the walk visits. */
  readonly work: (counts: readonly number[]) => number;
}

/** A set this many times larger is searched for members rather than walked. */
const LOOKED_INTO = 4;

/** The keys of SINTERCARD. */
const NUMBERED = numberedKeys(1);

const INTERSECTION: Algebra = { steps: intersect, work: VISITS.inter };
const UNION: Algebra = { steps: unite, work: VISITS.union };
const DIFFERENCE: Algebra = { steps: subtract, work: VISITS.diff };

export const algebraSetCommands: readonly Command[] = [
  ...both(
    'sinter',
    'Returns the intersection of sets.',
    INTERSECTION,
    'O(N*M) for N members of the smallest of M sets',
  ),
  ...both('sunion', 'Returns the union of sets.', UNION, 'O(N) for N members of all sets'),
  ...both(
    'sdiff',
    'Returns the members of the first set that are in none of the others.',
    DIFFERENCE,
    'O(N) for N members of all sets',
  ),
  setCommand({
    name: 'sintercard',
    arity: -3,
    syntax: 'numkeys:i key... [LIMIT limit:i]',
    flags: ['readonly', 'movablekeys'],
    keys: NUMBERED,
    access: 'read',
    doc: setDoc(
      'Counts the members of the intersection of sets.',
      '7.0.0',
      'O(N*M) for N members of the smallest of M sets',
    ),
    run: (view, args) => inOneGo(countIntersection(view, args, true)),
    isLong: (view, args) =>
      visitsOf(view, args, INTERSECTION, { from: 2, end: 2 + NUMBERED.find(args).length }) > SLICED_FROM,
    runSliced: (view, args) => countIntersection(view, args, false),
  }),
];

/** The rows of the table for the form that returns the result and the one that stores it. */
function both(name: string, summary: string, algebra: Algebra, complexity: string): readonly Command[] {
  return [
    setCommand({
      name,
      arity: -2,
      syntax: 'key...',
      tips: ['nondeterministic_output_order'],
      flags: ['readonly'],
      keys: ALL_KEYS,
      access: 'read',
      doc: setDoc(summary, '1.0.0', complexity),
      run: (view, args) => membersOf(view, args, algebra),
      isLong: (view, args) => visitsOf(view, args, algebra, { from: 1, end: args.count }) > SLICED_FROM,
      runSliced: (view, args) => membersOfSliced(view, args, algebra),
    }),
    setCommand({
      name: `${name}store`,
      events: overwrites('s', `${name}store`),
      arity: -3,
      syntax: 'destination:k key...',
      keyFlags: [name === 'sinter' ? 'RW update' : 'OW update', 'RO access'],
      flags: ['write', 'denyoom'],
      keys: ALL_KEYS,
      access: 'transaction',
      doc: setDoc(summary.replace('Returns', 'Stores'), '1.0.0', complexity),
      spansTicks: true,
      run: (view, args) => store(view, args, algebra),
    }),
  ];
}

function membersOf(view: View, args: Args, algebra: Algebra): Reply {
  const members: Uint8Array[] = [];
  const steps = algebra.steps(setsAt(view, args, { from: 1, inOneTick: true }), true);
  if (steps !== undefined) eachStep(steps, (key) => void members.push(memberCopy(key)));
  return new SetReply(inSetOrder(members));
}

function* membersOfSliced(view: View, args: Args, algebra: Algebra): Sliced<Reply> {
  const members = new BulksReply('set');
  const steps = algebra.steps(setsAt(view, args, { from: 1, inOneTick: false }), false);
  if (steps !== undefined) yield* eachStepSliced(steps, (key) => members.add(memberOf(key)));
  return members;
}

function store(view: View, args: Args, algebra: Algebra): Reply {
  const visits = visitsOf(view, args, algebra, { from: 2, end: args.count });
  const becoming = { type: rowType.SET, expiresAtMs: 0, isLong: visits > SLICED_FROM, visits };
  const stored = inTicks(view, rowAt(view, args, 1), becoming, (cells) => storeSliced(view, args, algebra, cells));
  if (stored !== undefined) return stored;
  const steps = algebra.steps(setsAt(view, args, { from: 2, inOneTick: true }), true);
  const keys: Uint8Array[] = [];
  if (steps !== undefined) eachStep(steps, (key) => void keys.push(key.slice()));
  const target = rowAt(view, args, 1);
  if (keys.length === 0) {
    view.remove(target);
    return 0;
  }
  view.create(target, rowType.SET).addRising(ELEMENT, keys, () => EMPTY);
  return keys.length;
}

function* storeSliced(view: View, args: Args, algebra: Algebra, cells: CellsAhead): Sliced<Reply> {
  cells.begin();
  const steps = algebra.steps(setsAt(view, args, { from: 2, inOneTick: false }), false);
  if (steps !== undefined) yield* eachStepSliced(steps, (key) => cells.add(ELEMENT, key, EMPTY), WRITTEN_ELEMENTS);
  return cells.count;
}

function* countIntersection(view: View, args: Args, inOneTick: boolean): Sliced<Reply> {
  const numkeys = parseInt64(args.bytes, args.starts[1] as number, args.ends[1] as number);
  if (numkeys === undefined || numkeys <= 0) throw new CommandError('ERR numkeys should be greater than 0');
  const end = 2 + clampToSafe(numkeys);
  if (end > args.count) throw new CommandError("ERR Number of keys can't be greater than number of args");
  let limit = 0;
  for (let i = end; i < args.count; i += 2) {
    if (optionName(args, i) !== 'LIMIT' || i + 1 >= args.count) throw syntaxError();
    limit = limitOf(args, i + 1);
  }
  let count = 0;
  const steps = intersect(setsAt(view, args, { from: 2, end, inOneTick }), inOneTick);
  if (steps !== undefined) yield* eachStepSliced(steps, () => ++count !== limit);
  return count;
}

function limitOf(args: Args, i: number): number {
  const limit = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (limit === undefined || limit < 0) throw new CommandError("ERR LIMIT can't be negative");
  return clampToSafe(limit);
}

/** The sets in arguments [from, end). Throws `Miss`, `CommandError`. */
function setsAt(
  view: View,
  args: Args,
  { from, end = args.count, inOneTick }: { from: number; end?: number; inOneTick: boolean },
): (Elements | undefined)[] {
  const sets: (Elements | undefined)[] = [];
  for (let i = from; i < end; i++) {
    sets.push(inOneTick ? membersAt(view, args, i) : lastingElementsAt(view, args, i, rowType.SET));
  }
  return sets;
}

/** About how many members of the sets in arguments [from, end) are visited. Throws `Miss`. */
function visitsOf(view: View, args: Args, { work }: Algebra, { from, end }: { from: number; end: number }): number {
  const counts: number[] = [];
  for (let i = from; i < end; i++) {
    const row = rowAt(view, args, i);
    if (row.live && row.type === rowType.SET) counts.push(view.elements(row).count);
  }
  return counts.length > 0 ? work(counts) : 0;
}

function intersect(sets: readonly (Elements | undefined)[], mayLookUp: boolean): ElementSteps | undefined {
  const present = sets.filter((set) => set !== undefined).toSorted((a, b) => a.count - b.count);
  const [smallest, ...others] = present;
  if (smallest === undefined || present.length < sets.length) return undefined;
  return withMembership(smallest, others, { wanted: true, mayLookUp });
}

function subtract(sets: readonly (Elements | undefined)[], mayLookUp: boolean): ElementSteps | undefined {
  const [first, ...others] = sets;
  if (first === undefined) return undefined;
  return withMembership(
    first,
    others.filter((set) => set !== undefined),
    { wanted: false, mayLookUp },
  );
}

function unite(sets: readonly (Elements | undefined)[]): ElementSteps | undefined {
  let walks: ElementSteps[] = [];
  for (const set of sets) if (set !== undefined) walks.push(set.walk(ELEMENT));
  // Merged pairwise, like a tree: each member is compared once per level.
  while (walks.length > 1) {
    const pairs: ElementSteps[] = [];
    for (let i = 0; i < walks.length; i += 2) {
      const [a, b] = [walks[i] as ElementSteps, walks[i + 1]];
      pairs.push(b === undefined ? a : new UnionSteps(a, b));
    }
    walks = pairs;
  }
  return walks[0];
}

/** The members of a set that are in each of the others, or in none of them. */
function withMembership(
  set: Elements,
  others: readonly Elements[],
  { wanted, mayLookUp }: { wanted: boolean; mayLookUp: boolean },
): ElementSteps {
  const cached = mayLookUp ? selectInBags(set, others, wanted) : undefined;
  if (cached !== undefined) return cached;
  const steps = set.walk(ELEMENT);
  const mostPassed = mayLookUp ? Infinity : MAX_PASSED;
  const memberships = others.map((other) =>
    mayLookUp && other.count >= LOOKED_INTO * set.count ? new LookedUp(other) : new SideBySide(other, mostPassed),
  );
  return new MembershipSteps(steps, memberships, wanted, mostPassed);
}
