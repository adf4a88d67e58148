/**
 * Operations on several sorted sets and sets: ZUNION, ZINTER, ZDIFF, their STORE forms, ZINTERCARD. Members of a
 * plain set have score 1.
 *
 * The smallest set comes first, as in Redis: the order in which scores are added affects their last digits.
 */

import { VISITS } from '../collections/algebra-visits.ts';
import { compareBytes, latin1 } from '../../util/bytes.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from '../collections/bulks-reply.ts';
import { SLICED_FROM } from '../collections/collection-row.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import type { Command, Context } from '../command.ts';
import { CommandError, WRONG_TYPE } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import { inTicks } from '../collections/long-store.ts';
import { memberCopy } from '../collections/member-key.ts';
import { clampedIntegerOf, clampToSafe, parseInt64 } from '../number.ts';
import { numberedKeys } from '../numkeys.ts';
import { optionName, syntaxError } from '../options.ts';
import { sortSliced } from '../keys/sort-sliced.ts';
import { DoubleReply, PairsReply, type Reply } from '../reply.ts';
import { MembershipSteps, MAX_PASSED, SideBySide } from '../collections/set-steps.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import {
  compareScored,
  scoreBulk,
  scoreOf,
  type Scored,
  sortedSetCommand,
  sortedSetDoc,
  storeScoredSliced,
  storeSortedSet,
} from './sorted-set-row.ts';
import { scoreAt } from './sorted-set-words.ts';
import { overwrites } from '../events.ts';

type Operation = 'union' | 'inter' | 'diff';
type Aggregate = 'SUM' | 'MIN' | 'MAX' | 'COUNT';

/** Members encoded into a long reply in one slice: about a millisecond. */
const WRITTEN_BETWEEN_RESTS = 3000;

/** Members merged in one slice: about a millisecond. */
const UNITED_BETWEEN_RESTS = 1000;

const UNION_COST = 'O(N)+O(M*log(M)) for N members of all sets and M of the result';
const INTER_COST = 'O(N*K)+O(M*log(M)) for N members of the smallest of K sets and M of the result';
const DIFF_COST = 'O(L+(N-K)log(N)) for L members of all sets, N of the first and K of the result';

export const sortedSetCombineCommands: readonly Command[] = [
  ...both('union', 'the union of sorted sets', UNION_COST, '2.0.0'),
  ...both('inter', 'the intersection of sorted sets', INTER_COST, '2.0.0'),
  ...both('diff', 'the members of the first sorted set that are in none of the others', DIFF_COST, '6.2.0'),
  sortedSetCommand({
    name: 'zintercard',
    arity: -3,
    syntax: 'numkeys:i key... [LIMIT limit:i]',
    flags: ['readonly', 'movablekeys'],
    keys: numberedKeys(1),
    access: 'read',
    doc: sortedSetDoc('Counts the members of the intersection of sorted sets.', '7.0.0', INTER_COST),
    run: countIntersection,
    isLong: (view, args) => isLong(view, args, 'inter'),
    runSliced: countSliced,
  }),
];

/** The rows of the table for the form that returns the result and the one that stores it. */
function both(operation: Operation, what: string, complexity: string, storeSince: string): readonly Command[] {
  const weights = operation === 'diff' ? '' : ' [WEIGHTS weight:i...] [AGGREGATE (SUM|MIN|MAX|COUNT)]';
  return [
    sortedSetCommand({
      name: `z${operation}`,
      arity: -3,
      syntax: `numkeys:i key...${weights} [WITHSCORES]`,
      flags: ['readonly', 'movablekeys'],
      keys: numberedKeys(1),
      access: 'read',
      doc: sortedSetDoc(`Returns ${what}.`, '6.2.0', complexity),
      run: (view, args) => inOneGo(combined(view, args, operation)),
      isLong: (view, args) => isLong(view, args, operation),
      runSliced: (view, args, context) => combinedSliced(view, args, context, operation),
    }),
    sortedSetCommand({
      name: `z${operation}store`,
      events: overwrites('z', `z${operation}store`),
      arity: -4,
      syntax: `destination:k numkeys:i key...${weights}`,
      keyFlags: ['OW update', 'RO access'],
      flags: ['write', 'denyoom', 'movablekeys'],
      keys: numberedKeys(2, true),
      access: 'transaction',
      spansTicks: true,
      doc: sortedSetDoc(`Stores ${what}.`, storeSince, complexity),
      run: (view, args) => store(view, args, operation),
    }),
  ];
}

/** One of the input sets. */
interface Source {
  /** Undefined if the key does not exist. */
  readonly elements: Elements | undefined;
  readonly count: number;
  readonly isSet: boolean;
  weight: number;
}

