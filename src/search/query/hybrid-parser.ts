/** Parses the arguments of FT.HYBRID into two ordinary searches, their fusion, and a pipeline of FT.AGGREGATE. */

import { parseAggregation } from '../aggregate/aggregate-parser.ts';
import { KEY_PROPERTY, SCORE_PROPERTY } from '../aggregate/loads.ts';
import type { Aggregation } from '../aggregate/plan.ts';
import { ArgumentReader, parseNumber } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { scoredNodes } from './compile.ts';
import { attributeNamed, type DistanceMetric, type IndexDefinition } from './definition.ts';
import type { Fusion } from './fusion.ts';
import { type QueryOptions, scorerNamed } from './request-parser.ts';
import { notSupported, SearchError } from './search-error.ts';
import type { Search, SearchRequest } from './search.ts';

const DEFAULTS = { K: 10, WINDOW: 20, CONSTANT: 60, ALPHA: 0.3, BETA: 0.7, LIMIT: 10 };

/** Both rankings are fused within one tick. */
const MAX_WINDOW = 10_000;

const DISTANCE = '__hybrid_distance';
const INLINE_VECTOR = '__hybrid_vector';
const YIELD = 'YIELD_SCORE_AS';

export interface Hybrid {
  /** Its search is the text query. */
  readonly aggregation: Aggregation;
  /** Its sort value is the distance. */
  readonly vectors: Search;
  readonly metric: DistanceMetric;
  /** How many matches of each search are fused. */
  readonly window: number;
  readonly fusion: Fusion;
  /** The properties that show the scores of the text, of the vector and of their fusion. */
  readonly scoreNames: readonly (ByteText | undefined)[];
}

type Compile = (definition: IndexDefinition, request: SearchRequest) => Search;

/** Parses the arguments after the index. Throws `SearchError` and `JsonError`. */
export function parseHybrid(
  definition: IndexDefinition,
  defaults: QueryOptions,
  words: readonly ByteText[],
  compile: Compile,
): Hybrid {
  const reader = new ArgumentReader(words);
  const text = parseText(reader);
  const vector = parseVector(reader);
  const attribute = definition.attributes[attributeNamed(definition, vector.field)];
  if (attribute?.type !== 'VECTOR') throw new SearchError(`Expected a VECTOR field \`${vector.field}\``);

  let combined: Combined = {
    fusion: { method: 'RRF', constant: DEFAULTS.CONSTANT },
    window: DEFAULTS.WINDOW,
    name: undefined,
  };
  const scoreNames = (): (ByteText | undefined)[] => [text.name, vector.name, combined.name];
  const request = { ...text.request, dialect: Math.max(defaults.request.dialect, 2), showsScores: true };
  const byScore: Compile = (index, given) => compile(index, { ...given, isUnordered: false });
  const aggregation = parseAggregation(definition, { ...defaults, request }, words.slice(reader.position), byScore, {
    option(rest) {
      if (rest.take('DIALECT')) throw new SearchError('DIALECT is not supported in FT.HYBRID or any of its subqueries');
      if (rest.take('WITHCURSOR')) throw notSupported('WITHCURSOR in FT.HYBRID');
      // NOSORT permits any order, and so also that of the scores.
      if (!rest.take('COMBINE')) return rest.take('NOSORT');
      combined = parseCombine(rest);
      return true;
    },
    properties: () => [KEY_PROPERTY, SCORE_PROPERTY, ...scoreNames().filter((name) => name !== undefined)],
  });
  refuseVectors(aggregation.search, 'SEARCH');
  const { dialect, params = [] } = aggregation.search.request;
  // A filter that is valid alone cannot reach beyond its parentheses in the query below.
  refuseVectors(compile(definition, { query: vector.filter, dialect, params }), 'VSIM FILTER');
  const { fusion, window } = combined;
  const vectors = compile(definition, {
    query: vectorQuery(vector, window),
    dialect,
    params: [...params, [INLINE_VECTOR, vector.value]],
    sortBy: { name: DISTANCE, isDescending: false },
  });
  return {
    aggregation: withLimit(aggregation),
    vectors,
    metric: attribute.metric,
    window,
    fusion,
    scoreNames: scoreNames(),
  };
}

function parseText(reader: ArgumentReader): { request: Omit<SearchRequest, 'dialect'>; name: ByteText | undefined } {
  if (!reader.take('SEARCH')) throw new SearchError('SEARCH argument is required');
  if (reader.isAtEnd) throw new SearchError('No query string provided for SEARCH');
  const request = { query: reader.text('SEARCH') };
  let name: ByteText | undefined;
  while (!reader.take('VSIM')) {
    if (reader.isAtEnd) throw new SearchError('VSIM argument is required');
    if (reader.take('SCORER')) Object.assign(request, scorerNamed(reader.text('SCORER')));
    else if (reader.take(YIELD)) name = reader.text(YIELD);
    else throw new SearchError(`Unknown argument \`${reader.text('SEARCH')}\` in SEARCH`);
  }
  return { request, name };
}

interface VectorPart {
  readonly field: ByteText;
  /** A parameter, or the bytes of the vector. */
  readonly value: ByteText;
  readonly method: Pairs;
  readonly filter: ByteText;
  readonly name: ByteText | undefined;
}

