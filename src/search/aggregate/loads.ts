/** How the properties of a row are read from a key that matches. */

import { compilePath } from '../../json/path.ts';
import { select } from '../../json/select.ts';
import { serializeJson } from '../../json/serialize.ts';
import type { Json } from '../../json/value.ts';
import { parseNumber } from '../query/argument-reader.ts';
import { type ByteText, decodeText, foldCase } from '../../util/byte-text.ts';
import { type Attribute, attributeNamed, type IndexDefinition } from '../query/definition.ts';
import { type DocumentSource, textOfField } from '../query/read-document.ts';
import type { Match } from '../query/search.ts';
import type { ResultRow, Value } from './value.ts';

export const KEY_PROPERTY = '__key';
export const SCORE_PROPERTY = '__score';

export interface Load {
  readonly name: ByteText;
  readonly request: LoadRequest;
  /** The hash field that it reads. */
  readonly identifier?: ByteText;
  /** Returns undefined if the key has no such field. Absent for the key's name, which is not in its value. */
  readonly read?: (source: DocumentSource) => Value | undefined;
}

export interface LoadRequest {
  /** An attribute, a hash field, a JSON path, or `KEY_PROPERTY`. */
  readonly source: ByteText;
  readonly name: ByteText;
  /** Whether LOAD names it. Otherwise it is an attribute that a step uses. */
  readonly isExplicit: boolean;
  /** Whether a JSON path yields the text of an array of all its matches, instead of the first one. */
  readonly showsAllMatches: boolean;
}

/** Throws `JsonError` for an invalid path. */
export function compileLoad(definition: IndexDefinition, request: LoadRequest): Load {
  const { source, name } = request;
  if (source === KEY_PROPERTY) return { name, request };
  const attribute = definition.attributes[attributeNamed(definition, source)];
  const identifier = attribute?.identifier ?? source;
  if (definition.on === 'hash') {
    const convert = conversionOf(attribute, request.isExplicit);
    return {
      name,
      request,
      identifier,
      read: (document) => {
        const bytes = document.on === 'hash' ? document.field(identifier) : undefined;
        return bytes && convert(textOfField(bytes));
      },
    };
  }
  if (attribute === undefined && !source.startsWith('$')) return { name, request, read: () => undefined };
  const path = compilePath(decodeText(identifier));
  return {
    name,
    request,
    read: (document) => {
      const matches = document.on === 'json' ? select(document.root, path) : [];
      if (matches[0] === undefined) return undefined;
      return valueOfJson(request.showsAllMatches ? matches : matches[0]);
    },
  };
}

/** As in Redis, a SORTABLE attribute is seen in lower case, unless it is UNF or LOAD names it. */
export function conversionOf(
  attribute: Attribute | undefined,
  isExplicit: boolean,
): (text: ByteText) => number | ByteText {
  if (attribute?.type === 'NUMERIC') return (text) => parseNumber(text) ?? text;
  const ignoresCase = attribute?.type === 'TEXT' || (attribute?.type === 'TAG' && !attribute.isCaseSensitive);
  return ignoresCase && attribute.isSortable && !attribute.isUnnormalized && !isExplicit ? foldCase : (text) => text;
}

/** An integer that a double cannot hold stays text, so that it is returned unchanged. */
function valueOfJson(value: Json): Value {
  if (value === null || typeof value === 'number') return value;
  if (typeof value === 'boolean') return Number(value);
  if (typeof value === 'bigint' && Number.isSafeInteger(Number(value))) return Number(value);
  // The copy keeps a short string from holding on to the text of its whole document.
  return textOfField(Buffer.from(typeof value === 'string' ? value : serializeJson(value)));
}

/** Adds what the match itself says to the fields that were read from its key: distances, the score and the key's name. */
export function completeRow(loaded: ResultRow, match: Match, loads: readonly Load[], showsScore: boolean): ResultRow {
  for (const { name, read } of loads) if (read === undefined) loaded.fields.set(name, match.key);
  if (!showsScore && match.distances.length === 0) return loaded;
  const fields = new Map<ByteText, Value>(match.distances);
  if (showsScore) fields.set(SCORE_PROPERTY, match.score);
  for (const [name, value] of loaded.fields) if (!fields.has(name)) fields.set(name, value);
  return { fields, stamp: loaded.stamp };
}