interface Request {
  readonly sources: readonly Source[];
  readonly aggregate: Aggregate;
  readonly withScores: boolean;
  /** For ZINTERCARD; 0: none. */
  readonly limit: number;
}

/** Which options a command accepts. */
type Form = 'reply' | 'store' | 'count';

interface Words {
  /** Index of the argument with the number of keys. */
  readonly at: number;
  readonly operation: Operation;
  readonly form: Form;
  /** Whether everything is read in one tick. */
  readonly inOneTick: boolean;
}

/** The keys of the forms that return the result. */
const KEYS = numberedKeys(1);

/** Parses the arguments from `at`, the number of keys, on. Throws `Miss`, `CommandError`. */
function requestOf(view: View, args: Args, { at, operation, form, inOneTick }: Words): Request {
  const keys = clampedIntegerOf(args, at);
  if (keys < 1) {
    const name = args.text(0).toLowerCase();
    throw new CommandError(`ERR at least 1 input key is needed for '${name}' command`);
  }
  const end = at + 1 + keys;
  if (end > args.count) throw syntaxError();
  const sources: Source[] = [];
  for (let i = at + 1; i < end; i++) sources.push(sourceAt(view, args, i, inOneTick));
  let aggregate: Aggregate = 'SUM';
  let withScores = false;
  let limit = 0;
  const mayWeigh = operation !== 'diff' && form !== 'count';
  for (let i = end; i < args.count; i++) {
    const name = optionName(args, i);
    if (name === 'WEIGHTS' && mayWeigh && i + keys < args.count) {
      for (const source of sources) source.weight = scoreAt(args, ++i, 'ERR weight value is not a float');
    } else if (name === 'AGGREGATE' && mayWeigh && i + 1 < args.count) aggregate = aggregateAt(args, ++i);
    else if (name === 'WITHSCORES' && form === 'reply') withScores = true;
    else if (name === 'LIMIT' && form === 'count' && i + 1 < args.count) limit = limitAt(args, ++i);
    else throw syntaxError();
  }
  return { sources, aggregate, withScores, limit };
}

function sourceAt(view: View, args: Args, i: number, inOneTick: boolean): Source {
  const row = rowAt(view, args, i);
  if (!row.live) return { elements: undefined, count: 0, isSet: false, weight: 1 };
  if (row.type !== rowType.SORTED_SET && row.type !== rowType.SET) throw new CommandError(WRONG_TYPE);
  const elements = inOneTick ? view.elements(row) : view.lastingElements(row);
  return { elements, count: elements.count, isSet: row.type === rowType.SET, weight: 1 };
}

function aggregateAt(args: Args, i: number): Aggregate {
  const name = optionName(args, i);
  if (name !== 'SUM' && name !== 'MIN' && name !== 'MAX' && name !== 'COUNT') throw syntaxError();
  return name;
}

function limitAt(args: Args, i: number): number {
  const limit = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (limit === undefined || limit < 0) throw new CommandError("ERR LIMIT can't be negative");
  return clampToSafe(limit);
}

function* combined(view: View, args: Args, operation: Operation): Sliced<Reply> {
  const request = requestOf(view, args, { at: 1, operation, form: 'reply', inOneTick: true });
  const members = yield* sortSliced(yield* combine(request, operation), compareScored);
  if (!request.withScores) return members.map(({ member }) => member);
  return new PairsReply(members.map(({ member, score }) => [member, new DoubleReply(score)]));
}

/** Like `combined`, in slices: the reply too is encoded as it is made. */
function* combinedSliced(view: View, args: Args, { protocol }: Context, operation: Operation): Sliced<Reply> {
  const request = requestOf(view, args, { at: 1, operation, form: 'reply', inOneTick: false });
  const { withScores } = request;
  const members = yield* sortSliced(yield* combineSliced(request, operation), compareScored);
  if (withScores && protocol === 3) {
    return new PairsReply(members.map(({ member, score }) => [member, new DoubleReply(score)]));
  }
  const reply = new BulksReply('array');
  for (const [i, { member, score }] of members.entries()) {
    reply.add(member);
    if (withScores) reply.add(scoreBulk(score));
    if (i % WRITTEN_BETWEEN_RESTS === WRITTEN_BETWEEN_RESTS - 1) yield undefined;
  }
  return reply;
}

/** Whether so many members are visited that it is done in slices. Throws `Miss`. */
function isLong(view: View, args: Args, operation: Operation): boolean {
  const counts = KEYS.find(args).map((i) => {
    const row = rowAt(view, args, i);
    const isOne = row.live && (row.type === rowType.SORTED_SET || row.type === rowType.SET);
    return isOne ? view.elements(row).count : 0;
  });
  return VISITS[operation](counts) > SLICED_FROM;
}