function parseVector(reader: ArgumentReader): VectorPart {
  const [field = '', value = ''] = reader.texts('VSIM', 2);
  if (!field.startsWith('@')) throw new SearchError('Missing @ prefix for vector field name');
  let method = new Pairs('KNN', [], []);
  if (reader.take('KNN')) method = new Pairs('KNN', reader.list('KNN'), ['K', 'EF_RUNTIME', 'SHARD_K_RATIO']).with('K');
  else if (reader.take('RANGE'))
    method = new Pairs('RANGE', reader.list('RANGE'), ['RADIUS', 'EPSILON']).with('RADIUS');
  const nameBefore = method.scoreName(reader);
  const filter = reader.take('FILTER') ? parseFilter(reader) : '*';
  return { field: field.slice(1), value, method, filter, name: nameBefore ?? method.scoreName(reader) };
}

/** A count may precede the query. The policy after it only tunes Redis's graph. */
function parseFilter(reader: ArgumentReader): ByteText {
  if (!/^\d+$/.test(reader.peek())) return reader.text('FILTER');
  const [query = '', ...tuning] = reader.list('FILTER');
  new Pairs('FILTER', tuning, ['POLICY', 'BATCH_SIZE']).count('BATCH_SIZE');
  return query;
}

function vectorQuery({ field, value, method, filter }: VectorPart, window: number): ByteText {
  const escaped = (name: ByteText): ByteText => name.replaceAll(/\W/g, '\\$&');
  const parameter = `$${/^\$[ -~]+$/.test(value) ? escaped(value.slice(1)) : INLINE_VECTOR}`;
  const radius = method.number('RADIUS');
  if (radius !== undefined) {
    const epsilon = method.number('EPSILON');
    const settings = `$yield_distance_as: ${DISTANCE}${epsilon === undefined ? '' : `; $epsilon: ${epsilon}`}`;
    return `(${filter}) @${escaped(field)}:[VECTOR_RANGE ${radius} ${parameter}]=>{${settings}}`;
  }
  const count = Math.min(method.count('K') ?? DEFAULTS.K, window);
  const effort = method.count('EF_RUNTIME');
  const tuning = effort === undefined ? '' : ` EF_RUNTIME ${effort}`;
  return `(${filter})=>[KNN ${count} @${escaped(field)} ${parameter}${tuning} AS ${DISTANCE}]`;
}

interface Combined extends Pick<Hybrid, 'fusion' | 'window'> {
  readonly name: ByteText | undefined;
}

function parseCombine(reader: ArgumentReader): Combined {
  const word = reader.text('COMBINE');
  const method = word.toUpperCase();
  if (method !== 'RRF' && method !== 'LINEAR') throw new SearchError(`Unknown COMBINE method \`${word}\``);
  const pairs = new Pairs(
    method,
    reader.list(method),
    method === 'RRF' ? ['WINDOW', 'CONSTANT'] : ['WINDOW', 'ALPHA', 'BETA'],
  );
  const window = pairs.count('WINDOW') ?? DEFAULTS.WINDOW;
  if (window > MAX_WINDOW) throw new SearchError(`WINDOW exceeds maximum of ${MAX_WINDOW}`);
  const [alpha, beta] = [pairs.number('ALPHA', -Infinity), pairs.number('BETA', -Infinity)];
  if ((alpha === undefined) !== (beta === undefined))
    throw new SearchError(`Missing value for ${alpha === undefined ? 'ALPHA' : 'BETA'}`);
  const fusion: Fusion =
    method === 'RRF'
      ? { method, constant: pairs.number('CONSTANT') ?? DEFAULTS.CONSTANT }
      : { method, weights: [alpha ?? DEFAULTS.ALPHA, beta ?? DEFAULTS.BETA] };
  return { fusion, window, name: pairs.scoreName(reader) };
}

function refuseVectors({ root, nearest }: Search, clause: string): void {
  if (nearest !== undefined || scoredNodes(root).some(({ kind }) => kind === 'vector-range'))
    throw new SearchError(`Vector expressions are not allowed in FT.HYBRID ${clause}`);
}

function withLimit(aggregation: Aggregation): Aggregation {
  const steps = [...aggregation.steps];
  if (!steps.some(({ kind }) => kind === 'limit')) steps.push({ kind: 'limit', offset: 0, count: DEFAULTS.LIMIT });
  return { ...aggregation, steps, countsAll: true };
}

/** The names and values that follow the count of a clause. */
class Pairs {
  private readonly values = new Map<string, ByteText>();

  constructor(clause: string, words: readonly ByteText[], known: readonly string[]) {
    if (words.length % 2 !== 0)
      throw new SearchError(`${clause} expects pairs of key value arguments, argument count must be an even number`);
    for (let i = 0; i < words.length; i += 2) {
      const name = (words[i] as ByteText).toUpperCase();
      if (name !== YIELD && !known.includes(name))
        throw new SearchError(`Unknown argument \`${words[i]}\` in ${clause}`);
      if (this.values.has(name)) throw new SearchError(`Duplicate ${name} argument`);
      this.values.set(name, words[i + 1] as ByteText);
    }
  }

  with(required: string): this {
    if (!this.values.has(required)) throw new SearchError(`Missing required argument ${required}`);
    return this;
  }

  number(name: string, min = 0, isValid = Number.isFinite): number | undefined {
    const word = this.values.get(name);
    if (word === undefined) return undefined;
    const number = parseNumber(word) ?? NaN;
    if (!isValid(number) || number < min) throw new SearchError(`Invalid ${name} value`);
    return number;
  }

  count(name: string): number | undefined {
    return this.number(name, 1, Number.isSafeInteger);
  }

  /** Clients put the name of a score among the pairs, or after them. */
  scoreName(following: ArgumentReader): ByteText | undefined {
    return this.values.get(YIELD) ?? (following.take(YIELD) ? following.text(YIELD) : undefined);
  }
}
