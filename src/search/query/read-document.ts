/** Reads the values of an index's attributes from a hash or a JSON document. */

import { unreachable } from '../../util/assert.ts';
import { compilePath, type JsonPath } from '../../json/path.ts';
import { select } from '../../json/select.ts';
import { isArray, isNumber, type Json, JsonError, typeOf } from '../../json/value.ts';
import { latin1 } from '../../util/bytes.ts';
import { parseNumber } from './argument-reader.ts';
import { type ByteText, decodeText, encodeText, foldCase } from '../../util/byte-text.ts';
import type { Attribute, IndexDefinition, TagAttribute, VectorAttribute } from './definition.ts';
import { type AttributeValue, type Document, IndexingFailure } from './document.ts';
import { parsePoint } from './geo.ts';
import { filterOf } from './index-filter.ts';
import { isLanguage, RELEASED_ANALYZER } from './languages.ts';
import { SearchError } from './search-error.ts';
import { decodeVector, vectorBytes, vectorOf } from './vectors.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

export type DocumentSource =
  | { readonly on: 'hash'; field(name: ByteText): Uint8Array | undefined }
  | { readonly on: 'json'; readonly root: Json };

/** Why a value does not fit its attribute. */
type Problem = string;

/**
 * Returns undefined if FILTER or SKIPINITIALSCAN excludes the key. `stamp` is the timestamp of its last write. Whatever
 * the key contains, this throws only what `source.field` throws. Requires: the source is of the type that the index is
 * on.
 */
export function readDocument(
  definition: IndexDefinition,
  source: DocumentSource & { key(): ByteText },
  stamp = Infinity,
): Document | IndexingFailure | undefined {
  if (stamp <= (definition.skippedStamp ?? -1)) return undefined;
  const filter = filterOf(definition);
  if (filter?.accepts(source.key(), (identifier) => scalarAt(definition, source, identifier)) === false)
    return undefined;
  const named = scalarAt(definition, source, definition.languageField)?.toLowerCase();
  const language = named !== undefined && isLanguage(named, definition.analyzer) ? named : definition.language;
  const values: (AttributeValue | undefined)[] = [];
  for (const attribute of definition.attributes) {
    if (stamp <= (attribute.skippedStamp ?? -1)) {
      values.push(undefined);
      continue;
    }
    const value =
      source.on === 'hash'
        ? hashValue(attribute, source.field(attribute.identifier))
        : jsonValue(attribute, selectAt(definition, source.root, attribute.identifier), definition.analyzer);
    if (typeof value === 'string') return new IndexingFailure(values.length, value);
    if (value?.type === 'TEXT') value.language = language;
    values.push(value);
  }
  const score = parseNumber(scalarAt(definition, source, definition.scoreField) ?? '');
  return {
    values,
    language,
    score: score !== undefined && Number.isFinite(score) && score >= 0 ? score : definition.score,
  };
}

/** The hash fields, or JSON paths, on which a document depends. */
export function fieldsRead(definition: IndexDefinition): ByteText[] {
  const { attributes, languageField, scoreField } = definition;
  const filtered = filterOf(definition)?.identifiers ?? [];
  const fields = [...attributes.map(({ identifier }) => identifier), ...filtered, languageField, scoreField];
  return [...new Set(fields.filter((field) => field !== undefined))];
}

/** Throws `SearchError` unless documents can be read by this definition. */
export function checkDefinition(definition: IndexDefinition): void {
  const identifiers = fieldsRead(definition);
  if (definition.on === 'hash') return;
  for (const identifier of identifiers) {
    try {
      pathOf(definition, identifier);
    } catch (error) {
      if (!(error instanceof JsonError)) throw error;
      const problem = encodeText(error.message);
      throw new SearchError(`Invalid JSONPath '${identifier}' in index '${definition.name}': ${problem}`);
    }
  }
}

const compiledPaths = new WeakMap<IndexDefinition, Map<ByteText, JsonPath>>();

function pathOf(definition: IndexDefinition, identifier: ByteText): JsonPath {
  let paths = compiledPaths.get(definition);
  if (paths === undefined) compiledPaths.set(definition, (paths = new Map<ByteText, JsonPath>()));
  let path = paths.get(identifier);
  if (path === undefined) paths.set(identifier, (path = compilePath(decodeText(identifier))));
  return path;
}

function selectAt(definition: IndexDefinition, root: Json, identifier: ByteText): Json[] | Problem {
  try {
    return select(root, pathOf(definition, identifier));
  } catch (error) {
    if (error instanceof JsonError) return error.message;
    throw error;
  }
}

/** The field of a hash, or the first scalar at a path. A boolean is 1 or 0, as in replies. */
function scalarAt(
  definition: IndexDefinition,
  source: DocumentSource,
  identifier: ByteText | undefined,
): ByteText | undefined {
  if (identifier === undefined) return undefined;
  if (source.on === 'hash') {
    const bytes = source.field(identifier);
    return bytes && textOfField(bytes);
  }
  const selected = selectAt(definition, source.root, identifier);
  const first = typeof selected === 'string' ? undefined : selected[0];
  if (typeof first === 'boolean') return first ? '1' : '0';
  return typeof first === 'string' || isNumber(first) ? encodeText(String(first)) : undefined;
}