function store(view: View, args: Args, operation: Operation): Reply {
  const words = { at: 2, operation, form: 'store' } as const;
  const request = requestOf(view, args, { ...words, inOneTick: true });
  const target = rowAt(view, args, 1);
  const counts = request.sources.map(({ count }) => count);
  const visits = VISITS[operation](counts);
  const becoming = { type: rowType.SORTED_SET, expiresAtMs: 0, isLong: visits > SLICED_FROM, visits };
  const stored = inTicks(view, target, becoming, function* (cells) {
    const lasting = requestOf(view, args, { ...words, inOneTick: false });
    return yield* storeScoredSliced(cells, yield* combineSliced(lasting, operation));
  });
  if (stored !== undefined) return stored;
  return storeSortedSet(view, target, inOneGo(combine(request, operation)));
}

function countIntersection(view: View, args: Args): Reply {
  const { sources, limit } = requestOf(view, args, { at: 1, operation: 'inter', form: 'count', inOneTick: true });
  let count = 0;
  eachInAll(bySize(sources), () => ++count !== limit);
  return count;
}

function* countSliced(view: View, args: Args): Sliced<Reply> {
  const { sources, limit } = requestOf(view, args, { at: 1, operation: 'inter', form: 'count', inOneTick: false });
  let count = 0;
  yield* eachInAllSliced(bySize(sources), () => ++count !== limit);
  return count;
}

/** Copies of the members of the result, unordered. */
function* combine({ sources, aggregate }: Request, operation: Operation): Sliced<Scored[]> {
  if (operation === 'union') return yield* union(sources, aggregate);
  const members: Scored[] = [];
  if (operation === 'diff') difference(sources, members);
  else {
    const sorted = bySize(sources);
    eachInAll(sorted, (key, scores) => {
      members.push({ member: memberCopy(key), score: total(sorted, aggregate, scores) });
      return true;
    });
  }
  return members;
}

/**
 * Like `combine`, over several ticks. Instead of looking members up in other sets it walks over all sets side by side;
 * the walks are opened together and so see one snapshot.
 */
function* combineSliced(request: Request, operation: Operation): Sliced<Scored[]> {
  const { sources, aggregate } = request;
  if (operation === 'union') return yield* union(sources, aggregate);
  const members: Scored[] = [];
  if (operation === 'diff') yield* differenceSliced(sources, members);
  else {
    const sorted = bySize(sources);
    yield* eachInAllSliced(sorted, (key, scores) => {
      members.push({ member: memberCopy(key), score: total(sorted, aggregate, scores) });
      return true;
    });
  }
  return members;
}

/** The score of a member that all sources have. */
function total(sources: readonly Source[], aggregate: Aggregate, scores: readonly number[]): number {
  let score = 0;
  scores.forEach((each, i) => {
    const weighted = weigh(aggregate, sources[i] as Source, each);
    score = i === 0 ? weighted : aggregated(aggregate, score, weighted);
  });
  return score;
}

function bySize(sources: readonly Source[]): Source[] {
  return sources.toSorted((a, b) => a.count - b.count);
}

/** Sources of a union that are walked side by side. */
const MAX_SIDE_BY_SIDE = 32;

/** A walk over one source of a union. */
interface UnitedWalk {
  readonly source: Source;
  readonly steps: ElementSteps;
  /** Its current element is not in the result yet. */
  ahead: boolean;
  ended: boolean;
}

/**
 * All sets have their members in the same order, so they are walked side by side; walks opened together see one
 * snapshot.
 */
function* union(sources: readonly Source[], aggregate: Aggregate): Sliced<Scored[]> {
  const all: Scored[] = [];
  const walks: UnitedWalk[] = [];
  for (const source of bySize(sources)) {
    const steps = source.elements?.walk(ELEMENT);
    if (steps !== undefined) walks.push({ source, steps, ahead: false, ended: false });
  }
  try {
    if (walks.length > MAX_SIDE_BY_SIDE) return yield* unionOfMany(walks, aggregate);
    for (;;) {
      try {
        for (const walk of walks) stepAhead(walk);
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        yield thrown.load();
        continue;
      }
      const member = takeLeast(walks, aggregate);
      if (member === undefined) return all;
      if (all.push(member) % UNITED_BETWEEN_RESTS === 0) yield undefined;
    }
  } finally {
    for (const { steps } of walks) steps.close();
  }
}

