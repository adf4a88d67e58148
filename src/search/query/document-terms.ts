/** The terms under which an index lists a document. */

import { unreachable } from '../../util/assert.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Attribute, IndexDefinition, TextAttribute } from './definition.ts';
import type { AttributeValue, Document, TextValue, Words } from './document.ts';
import { soundOf, stemOf } from './languages.ts';
import { MISSING, numberTerm, pointTerm, SOUND, STEM, textTerm, VALUE } from './term-format.ts';
import type { Term } from './term.ts';
import { wordsOf } from './words.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

/** The terms are distinct, and ordered by attribute. */
export function termsOf(definition: IndexDefinition, document: Document): Term[] {
  const terms: Term[] = [];
  const { attributes } = definition;
  for (let i = 0; i < attributes.length; i++) {
    const attribute = attributes[i] as Attribute;
    const value = document.values[i];
    if (!attribute.isIndexed) continue;
    if (value?.type === 'TEXT') {
      const counts = countTerms(attribute as TextAttribute, wordsOf(definition, value), document.language);
      for (const [term, occurrences] of counts) terms.push({ attribute: i, value: term, occurrences });
      continue;
    }
    const values = termValues(attribute, value);
    for (const term of values.length > 1 ? new Set(values) : values) {
      budget.spend(cost.VALUE);
      terms.push({ attribute: i, value: term, occurrences: undefined });
    }
  }
  return terms;
}

/** The terms of a value that is not a text. They may repeat. */
export function termValues(attribute: Attribute, value: Exclude<AttributeValue, TextValue> | undefined): ByteText[] {
  if (value === undefined) return attribute.indexesMissing ? [MISSING] : [];
  switch (value.type) {
    case 'TAG':
      return charged(value.tags, (tag) => textTerm(VALUE, tag));
    case 'NUMERIC':
      return charged(value.numbers, numberTerm);
    case 'GEO':
      return charged(value.points, pointTerm);
    case 'VECTOR':
      return value.vectors.length > 0 ? [VALUE] : [];
    default:
      return unreachable(value);
  }
}

function charged<T>(values: readonly T[], termOf: (value: T) => ByteText): ByteText[] {
  return values.map((value) => {
    budget.spend(cost.TERM);
    return termOf(value);
  });
}

/** The terms of a text's words, stems and sounds, with the number of words that have each. */
function countTerms(attribute: TextAttribute, { positions }: Words, language: string): Map<ByteText, number> {
  const counts = new Map<ByteText, number>();
  const add = (term: ByteText, occurrences: number): unknown => counts.set(term, (counts.get(term) ?? 0) + occurrences);
  for (const [word, { length }] of positions) {
    budget.spend(cost.TERM);
    add(textTerm(VALUE, word), length);
    const stem = attribute.isStemmed ? stemOf(word, language) : word;
    if (stem !== word) add(textTerm(STEM, stem), length);
    const sound = attribute.phonetic === undefined ? undefined : soundOf(word);
    if (sound !== undefined) add(textTerm(SOUND, sound), length);
  }
  return counts;
}
