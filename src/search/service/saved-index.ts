/** Describes an index as the arguments of FT.CREATE, for exports. All text is in Latin-1. */

import { counted, type SavedIndex } from '../../rdb/redisearch.ts';
import type { Attribute, IndexDefinition } from '../query/definition.ts';
import type { Index } from './search-service.ts';

/** Returns an index of this node in the form in which others arrive. */
export function savedIndexOf({ definition, aliases }: Index): SavedIndex {
  const synonyms = new Map(definition.synonyms?.map(({ id, words }) => [id, words]));
  return { name: definition.name, definition: definitionWords(definition), synonyms, aliases };
}

/** Returns what follows the name in an FT.CREATE that gives this definition. */
export function definitionWords(definition: IndexDefinition): string[] {
  const { on, prefixes, options, stopWords, attributes } = definition;
  const named = pairs({
    ON: on.toUpperCase(),
    FILTER: definition.filter,
    LANGUAGE: definition.language,
    LANGUAGE_FIELD: definition.languageField,
    SCORE: definition.score,
    SCORE_FIELD: definition.scoreField,
    PAYLOAD_FIELD: definition.payloadField,
  });
  const stops = stopWords === undefined ? [] : counted('STOPWORDS', stopWords);
  return named.concat(counted('PREFIX', prefixes), options, stops, 'SCHEMA', attributes.flatMap(attributeWords));
}

function attributeWords(attribute: Attribute): string[] {
  const flags = Object.entries({
    CASESENSITIVE: attribute.type === 'TAG' && attribute.isCaseSensitive,
    NOSTEM: attribute.type === 'TEXT' && !attribute.isStemmed,
    WITHSUFFIXTRIE: 'hasSuffixTrie' in attribute && attribute.hasSuffixTrie,
    INDEXEMPTY: attribute.indexesEmpty,
    INDEXMISSING: attribute.indexesMissing,
    SORTABLE: attribute.isSortable,
    UNF: attribute.isUnnormalized,
    NOINDEX: !attribute.isIndexed,
  }).flatMap(([flag, isSet]) => (isSet ? [flag] : []));
  return [attribute.identifier, 'AS', attribute.name, attribute.type, ...parameterWords(attribute), ...flags];
}

function parameterWords(attribute: Attribute): string[] {
  if (attribute.type === 'TEXT') return pairs({ WEIGHT: attribute.weight, PHONETIC: attribute.phonetic });
  if (attribute.type === 'TAG') return pairs({ SEPARATOR: attribute.separator || undefined });
  if (attribute.type !== 'VECTOR') return [];
  const { algorithm, element, dimensions, metric, tuning } = attribute;
  return counted(algorithm, pairs({ TYPE: element, DIM: dimensions, DISTANCE_METRIC: metric, ...tuning }));
}

function pairs(options: Readonly<Record<string, string | number | undefined>>): string[] {
  return Object.entries(options).flatMap(([option, value]) => (value === undefined ? [] : [option, String(value)]));
}
