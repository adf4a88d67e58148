/** Parses one attribute of a schema: `identifier [AS name] type [option ...]`. The options may come in any order. */

import { unreachable } from '../../util/assert.ts';
import { ArgumentReader, badArguments } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Attribute, DistanceMetric, IndexDefinition, VectorAttribute, VectorElement } from './definition.ts';
import { MAX_DIMENSIONS, MAX_WEIGHT } from './limits.ts';
import { notSupported, SearchError } from './search-error.ts';

const COMMON_OPTIONS = ['SORTABLE', 'UNF', 'NOINDEX', 'INDEXMISSING'];

/** Any other word after the type is the identifier of the next attribute. */
const OPTIONS: Readonly<Record<Attribute['type'], readonly string[]>> = {
  TAG: [...COMMON_OPTIONS, 'INDEXEMPTY', 'WITHSUFFIXTRIE', 'CASESENSITIVE', 'SEPARATOR'],
  TEXT: [...COMMON_OPTIONS, 'INDEXEMPTY', 'WITHSUFFIXTRIE', 'NOSTEM', 'WEIGHT', 'PHONETIC'],
  NUMERIC: COMMON_OPTIONS,
  GEO: COMMON_OPTIONS,
  VECTOR: ['INDEXMISSING'],
};
const TYPES = ['TAG', 'TEXT', 'NUMERIC', 'GEO', 'VECTOR'] as const;

const ELEMENTS: readonly VectorElement[] = ['FLOAT32', 'FLOAT64', 'FLOAT16', 'BFLOAT16', 'INT8', 'UINT8'];
const METRICS: readonly DistanceMetric[] = ['L2', 'IP', 'COSINE'];
const TUNING = {
  FLAT: ['INITIAL_CAP', 'BLOCK_SIZE'],
  HNSW: ['INITIAL_CAP', 'BLOCK_SIZE', 'M', 'EF_CONSTRUCTION', 'EF_RUNTIME', 'EPSILON'],
  'SVS-VAMANA': [
    'GRAPH_MAX_DEGREE',
    'CONSTRUCTION_WINDOW_SIZE',
    'SEARCH_WINDOW_SIZE',
    'EPSILON',
    'TRAINING_THRESHOLD',
    'REDUCE',
  ],
};

/** The ways in which SVS-VAMANA compresses vectors in memory. Partitions have their own. */
const COMPRESSIONS = ['LVQ4', 'LVQ8', 'LVQ4X4', 'LVQ4X8', 'LEANVEC4X8', 'LEANVEC8X8'];

interface Options {
  readonly flags: Set<string>;
  separator?: ByteText;
  weight?: number;
  phonetic?: string;
}