/** The value of a hash field as text, which is charged to the budget. */
export function textOfField(bytes: Uint8Array): ByteText {
  budget.spend(cost.VALUE + bytes.length * cost.READ_BYTE);
  budget.allocate(bytes.length);
  return latin1(bytes);
}

/** A value in an error message is cut to this length. */
const QUOTED_BYTES = 64;

function hashValue(attribute: Attribute, bytes: Uint8Array | undefined): AttributeValue | Problem | undefined {
  if (bytes === undefined) return undefined;
  if (attribute.type === 'VECTOR') {
    const expected = vectorBytes(attribute);
    budget.spend(expected);
    if (bytes.length === expected) return { type: 'VECTOR', vectors: [decodeVector(attribute, bytes)] };
    return `Could not add vector with blob size ${bytes.length} (expected size ${expected})`;
  }
  const text = textOfField(bytes);
  if (attribute.type !== 'NUMERIC') return valueOfTexts(attribute, [text]);
  const number = parseNumber(text);
  if (number === undefined) return `Invalid numeric value: '${text.slice(0, QUOTED_BYTES)}'`;
  return { type: 'NUMERIC', numbers: [number] };
}

/** An array among the selected values stands for its elements, and null for nothing. */
function jsonValue(
  attribute: Attribute,
  selected: Json[] | Problem,
  analyzer: number,
): AttributeValue | Problem | undefined {
  if (typeof selected === 'string') return selected;
  if (selected.length === 0) return undefined;
  if (attribute.type === 'VECTOR') return jsonVectors(attribute, selected, analyzer);
  const texts: ByteText[] = [];
  const numbers: number[] = [];
  for (const value of selected) {
    for (const item of isArray(value) ? value : [value]) {
      budget.spend(cost.VALUE + (typeof item === 'string' ? item.length * cost.READ_BYTE : 0));
      if (item === null) continue;
      if (attribute.type === 'NUMERIC' && isNumber(item)) numbers.push(Number(item));
      else if (attribute.type !== 'NUMERIC' && typeof item === 'string') texts.push(encodeText(item));
      else if (attribute.type === 'TAG' && typeof item === 'boolean') texts.push(String(item));
      else return `Invalid JSON type: a ${attribute.type} field cannot hold a value of type ${typeOf(item)}`;
    }
  }
  return attribute.type === 'NUMERIC' ? { type: 'NUMERIC', numbers } : valueOfTexts(attribute, texts);
}

function jsonVectors(
  attribute: VectorAttribute,
  selected: readonly Json[],
  analyzer: number,
): AttributeValue | Problem {
  const vectors = [];
  for (const value of selected) {
    const isList = isArray(value) && !isNumber(value[0]) && (value.length > 0 || analyzer === RELEASED_ANALYZER);
    for (const item of isList ? value : [value]) {
      budget.spend(attribute.dimensions * cost.CLAUSE);
      if (item === null) continue;
      if (!isArray(item) || item.length !== attribute.dimensions || !item.every(isNumber)) {
        return `Invalid vector: expected an array of ${attribute.dimensions} numbers`;
      }
      vectors.push(vectorOf(attribute, item.map(Number)));
    }
  }
  return { type: 'VECTOR', vectors };
}

function valueOfTexts(
  attribute: Extract<Attribute, { type: 'TAG' | 'TEXT' | 'GEO' }>,
  texts: readonly ByteText[],
): AttributeValue | Problem {
  switch (attribute.type) {
    case 'TAG':
      return { type: 'TAG', tags: tagsOf(attribute, texts), first: texts[0] };
    case 'TEXT':
      return { type: 'TEXT', texts: texts.filter((text) => text !== '' || attribute.indexesEmpty), words: undefined };
    case 'GEO': {
      budget.spend(texts.length * cost.POINT);
      const points = texts.map(parsePoint);
      return points.every((point) => point !== undefined) ? { type: 'GEO', points } : 'Invalid geo string';
    }
    default:
      return unreachable(attribute);
  }
}

function tagsOf({ separator, isCaseSensitive, indexesEmpty }: TagAttribute, texts: readonly ByteText[]): ByteText[] {
  const tags: ByteText[] = [];
  for (const text of texts) {
    budget.spend(text.length * cost.FOLDED_BYTE);
    for (let start = 0; ;) {
      budget.spend(cost.VALUE);
      const found = separator === '' ? -1 : text.indexOf(separator, start);
      const tag = trimSpaces(text.slice(start, found < 0 ? text.length : found));
      if (tag !== '' || indexesEmpty) tags.push(isCaseSensitive ? tag : foldCase(tag));
      if (found < 0) break;
      start = found + separator.length;
    }
  }
  return tags;
}

/** `String.trim` would also remove the byte 0xa0, which is a part of many UTF-8 characters. */
function trimSpaces(text: ByteText): ByteText {
  const isSpace = (at: number): boolean => ' \t\n\v\f\r'.includes(text.charAt(at));
  let start = 0;
  let end = text.length;
  while (start < end && isSpace(start)) start++;
  while (start < end && isSpace(end - 1)) end--;
  return text.slice(start, end);
}
