/** Parses the arguments of FT.SEARCH, and those that FT.AGGREGATE shares with it. */

import { ArgumentReader, badArguments } from './argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Highlight, Summary } from './excerpts.ts';
import { languageNamed } from './languages.ts';
import { MAX_LISTED, MAX_MARK_BYTES } from './limits.ts';
import { SCORERS } from './scorers.ts';
import { notSupported, SearchError } from './search-error.ts';
import type { SearchRequest } from './search.ts';

export const MAX_DIALECT = 4;

type Mutable<T> = { -readonly [Key in keyof T]: T[Key] };

/** What the options of every query command fill in. */
export interface QueryOptions {
  readonly request: Mutable<SearchRequest>;
  /** 0 means no limit. */
  timeoutMs: number;
}

/** One entry of RETURN: an attribute, a hash field or a JSON path, and its name in the reply. */
export interface Returned {
  readonly source: ByteText;
  readonly name: ByteText;
}

export interface SearchOptions extends QueryOptions {
  offset: number;
  limit: number;
  /** Undefined without RETURN: the reply has the whole key. */
  returned: Returned[] | undefined;
  showsContents: boolean;
  showsPayloads: boolean;
  showsSortKeys: boolean;
  highlight: Highlight | undefined;
  summary: Summary | undefined;
}

const DEFAULT_LIMIT = 10;

/** Parses the options that follow the query, which `defaults` contains. Throws `SearchError`. */
export function parseSearchOptions(defaults: QueryOptions, words: readonly ByteText[]): SearchOptions {
  const options: SearchOptions = {
    request: defaults.request,
    timeoutMs: defaults.timeoutMs,
    offset: 0,
    limit: DEFAULT_LIMIT,
    returned: undefined,
    showsContents: true,
    showsPayloads: false,
    showsSortKeys: false,
    highlight: undefined,
    summary: undefined,
  };
  const reader = new ArgumentReader(words);
  while (!reader.isAtEnd) {
    if (parseQueryOption(reader, options) || parseReplyOption(reader, options)) continue;
    throw new SearchError(
      `Unknown argument \`${words[reader.position]}\` at position ${reader.position + 1} for <main>`,
    );
  }
  if (options.returned?.length === 0) options.showsContents = false;
  return options;
}

/** Consumes the next option and returns true, if it is one that every query command has. */
export function parseQueryOption(reader: ArgumentReader, options: QueryOptions): boolean {
  const { request } = options;
  const option = reader.peek();
  reader.position++;
  switch (option) {
    case 'DIALECT':
      request.dialect = reader.integer(option);
      if (request.dialect < 1 || request.dialect > MAX_DIALECT) {
        throw new SearchError(`DIALECT requires a non negative integer >=1 and <= ${MAX_DIALECT}`);
      }
      return true;
    case 'PARAMS':
      if (request.params !== undefined) {
        throw new SearchError('Multiple PARAMS are not allowed. Parameters can be defined only once');
      }
      request.params = paramsOf(reader.list(option));
      return true;
    case 'VERBATIM':
      request.isVerbatim = true;
      return true;
    case 'NOSTOPWORDS':
      request.keepsStopWords = true;
      return true;
    case 'LANGUAGE':
      request.language = languageNamed(reader.text(option), 'No such language');
      return true;
    case 'SLOP':
      request.slop = reader.integer(option, -1);
      return true;
    case 'INORDER':
      request.isInOrder = true;
      return true;
    case 'INKEYS':
      request.inKeys = reader.list(option);
      return true;
    case 'INFIELDS': {
      const fields = reader.list(option);
      if (fields.length > 0) request.inFields = fields;
      return true;
    }
    case 'SCORER':
      Object.assign(request, scorerNamed(reader.text(option)));
      return true;
    case 'TIMEOUT':
      options.timeoutMs = reader.integer(option);
      return true;
    case 'FORMAT':
      if (!reader.take('STRING')) throw notSupported(`FORMAT ${reader.text(option)}`);
      return true;
    case 'WITHCOUNT':
    case 'WITHOUTCOUNT':
      // The second allows an inexact total. The total is always exact.
      return true;
    case 'PAYLOAD':
      // It is an input for the scorer, and only HAMMING would use it.
      reader.text(option);
      return true;
    case 'EXPANDER':
    case 'EXPLAINSCORE':
      throw notSupported(option);
    default:
      reader.position--;
      return false;
  }
}