/** Adds one source after another. A walk side by side would look at every source for each member. */
function* unionOfMany(walks: readonly UnitedWalk[], aggregate: Aggregate): Sliced<Scored[]> {
  const byKey = new Map<string, Scored>();
  for (const [i, { source, steps }] of walks.entries()) {
    yield* eachStepSliced(steps, (key, value) => {
      const name = latin1(key);
      const known = byKey.get(name);
      const weighed = weigh(aggregate, source, scoreIn(source, value));
      const score = known === undefined ? weighed : aggregated(aggregate, known.score, weighed);
      byKey.set(name, { member: known?.member ?? memberCopy(key), score });
    });
    if (i % MAX_SIDE_BY_SIDE === 0) yield undefined;
  }
  return [...byKey.values()];
}

/** Throws `Miss`; may then be called again. */
function stepAhead(walk: UnitedWalk): void {
  if (walk.ahead || walk.ended) return;
  walk.ahead = walk.steps.next();
  walk.ended = !walk.ahead;
}

/** The first member at which any of the walks is. Returns undefined if all are done. */
function takeLeast(walks: readonly UnitedWalk[], aggregate: Aggregate): Scored | undefined {
  let least: Uint8Array | undefined;
  for (const { ahead, steps } of walks) {
    if (ahead && (least === undefined || compareBytes(steps.key, least) < 0)) least = steps.key;
  }
  if (least === undefined) return undefined;
  let score: number | undefined;
  for (const walk of walks) {
    const { source, steps } = walk;
    if (!walk.ahead || compareBytes(steps.key, least) !== 0) continue;
    const weighed = weigh(aggregate, source, scoreIn(source, steps.value));
    score = score === undefined ? weighed : aggregated(aggregate, score, weighed);
    walk.ahead = false;
  }
  return { member: memberCopy(least), score: score ?? 0 };
}

/** Calls `visit` with each member that all sources have, and its score in each, until it returns false. Throws `Miss`. */
function eachInAll(sources: readonly Source[], visit: (key: Uint8Array, scores: readonly number[]) => boolean): void {
  const [smallest, ...others] = sources;
  if (smallest?.elements === undefined) return;
  smallest.elements.each(ELEMENT, {}, (key, value) => {
    const scores = [scoreIn(smallest, value)];
    for (const other of others) {
      const found = other.elements?.get(ELEMENT, key);
      if (found === undefined) return true;
      scores.push(scoreIn(other, found));
    }
    return visit(key, scores);
  });
}

/** Like `eachInAll`, over several ticks. */
function* eachInAllSliced(
  sources: readonly Source[],
  visit: (key: Uint8Array, scores: readonly number[]) => boolean,
): Sliced<void> {
  const [smallest, ...others] = sources;
  if (smallest?.elements === undefined || others.some(({ elements }) => elements === undefined)) return;
  const all = smallest.elements.walk(ELEMENT);
  const walks = others.map(({ elements }) => new SideBySide(elements as Elements, MAX_PASSED));
  const steps = new MembershipSteps(all, walks, true, MAX_PASSED);
  yield* eachStepSliced(steps, (key, value) => {
    const scores = [scoreIn(smallest, value)];
    for (const [i, walk] of walks.entries()) scores.push(scoreIn(others[i] as Source, walk.value));
    return visit(key, scores);
  });
}

function* differenceSliced([first, ...others]: readonly Source[], members: Scored[]): Sliced<void> {
  if (first?.elements === undefined) return;
  const all = first.elements.walk(ELEMENT);
  const walks = others.flatMap(({ elements }) => (elements === undefined ? [] : new SideBySide(elements, MAX_PASSED)));
  const steps = new MembershipSteps(all, walks, false, MAX_PASSED);
  yield* eachStepSliced(steps, (key, value) => {
    members.push({ member: memberCopy(key), score: scoreIn(first, value) });
  });
}

function difference([first, ...others]: readonly Source[], members: Scored[]): void {
  first?.elements?.each(ELEMENT, {}, (key, value) => {
    if (others.some(({ elements }) => elements?.has(ELEMENT, key) === true)) return;
    members.push({ member: memberCopy(key), score: scoreIn(first, value) });
  });
}

function scoreIn({ isSet }: Source, value: Uint8Array): number {
  return isSet ? 1 : scoreOf(value);
}

/** COUNT (Redis 8.8) adds up the weights, whatever the scores are. */
function weigh(aggregate: Aggregate, { weight }: Source, score: number): number {
  const weighted = aggregate === 'COUNT' ? weight : weight * score;
  return Number.isNaN(weighted) ? 0 : weighted;
}

function aggregated(aggregate: Aggregate, a: number, b: number): number {
  if (aggregate === 'MIN') return Math.min(a, b);
  if (aggregate === 'MAX') return Math.max(a, b);
  const sum = a + b;
  // Infinity plus minus infinity is 0, as in Redis.
  return Number.isNaN(sum) ? 0 : sum;
}
