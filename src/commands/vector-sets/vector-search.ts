/** The handlers of VSIM and VLINKS. */

import type { View } from '../../keyspace/rows/view.ts';
import { equalBytes } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { type SlicedRead, whenLoaded } from '../collections/collection-snapshot.ts';
import type { Context } from '../command.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { optionName } from '../options.ts';
import { DoubleReply, MapReply, type Reply } from '../reply.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';
import { compileFilter, type Filter } from './filter.ts';
import { type Match, nearest, type Search } from './nearest.ts';
import { dimensionMismatch, effortAt, inputMismatch, integerAt, vectorAt } from './vector-arguments.ts';
import { VectorSet, vectorSetOf } from './vector-set-row.ts';

interface SearchOptions extends Search {
  readonly withScores: boolean;
}

const DEFAULTS: SearchOptions = {
  count: 10,
  effort: 100,
  filterEffort: Infinity,
  filter: undefined,
  minScore: 0,
  withAttributes: false,
  withScores: false,
};

/** FILTER-EF is this many times COUNT, unless it is given. */
const FILTER_EFFORT_PER_MATCH = 100;

const INVALID_EPSILON = 'ERR invalid EPSILON';

export function vsim(view: View, args: Args, { protocol }: Context): Reply | SlicedRead<Reply> {
  if (vectorSetOf(view, args) === undefined) return [];
  return function* (elements) {
    const set = new VectorSet(elements);
    const { values, end } = yield* whenLoaded(() => queryOf(set, args));
    const options = searchOptions(args, end);
    return matchesReply(yield* nearest(set, set.layout.space.quantize(values), options), options, protocol);
  };
}

/** There is no graph, so the reply is one layer with the element's M nearest neighbours. */
export function vlinks(view: View, args: Args, { protocol }: Context): Reply | SlicedRead<Reply> {
  const withScores = args.count === 4 && optionName(args, 3) === 'WITHSCORES';
  if (args.count > 3 && !withScores) throw new CommandError(wrongArity('vlinks'));
  if (vectorSetOf(view, args) === undefined) return null;
  return function* (elements) {
    const set = new VectorSet(elements);
    const element = yield* whenLoaded(() => set.get(args.at(2)));
    if (element === undefined) return null;
    const { m } = set.layout.shape;
    const options = { ...DEFAULTS, count: m + 1, withScores };
    const others = (yield* nearest(set, element, options)).filter(({ name }) => !equalBytes(name, element.name));
    return [matchesReply(others.slice(0, m), options, protocol)];
  };
}

/** Throws `Miss` and `CommandError`. */
function queryOf(set: VectorSet, args: Args): { values: Float64Array; end: number } {
  if (optionName(args, 2) === 'ELE') {
    const element = set.get(args.at(3));
    if (element === undefined) throw new CommandError('ERR element not found in set');
    return { values: set.layout.space.values(element), end: 4 };
  }
  const { dimensions, inputDimensions } = set.layout.shape;
  const { values, end } = vectorAt(args, 2);
  if (values.length === dimensions) return { values, end };
  if (inputDimensions === 0) throw dimensionMismatch(values.length, dimensions);
  if (values.length !== inputDimensions) throw inputMismatch(values.length, inputDimensions);
  return { values: set.reduce(values), end };
}

function searchOptions(args: Args, first: number): SearchOptions {
  let { count, effort, minScore, withScores, withAttributes } = DEFAULTS;
  let filter: Filter | undefined;
  let filterEffort: number | undefined;
  let isExact = false;
  for (let i = first; i < args.count; i++) {
    const name = optionName(args, i);
    const hasValue = i + 1 < args.count;
    if (name === 'WITHSCORES') withScores = true;
    else if (name === 'WITHATTRIBS') withAttributes = true;
    else if (name === 'TRUTH') isExact = true;
    else if (name === 'COUNT' && hasValue) count = integerAt(args, ++i, 'ERR invalid COUNT', 1);
    else if (name === 'EF' && hasValue) effort = effortAt(args, ++i);
    else if (name === 'FILTER' && hasValue) filter = compileFilter(args.text(++i));
    else if (name === 'FILTER-EF' && hasValue) filterEffort = integerAt(args, ++i, 'ERR invalid FILTER-EF', 1);
    else if (name === 'EPSILON' && hasValue) {
      const epsilon = scoreAt(args, ++i, INVALID_EPSILON);
      if (epsilon <= 0) throw new CommandError(INVALID_EPSILON);
      minScore = 1 - epsilon;
    } else if (name !== 'NOTHREAD') throw new CommandError('ERR syntax error in VSIM command');
  }
  if (isExact) effort = filterEffort = Infinity;
  filterEffort ??= count * FILTER_EFFORT_PER_MATCH;
  return { count, effort, filter, filterEffort, minScore, withScores, withAttributes };
}

function matchesReply(
  matches: readonly Match[],
  { withScores, withAttributes }: SearchOptions,
  protocol: 2 | 3,
): Reply {
  if (!withScores && !withAttributes) return matches.map(({ name }) => name);
  if (withScores && withAttributes && protocol === 2)
    return matches.flatMap(({ name, score, attributes = null }) => [name, new DoubleReply(score), attributes]);
  return new MapReply(
    matches.map(({ name, score, attributes = null }) => {
      if (!withScores) return [name, attributes];
      return [name, withAttributes ? [new DoubleReply(score), attributes] : new DoubleReply(score)];
    }),
  );
}
