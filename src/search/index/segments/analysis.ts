/**
 * The analysis of a key: all that a part stores about it. It is a pure function of the key's value, so that of a large
 * document can be made in the worker thread. See coding.ts for the elements.
 *
 * ```
 * header     search/index/record-header.ts
 * f64 frequency of the most frequent word | f64 score | f64 when it is due
 * varint traits, each: text
 * each attribute that has a column (columns.ts):  f64 if it is NUMERIC, and otherwise: varint length | cell
 * each term (fields.ts), to the end:  text | varint frequency | its positions, as in postings.ts
 * ```
 */

import { JsonError } from '../../../json/value.ts';
import { compileLoad, type Load } from '../../aggregate/loads.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import type { Attribute, IndexDefinition } from '../../query/definition.ts';
import { type AttributeValue, type Document, IndexingFailure, type Words } from '../../query/document.ts';
import { termValues } from '../../query/document-terms.ts';
import { cost, MAX_SORT_BYTES } from '../../query/limits.ts';
import { type DocumentSource, readDocument } from '../../query/read-document.ts';
import { highestFrequency } from '../../query/scorers.ts';
import { VALUE } from '../../query/term-format.ts';
import { MAX_TERM_BYTES } from '../../query/term.ts';
import { lengthOf, wordsOf } from '../../query/words.ts';
import { budget } from '../../../util/budget.ts';
import { type DocumentTask, failureOf, sourceOf } from '../document-job.ts';
import { ALWAYS_DUE_MS, HEADER_BYTES, type Indexed, NOT_INDEXED, termsKind, writeHeader } from '../record-header.ts';
import { bytesIn, Encoder } from './coding.ts';
import { isStored } from './columns.ts';
import { fieldOf, HIDDEN_TERM, IRREGULAR, trait } from './fields.ts';
import { storedPositions } from './postings.ts';

/** A larger analysis would delay other clients when it is added to the tail. Every search reads such a key instead. */
const MAX_BYTES = 4 << 20;
const MAX_TERMS = 65_536;

const BLANK_HEADER = new Uint8Array(HEADER_BYTES);

const output = new Encoder();

/** `dueMs` is the row's first deadline, or 0. The record is valid until the next one is made. */
export function analysisTask(definition: IndexDefinition, dueMs: number): DocumentTask<Indexed> {
  return {
    definition,
    name: 'analysis',
    settings: dueMs,
    run(value) {
      try {
        const source = sourceOf(definition, value);
        const read = readDocument(definition, source, value.stamp);
        if (read === undefined || read instanceof IndexingFailure) return withoutDocument(definition, dueMs, read);
        return { record: analyze(definition, source, read, dueMs), document: undefined, failure: undefined };
      } catch (thrown) {
        // A replica must accept the write even if it cannot parse what another release has stored.
        return withoutDocument(
          definition,
          dueMs,
          thrown instanceof JsonError ? new IndexingFailure(0, thrown.message) : failureOf(thrown),
        );
      }
    },
  };
}

/** The analysis of a key that is not a document. It may become one when a field expires. */
function withoutDocument(definition: IndexDefinition, dueMs: number, failure?: IndexingFailure): Indexed {
  if (failure === undefined && dueMs === 0) return NOT_INDEXED;
  const kind = failure === undefined ? termsKind.OTHER : termsKind.FAILURE;
  return { record: hidden(definition, kind, 0, dueMs), document: undefined, failure };
}

function hidden({ attributes, score }: IndexDefinition, kind: number, length: number, dueMs: number): Uint8Array {
  begin(0, score, dueMs, [trait.HIDDEN]);
  for (const attribute of attributes) writeValue(attribute, undefined);
  output.text(HIDDEN_TERM).varint(0);
  writeHeader(output.bytes, kind, 0, length);
  return output.written;
}

function begin(highest: number, score: number, dueMs: number, traits: readonly string[]): void {
  output.clear().raw(BLANK_HEADER).double(highest).double(score);
  output.double(dueMs === 0 ? Infinity : dueMs).varint(traits.length);
  for (const name of traits) output.text(name);
}

