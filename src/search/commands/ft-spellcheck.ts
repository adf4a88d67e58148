/** FT.SPELLCHECK. It finds similar words in the dictionary of the index's terms. */

import { dictionaryWords } from './dictionaries.ts';
import { CommandError } from '../../commands/errors.ts';
import { DecimalReply, MapReply, type Reply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { Index } from '../service/search-service.ts';
import { valuesOf } from '../query/column.ts';
import { ArgumentReader } from '../query/argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compileSearch } from '../query/compile.ts';
import { parseQueryOption, type QueryOptions } from '../query/request-parser.ts';
import { type Correction, SpellingCheck, type QueryWord } from '../query/spelling.ts';
import {
  bulk,
  type Call,
  defaultOptions,
  ftRow,
  indexNamed,
  labeled,
  textsOf,
  withTimeout,
  type SearchCommand,
} from './ft-row.ts';
import { Pacer } from '../../util/budget.ts';
import type { TermSelector } from '../query/projection.ts';

const MAX_DISTANCE = 4;

/** Words of a dictionary that are compared with the query before other commands may run. */
const SLICE_WORDS = 256;

interface SpellingOptions extends QueryOptions {
  distance: number;
  readonly dictionaries: { readonly name: ByteText; readonly isIncluded: boolean }[];
}

function parseOptions(call: Call): SpellingOptions {
  const options: SpellingOptions = { ...defaultOptions(call), distance: 1, dictionaries: [] };
  const reader = new ArgumentReader(textsOf(call.args, 3));
  while (!reader.isAtEnd) {
    if (reader.take('DISTANCE')) {
      options.distance = reader.integer('DISTANCE');
      if (options.distance < 1 || options.distance > MAX_DISTANCE) {
        throw new CommandError(`bad distance given, distance must be a natural number between 1 to ${MAX_DISTANCE}`);
      }
    } else if (reader.take('TERMS')) {
      const isIncluded = reader.take('INCLUDE');
      if (!isIncluded && !reader.take('EXCLUDE')) {
        throw new CommandError('bad format, exclude/include operation was not given');
      }
      options.dictionaries.push({ name: reader.text('TERMS'), isIncluded });
    } else if (!parseQueryOption(reader, options)) throw new CommandError(`Unknown argument \`${reader.peek()}\``);
  }
  return options;
}

/** A dictionary is a key, so the user needs the right to read it. */
function* readDictionary(call: Call, index: Index, name: ByteText): Sliced<readonly ByteText[]> {
  if (!call.client.context.mayRead('ft.spellcheck', bulk(name))) {
    throw new CommandError('NOPERM User does not have the required permissions to read the dictionary');
  }
  const [words = []] = yield* call.searches.read(call, index, [name], dictionaryWords);
  if (words.length === 0) throw new CommandError(`Dict does not exist: ${name}`);
  return words;
}

function* correct(call: Call, index: Index, options: SpellingOptions): Sliced<Correction[]> {
  const { definition } = index;
  const search = compileSearch(definition, { ...options.request, isVerbatim: true });
  const check = new SpellingCheck(search, options.distance);
  const pacer = new Pacer();
  for (const { name, isIncluded } of options.dictionaries) {
    for (const [i, word] of (yield* readDictionary(call, index, name)).entries()) {
      if (isIncluded) check.include(word);
      else check.exclude(word);
      if ((i + 1) % SLICE_WORDS === 0 || pacer.isDue) yield* pacer.rest(undefined);
    }
  }
  const everything = compileSearch(definition, { query: '*', dialect: 2, isUnordered: true });
  const service = call.searches;
  // The words that some document has need no suggestions, and would have the most.
  for (const isDistinct of [true, false]) {
    const words = check.unknownWords;
    if (words.length === 0) return [];
    const selectors = words.map(({ attributes, pattern }): TermSelector => ({
      attributes,
      pattern: isDistinct ? { kind: 'exact', text: pattern.text } : pattern,
    }));
    const tuples = service.tuples(index, everything, { kind: 'terms', selectors, isDistinct });
    for (let chunk = yield* tuples.next(call); chunk !== undefined; chunk = yield* tuples.next(call)) {
      const [found = [], places = []] = chunk.columns.map(valuesOf);
      for (const [i, word] of found.entries())
        check.addHolder(words[places[i] as number] as QueryWord, word as ByteText);
      yield undefined;
    }
  }
  const { total } = yield* service.search(call, index, everything, { offset: 0, limit: 0, load: () => undefined });
  return check.corrections(total);
}

function* spellcheck(call: Call): Sliced<Reply> {
  const index = yield* indexNamed(call);
  const options = parseOptions(call);
  const corrections = yield* withTimeout(call, options.timeoutMs, correct(call, index, options));
  const decimal = (score: number): Reply => new DecimalReply(String(score));
  if (call.client.protocol === 2) {
    return corrections.map(({ word, suggestions }) => [
      'TERM',
      bulk(word),
      suggestions.map(([text, score]) => [decimal(score), bulk(text)]),
    ]);
  }
  const results = corrections.map(({ word, suggestions }): [Reply, Reply] => [
    bulk(word),
    suggestions.map(([text, score]) => new MapReply([[bulk(text), decimal(score)]])),
  ]);
  return labeled([['results', new MapReply(results)]]);
}

export const ftSpellcheckCommand: SearchCommand = ftRow({
  name: 'ft.spellcheck',
  arity: -3,
  readsDocuments: true,
  syntax: 'index query [DISTANCE distance:i] [(TERMS (INCLUDE|EXCLUDE) dictionary)].. [DIALECT dialect:i]',
  summary: 'Suggests corrections for the words of a query that no document has.',
  since: '1.4.0',
  complexity: 'O(N) for N documents with a similar word',
  run: spellcheck,
});