function paramsOf(words: readonly ByteText[]): [ByteText, ByteText][] {
  if (words.length === 0 || words.length % 2 !== 0) {
    throw new SearchError('Parameters must be specified in PARAM VALUE pairs');
  }
  const params = new Map<ByteText, ByteText>();
  for (let i = 0; i < words.length; i += 2) {
    const name = words[i] as ByteText;
    if (params.has(name)) throw new SearchError(`Duplicate parameter \`${name}\``);
    params.set(name, words[i + 1] as ByteText);
  }
  return [...params];
}

export function scorerNamed(word: ByteText): Pick<SearchRequest, 'scorer' | 'normalizesScores'> {
  const name = word.toUpperCase();
  if (name === 'BM25STD.NORM') return { scorer: 'BM25STD', normalizesScores: true };
  const scorer = SCORERS.find((each) => each === name);
  if (scorer !== undefined) return { scorer };
  if (name === 'HAMMING') throw notSupported(`SCORER ${name}`);
  throw new SearchError(`No such scorer ${word}`);
}

/** The number of arguments of the options that filter. */
const FILTER_WORDS = 3;
const GEOFILTER_WORDS = 5;

function parseReplyOption(reader: ArgumentReader, options: SearchOptions): boolean {
  const { request } = options;
  if (reader.take('NOCONTENT')) options.showsContents = false;
  else if (reader.take('WITHSCORES')) request.showsScores = true;
  else if (reader.take('WITHPAYLOADS')) options.showsPayloads = true;
  else if (reader.take('WITHSORTKEYS')) options.showsSortKeys = true;
  else if (reader.take('RETURN'))
    options.returned = extended('RETURN', options.returned, returnedOf(reader.list('RETURN')));
  else if (reader.take('HIGHLIGHT')) options.highlight = parseHighlight(reader);
  else if (reader.take('SUMMARIZE')) options.summary = parseSummary(reader);
  else if (reader.take('FILTER'))
    request.filters = extended('FILTER', request.filters, [reader.texts('FILTER', FILTER_WORDS)]);
  else if (reader.take('GEOFILTER')) {
    request.filters = extended('GEOFILTER', request.filters, [reader.texts('GEOFILTER', GEOFILTER_WORDS)]);
  } else if (reader.take('SORTBY')) {
    if (request.sortBy !== undefined) throw new SearchError('Multiple SORTBY steps are not allowed');
    request.sortBy = {
      name: reader.text('SORTBY').replace(/^@/, ''),
      isDescending: !reader.take('ASC') && reader.take('DESC'),
    };
  } else if (reader.take('LIMIT')) {
    options.offset = reader.integer('LIMIT');
    options.limit = reader.integer('LIMIT');
    if (options.limit === 0 && options.offset !== 0) {
      throw new SearchError('The `offset` of the LIMIT must be 0 when `num` is 0');
    }
  } else return false;
  return true;
}

function extended<T>(option: string, list: readonly T[] | undefined, more: readonly T[]): T[] {
  const all = [...(list ?? []), ...more];
  if (all.length > MAX_LISTED) throw new SearchError(`${option} is limited to ${MAX_LISTED} entries`);
  return all;
}

function returnedOf(words: readonly ByteText[]): Returned[] {
  const reader = new ArgumentReader(words);
  const returned: Returned[] = [];
  while (!reader.isAtEnd) {
    const source = reader.text('RETURN');
    const hasName = reader.take('AS');
    if (hasName && reader.isAtEnd) throw new SearchError('RETURN path AS name - must be accompanied with NAME');
    returned.push({ source, name: hasName ? reader.text('RETURN') : source });
  }
  return returned;
}

function parseHighlight(reader: ArgumentReader): Highlight {
  const fields = reader.take('FIELDS') ? reader.list('HIGHLIGHT') : [];
  if (!reader.take('TAGS')) return { fields, open: '<b>', close: '</b>' };
  return { fields, open: markOf(reader, 'HIGHLIGHT'), close: markOf(reader, 'HIGHLIGHT') };
}

function markOf(reader: ArgumentReader, option: string): ByteText {
  const mark = reader.text(option);
  if (mark.length > MAX_MARK_BYTES) throw badArguments(option, `longer than ${MAX_MARK_BYTES} bytes`);
  return mark;
}

function parseSummary(reader: ArgumentReader): Summary {
  const fields = reader.take('FIELDS') ? reader.list('SUMMARIZE') : [];
  const summary = { fields, fragments: 3, length: 20, separator: '... ' };
  for (;;) {
    if (reader.take('FRAGS')) summary.fragments = reader.integer('SUMMARIZE', 1);
    else if (reader.take('LEN')) summary.length = reader.integer('SUMMARIZE', 1);
    else if (reader.take('SEPARATOR')) summary.separator = markOf(reader, 'SUMMARIZE');
    else return summary;
  }
}