function analyze(definition: IndexDefinition, source: DocumentSource, document: Document, dueMs: number): Uint8Array {
  const { attributes } = definition;
  const { values, score } = document;
  const length = lengthOf(definition, document);
  const language = document.language === definition.language ? undefined : document.language;
  begin(highestFrequency(definition, document), score, dueMs, traitsOf(definition, document));
  for (let i = 0; i < attributes.length; i++) writeValue(attributes[i] as Attribute, values[i]);
  const loads = storedLoadsOf(definition);
  let terms = 0;
  let firstPosition = 0;
  for (let i = 0; i < attributes.length; i++) {
    const attribute = attributes[i] as Attribute;
    const value = values[i];
    const read = loads[i]?.read;
    if (read !== undefined && read(source) !== storedValueOf(value)) writeTerm(fieldOf(i), IRREGULAR, 0);
    if (!attribute.isIndexed) continue;
    if (value?.type === 'TEXT') {
      const words = wordsOf(definition, value);
      terms += words.positions.size;
      if (terms <= MAX_TERMS) writeWords(fieldOf(i, language) + VALUE, words, firstPosition);
      firstPosition += words.span;
      continue;
    }
    const all = termValues(attribute, value);
    for (const term of all.length > 1 ? new Set(all) : all) if (++terms <= MAX_TERMS) writeTerm(fieldOf(i), term, 0);
  }
  if (terms > MAX_TERMS || output.length > MAX_BYTES)
    return hidden(definition, termsKind.DOCUMENT, length, ALWAYS_DUE_MS);
  writeHeader(output.bytes, termsKind.DOCUMENT, terms, length);
  return output.written;
}

function traitsOf(definition: IndexDefinition, { values, language, score }: Document): string[] {
  const traits: string[] = [];
  if (language !== definition.language) traits.push(trait.LANGUAGE + language);
  if (score !== definition.score) traits.push(trait.SCORED);
  values.forEach((value, i) => {
    if (value?.type === 'NUMERIC' && value.numbers.length > 1) traits.push(`${trait.SEVERAL}${i}`);
  });
  return traits;
}

/** What the column of a NUMERIC, TAG or TEXT attribute holds. */
function storedValueOf(value: AttributeValue | undefined): number | ByteText | undefined {
  if (value?.type === 'NUMERIC') return value.numbers[0];
  const text = value?.type === 'TAG' ? value.first : value?.type === 'TEXT' ? value.texts[0] : undefined;
  return text !== undefined && text.length <= MAX_SORT_BYTES ? text : undefined;
}

function writeValue(attribute: Attribute, value: AttributeValue | undefined): void {
  if (attribute.type === 'VECTOR') {
    const vectors = value?.type === 'VECTOR' ? value.vectors : [];
    output.varint(vectors.length * (vectors[0]?.byteLength ?? 0));
    for (const vector of vectors) output.raw(bytesIn(vector));
  } else if (isStored(attribute)) {
    const stored = storedValueOf(value);
    if (typeof stored === 'string')
      output
        .varint(1 + stored.length)
        .characters(VALUE)
        .characters(stored);
    else if (attribute.type === 'NUMERIC') output.double(stored ?? NaN);
    else output.varint(0);
  }
}

function writeTerm(prefix: ByteText, rest: ByteText, frequency: number): void {
  budget.spend(2 * cost.TERM + storedPositions(frequency) * cost.POSITION);
  output
    .varint(prefix.length + rest.length)
    .characters(prefix)
    .characters(rest)
    .varint(frequency);
}

/** Long words may be cut to the same term. A search reads the rows of such a term, so one posting serves for all. */
function writeWords(prefix: ByteText, words: Words, firstPosition: number): void {
  words.positions.forEach((positions, word) => {
    writeTerm(prefix, word.length < MAX_TERM_BYTES ? word : word.slice(0, MAX_TERM_BYTES - 1), positions.length);
    for (let i = 0, previous = 0 - firstPosition; i < storedPositions(positions.length); i++) {
      output.varint((positions[i] as number) - previous);
      previous = positions[i] as number;
    }
  });
}

const storedLoads = new WeakMap<IndexDefinition, (Load | undefined)[]>();

/** How FT.AGGREGATE reads each stored attribute from a row. */
function storedLoadsOf(definition: IndexDefinition): (Load | undefined)[] {
  let loads = storedLoads.get(definition);
  if (loads === undefined) {
    loads = definition.attributes.map((attribute) => {
      const request = { source: attribute.name, name: attribute.name, isExplicit: true, showsAllMatches: false };
      return isStored(attribute) ? compileLoad(definition, request) : undefined;
    });
    storedLoads.set(definition, loads);
  }
  return loads;
}
