/** A projection says which values a command needs of every match. Each match gives some tuples of them. */

import { compileLoad, KEY_PROPERTY, type LoadRequest } from '../aggregate/loads.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from './definition.ts';
import type { Document } from './document.ts';
import { matchesPattern } from './patterns.ts';
import type { Pattern } from './query.ts';
import type { DocumentSource } from './read-document.ts';
import { wordsOf } from './words.ts';

/** It is plain data, and travels between nodes as JSON. */
export type Projection = ValuesProjection | TermsProjection;

/** One tuple for each match, with a value for each load. Requires: each names an attribute or the key. */
export interface ValuesProjection {
  readonly kind: 'values';
  readonly loads: readonly LoadRequest[];
}

/** One tuple for each selector and each distinct word or tag of the match that it selects: the word, and the selector's place. */
export interface TermsProjection {
  readonly kind: 'terms';
  readonly selectors: readonly TermSelector[];
  /** A tuple may be left out if another match has the same one. */
  readonly isDistinct: boolean;
}

export interface TermSelector {
  readonly attributes: readonly number[];
  readonly pattern: Pattern;
}

/** Undefined if the key lacks the field. */
export type Scalar = number | ByteText | null | undefined;
export type Tuple = readonly Scalar[];

type Project = (key: ByteText, document: Document, source: () => DocumentSource) => Tuple[];

/** Returns the function that defines the tuples of a match. */
export function compileProjection(definition: IndexDefinition, projection: Projection): Project {
  if (projection.kind === 'terms') {
    return (_key, document) =>
      projection.selectors.flatMap((selector, i) =>
        Array.from(selectedIn(definition, document, selector), (word) => [word, i]),
      );
  }
  const loads = projection.loads.map((request) => compileLoad(definition, request));
  return (key, _document, sourceOf) => {
    const source = sourceOf();
    return [loads.map(({ request, read }) => (request.source === KEY_PROPERTY ? key : (read?.(source) as Scalar)))];
  };
}

function selectedIn(
  definition: IndexDefinition,
  { values }: Document,
  { attributes, pattern }: TermSelector,
): Set<ByteText> {
  const selected = new Set<ByteText>();
  for (const i of attributes) {
    const value = values[i];
    const words =
      value?.type === 'TEXT' ? wordsOf(definition, value).positions.keys() : value?.type === 'TAG' ? value.tags : [];
    for (const word of words) if (matchesPattern(pattern, word)) selected.add(word);
  }
  return selected;
}
