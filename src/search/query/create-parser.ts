/** Parses the arguments of FT.CREATE and FT.ALTER. */

import { ArgumentReader } from './argument-reader.ts';
import { parseAttribute } from './attribute-parser.ts';
import { type ByteText, foldCase } from '../../util/byte-text.ts';
import type { Attribute, IndexDefinition, IndexOption } from './definition.ts';
import { ANALYZER_VERSION, languageNamed } from './languages.ts';
import { MAX_ATTRIBUTES, MAX_PREFIXES, MAX_STOP_WORDS } from './limits.ts';
import { checkDefinition } from './read-document.ts';
import { SearchError } from './search-error.ts';

type Draft = { -readonly [Key in keyof IndexDefinition]: IndexDefinition[Key] };

/**
 * Parses what follows FT.CREATE, beginning with the name. SKIPINITIALSCAN gives a `skippedStamp` of 0, which the caller
 * replaces. Throws `SearchError`.
 */
export function parseCreate(words: readonly ByteText[]): IndexDefinition {
  const reader = new ArgumentReader(words);
  const draft: Draft = {
    name: reader.text('the index name'),
    on: 'hash',
    prefixes: [''],
    attributes: [],
    language: 'english',
    score: 1,
    analyzer: ANALYZER_VERSION,
    options: [],
  };
  while (!reader.take('SCHEMA')) {
    if (reader.isAtEnd) throw new SearchError('No schema found');
    parseOption(reader, draft);
  }
  return withAttributes(draft, reader);
}

/** Parses the arguments of FT.ALTER from SCHEMA on, and returns the new definition. Throws `SearchError`. */
export function alterDefinition(
  definition: IndexDefinition,
  words: readonly ByteText[],
  skippedStamp?: number,
): IndexDefinition {
  const reader = new ArgumentReader(words);
  if (!reader.take('SCHEMA')) throw new SearchError('ALTER must be followed by SCHEMA');
  if (!reader.take('ADD')) throw new SearchError('Unknown action passed to ALTER SCHEMA');
  return withAttributes(definition, reader, skippedStamp);
}

function parseOption(reader: ArgumentReader, draft: Draft): void {
  const word = reader.text('an option');
  const option = word.toUpperCase();
  switch (option) {
    case 'ON': {
      const on = reader.text(option).toLowerCase();
      if (on !== 'hash' && on !== 'json') throw new SearchError('Invalid rule type');
      draft.on = on;
      return;
    }
    case 'PREFIX': {
      const prefixes = limitedList(reader, option, MAX_PREFIXES);
      draft.prefixes = prefixes.length === 0 ? [''] : prefixes;
      return;
    }
    case 'FILTER':
      draft.filter = reader.text(option);
      return;
    case 'LANGUAGE':
      draft.language = languageNamed(reader.text(option), 'Invalid language');
      return;
    case 'LANGUAGE_FIELD':
      draft.languageField = reader.text(option);
      return;
    case 'SCORE':
      draft.score = reader.number(option);
      if (draft.score < 0 || draft.score > 1) throw new SearchError('Invalid score');
      return;
    case 'SCORE_FIELD':
      draft.scoreField = reader.text(option);
      return;
    case 'PAYLOAD_FIELD':
      draft.payloadField = reader.text(option);
      return;
    case 'STOPWORDS':
      draft.stopWords = [...new Set(limitedList(reader, option, MAX_STOP_WORDS).map(foldCase))];
      return;
    case 'NOOFFSETS':
    case 'NOHL':
    case 'NOFIELDS':
    case 'NOFREQS':
    case 'MAXTEXTFIELDS':
      draft.options = [...new Set<IndexOption>([...draft.options, option])];
      return;
    case 'INDEXALL':
      // It makes Redis keep a list of all documents, to answer `*` faster. The results are the same.
      if (!reader.take('ENABLE') && !reader.take('DISABLE')) {
        throw new SearchError('Invalid argument for `INDEXALL`, use ENABLE/DISABLE');
      }
      return;
    case 'TEMPORARY':
      draft.idleSeconds = reader.integer(option, 1);
      return;
    case 'SKIPINITIALSCAN':
      draft.skippedStamp = 0;
      return;
    default:
      throw new SearchError(`Unknown argument \`${word}\``);
  }
}

function limitedList(reader: ArgumentReader, option: string, limit: number): ByteText[] {
  const list = reader.list(option);
  if (list.length > limit) throw new SearchError(`${option} is limited to ${limit} arguments`);
  return list;
}

/** Appends the attributes that the remaining arguments declare. */
function withAttributes(definition: IndexDefinition, reader: ArgumentReader, skippedStamp?: number): IndexDefinition {
  if (reader.isAtEnd) throw new SearchError('Fields arguments are missing');
  const attributes: Attribute[] = [...definition.attributes];
  while (!reader.isAtEnd) {
    if (attributes.length === MAX_ATTRIBUTES) throw new SearchError(`Schema is limited to ${MAX_ATTRIBUTES} fields`);
    const attribute = parseAttribute(reader, definition.on);
    if (attributes.some(({ name }) => name === attribute.name)) {
      throw new SearchError(`Duplicate field in schema - ${attribute.name}`);
    }
    attributes.push(skippedStamp === undefined ? attribute : { ...attribute, skippedStamp });
  }
  const extended = { ...definition, attributes };
  checkDefinition(extended);
  return extended;
}