export function parseAttribute(reader: ArgumentReader, on: IndexDefinition['on']): Attribute {
  const given = reader.text('SCHEMA');
  const name = reader.take('AS') ? reader.text('AS') : given;
  // In a schema, unlike in the JSON commands, Redis reads `$name` as `$.name`.
  const identifier = on === 'json' ? given.replace(/^\$(?=[^.[])/, '$$.') : given;
  if (reader.isAtEnd) throw new SearchError(`Field \`${name}\` does not have a type`);
  if (reader.take('GEOSHAPE')) throw notSupported('GEOSHAPE');
  const type = TYPES.find((each) => reader.take(each));
  if (type === undefined) throw new SearchError(`Invalid field type for field \`${name}\``);
  if (type === 'VECTOR') {
    const vector = parseVector(reader);
    return { ...commonPart(identifier, name, parseOptions(reader, type)), type, ...vector };
  }

  const options = parseOptions(reader, type);
  const { flags, separator = on === 'hash' ? ',' : '', weight = 1, phonetic } = options;
  // Redis never normalizes the sort values of JSON documents.
  if (on === 'json') flags.add('UNF');
  const common = commonPart(identifier, name, options);
  const hasSuffixTrie = flags.has('WITHSUFFIXTRIE');
  switch (type) {
    case 'TAG': {
      const isCaseSensitive = flags.has('CASESENSITIVE');
      const isUnnormalized = common.isUnnormalized || (common.isSortable && isCaseSensitive);
      return { ...common, type, separator, isCaseSensitive, hasSuffixTrie, isUnnormalized };
    }
    case 'TEXT': {
      const isStemmed = !flags.has('NOSTEM');
      return { ...common, type, weight, isStemmed, hasSuffixTrie, ...(phonetic !== undefined && { phonetic }) };
    }
    case 'NUMERIC':
      return { ...common, type, isUnnormalized: common.isSortable };
    case 'GEO':
      return { ...common, type };
    default:
      return unreachable(type);
  }
}

function commonPart(identifier: ByteText, name: ByteText, { flags }: Options) {
  if (flags.has('NOINDEX') && flags.has('INDEXMISSING')) {
    throw new SearchError(`Field \`${name}\` cannot be defined with both \`NOINDEX\` and \`INDEXMISSING\``);
  }
  return {
    identifier,
    name,
    isSortable: flags.has('SORTABLE'),
    isUnnormalized: flags.has('SORTABLE') && flags.has('UNF'),
    isIndexed: !flags.has('NOINDEX'),
    indexesMissing: flags.has('INDEXMISSING'),
    indexesEmpty: flags.has('INDEXEMPTY'),
  };
}

function parseOptions(reader: ArgumentReader, type: Attribute['type']): Options {
  const options: Options = { flags: new Set() };
  for (let option = reader.peek(); OPTIONS[type].includes(option); option = reader.peek()) {
    reader.take(option);
    if (option === 'SEPARATOR') {
      options.separator = reader.text(option);
      if (options.separator.length !== 1) {
        throw new SearchError(`Tag separator must be a single character. Got \`${options.separator}\``);
      }
    } else if (option === 'WEIGHT') {
      options.weight = reader.number('weight');
      if (options.weight < 0 || options.weight > MAX_WEIGHT) {
        throw badArguments('weight', 'Value is outside acceptable bounds');
      }
    } else if (option === 'PHONETIC') {
      options.phonetic = reader.text(option);
      if (!/^dm:(?:en|fr|pt|es)$/.test(options.phonetic)) {
        throw badArguments(option, 'the matcher must be dm:en, dm:fr, dm:pt or dm:es');
      }
    } else options.flags.add(option);
  }
  return options;
}

type VectorPart = Pick<VectorAttribute, 'algorithm' | 'element' | 'dimensions' | 'metric' | 'tuning'>;

function parseVector(outer: ArgumentReader): VectorPart {
  const algorithm = oneOf(outer, 'vector similarity algorithm', ['FLAT', 'HNSW', 'SVS-VAMANA'] as const);
  const reader = new ArgumentReader(outer.list('vector similarity number of parameters'));
  let element: VectorElement | undefined;
  let dimensions: number | undefined;
  let metric: DistanceMetric | undefined;
  const tuning: Record<string, number> = {};
  while (!reader.isAtEnd) {
    const parameter = reader.text(algorithm).toUpperCase();
    const option = `vector similarity ${algorithm} index \`${parameter}\``;
    if (parameter === 'TYPE') element = oneOf(reader, option, ELEMENTS);
    else if (parameter === 'DIM') dimensions = reader.integer(option, 1);
    else if (parameter === 'DISTANCE_METRIC') metric = oneOf(reader, option, METRICS);
    else if (parameter === 'COMPRESSION' && algorithm === 'SVS-VAMANA') oneOf(reader, option, COMPRESSIONS);
    else if (!TUNING[algorithm].includes(parameter)) throw badArguments(`algorithm ${algorithm}`, parameter);
    else tuning[parameter] = parameter === 'EPSILON' ? reader.number(option) : reader.integer(option);
  }
  const missing = (parameter: string): SearchError =>
    new SearchError(
      `Missing mandatory parameter: cannot create ${algorithm} index without specifying ${parameter} argument`,
    );
  if (element === undefined) throw missing('TYPE');
  if (dimensions === undefined) throw missing('DIM');
  if (metric === undefined) throw missing('DISTANCE_METRIC');
  if (dimensions > MAX_DIMENSIONS) throw new SearchError(`A vector is limited to ${MAX_DIMENSIONS} dimensions`);
  if (!Object.values(tuning).every(Number.isFinite))
    throw badArguments('EPSILON', 'Value is outside acceptable bounds');
  return { algorithm, element, dimensions, metric, tuning };
}

function oneOf<Word extends string>(reader: ArgumentReader, option: string, words: readonly Word[]): Word {
  const given = reader.text(option).toUpperCase();
  const word = words.find((each) => each === given);
  if (word === undefined) throw badArguments(option, 'Unknown argument');
  return word;
}
