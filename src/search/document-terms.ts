/** The terms under which an index lists a document. */

import type { ByteText } from './byte-text.ts';
import type { Attribute, IndexDefinition } from './definition.ts';
import type { AttributeValue, Document } from './document.ts';
import { soundOf, stemOf } from './languages.ts';
import { MISSING, numberTerm, pointTerm, SOUND, STEM, textTerm, VALUE } from './term-format.ts';
import type { Term } from './term.ts';
import { wordsOf } from './words.ts';

/** The terms are distinct, and ordered by attribute. */
export function termsOf(definition: IndexDefinition, document: Document): Term[] {
  const terms: Term[] = [];
  definition.attributes.forEach((attribute, i) => {
    if (!attribute.isIndexed) return;
    const values = termValues(definition, attribute, document.values[i], document.language);
    for (const value of values.length > 1 ? new Set(values) : values) terms.push({ attribute: i, value });
  });
  return terms;
}

function termValues(
  definition: IndexDefinition,
  attribute: Attribute,
  value: AttributeValue | undefined,
  language: string,
): ByteText[] {
  if (value === undefined) return attribute.indexesMissing ? [MISSING] : [];
  switch (value.type) {
    case 'TAG':
      return value.tags.map((tag) => textTerm(VALUE, tag));
    case 'NUMERIC':
      return value.numbers.map(numberTerm);
    case 'GEO':
      return value.points.map(pointTerm);
    case 'VECTOR':
      return value.vectors.length > 0 ? [VALUE] : [];
    case 'TEXT': {
      const values: ByteText[] = [];
      if (attribute.type !== 'TEXT') return values;
      for (const word of wordsOf(definition, value).positions.keys()) {
        values.push(textTerm(VALUE, word));
        const stem = attribute.isStemmed ? stemOf(word, language) : word;
        if (stem !== word) values.push(textTerm(STEM, stem));
        const sound = attribute.phonetic === undefined ? undefined : soundOf(word);
        if (sound !== undefined) values.push(textTerm(SOUND, sound));
      }
      return values;
    }
  }
}
