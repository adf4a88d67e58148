/**
 * The terms of a part's dictionary. Each begins with its *field*.
 *
 * ```
 * field      u16 attribute | ["l" language ":"]      the language only for words, and if it is not that of the index
 * term       field | a value of search/query/term-format.ts
 *            field | "i"                             the attribute's column lacks a part of the document's value
 *            0xfffe | key                            every document has one, which gives the order of the keys
 *            0xffff                                  the key is not a document, unless its row says otherwise once it is due
 * alias      field | "x" | u8 length | stem | word   only if the stem differs from the word
 *            field | "y" | u8 length | sound | word
 * ```
 *
 * An alias has no postings. It leads to a word, so a word is stemmed once in a part, and its positions are stored once.
 * Aliases sort after their words.
 */

import type { ByteText } from '../../../util/byte-text.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { soundOf, uncachedStemOf } from '../../query/languages.ts';
import { VALUE } from '../../query/term-format.ts';

export const KEY_FIELD = '\xff\xfe';
export const HIDDEN_TERM = '\xff\xff';
export const IRREGULAR = 'i';

export const aliasKind = { STEM: 'x', SOUND: 'y' } as const;
type AliasKind = (typeof aliasKind)[keyof typeof aliasKind];

const LANGUAGE = 'l';
const ATTRIBUTE_BYTES = 2;

/** What some document of a part has, or has had. These names are stored. */
export const trait = {
  HIDDEN: 'hidden',
  /** A score other than the default of the index. */
  SCORED: 'scored',
  /** Followed by a language other than that of the index. */
  LANGUAGE: 'language ',
  /** Followed by a NUMERIC attribute that has several values. */
  SEVERAL: 'several ',
} as const;

export function fieldOf(attribute: number, language?: string): ByteText {
  const field = String.fromCharCode(attribute >> 8, attribute & 0xff);
  return language === undefined ? field : `${field}${LANGUAGE}${language}:`;
}

function fieldLength(term: ByteText): number {
  return term[ATTRIBUTE_BYTES] === LANGUAGE ? term.indexOf(':', ATTRIBUTE_BYTES) + 1 : ATTRIBUTE_BYTES;
}

/** Requires: the term belongs to an attribute. */
export function withoutField(term: ByteText): ByteText {
  return term.slice(fieldLength(term));
}

export function attributeOf(term: ByteText): number {
  return (term.charCodeAt(0) << 8) | term.charCodeAt(1);
}

/** What the aliases of all words with this stem or sound begin with. */
export function aliasPrefix(field: ByteText, kind: AliasKind, form: ByteText): ByteText {
  return field + kind + String.fromCharCode(form.length & 0xff) + form;
}

export function termOfAlias(alias: ByteText): ByteText {
  const at = fieldLength(alias);
  return alias.slice(0, at) + VALUE + alias.slice(at + 2 + alias.charCodeAt(at + 1));
}

export function aliasesOf(definition: IndexDefinition, term: ByteText): ByteText[] {
  const position = attributeOf(term);
  const attribute = position < definition.attributes.length ? definition.attributes[position] : undefined;
  if (attribute?.type !== 'TEXT') return [];
  const at = fieldLength(term);
  if (term[at] !== VALUE) return [];
  const word = term.slice(at + 1);
  const language = at === ATTRIBUTE_BYTES ? definition.language : term.slice(ATTRIBUTE_BYTES + 1, at - 1);
  const stem = attribute.isStemmed ? uncachedStemOf(word, language) : word;
  const sound = attribute.phonetic === undefined ? undefined : soundOf(word);
  const aliases: ByteText[] = [];
  if (stem !== word) aliases.push(aliasPrefix(term.slice(0, at), aliasKind.STEM, stem) + word);
  if (sound !== undefined) aliases.push(aliasPrefix(term.slice(0, at), aliasKind.SOUND, sound) + word);
  return aliases;
}
