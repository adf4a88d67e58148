/** Finds the terms of a part's dictionary for which a word, a pattern or a range of a query stands. */

import type { ByteText } from '../../../../util/byte-text.ts';
import { FuzzyWalk } from '../../../query/fuzzy-walk.ts';
import { fixedPrefixOf, matchesPattern } from '../../../query/patterns.ts';
import type { Pattern, TagNode, TextNode } from '../../../query/query.ts';
import { afterPrefix, mayBeCut, textTerm, VALUE } from '../../../query/term-format.ts';
import { MAX_TERM_BYTES } from '../../../query/term.ts';
import { pushAll } from '../../../../util/arrays.ts';
import { cost, type Sliced } from '../../../../keyspace/rows/reading.ts';
import type { TermEntry } from '../dictionary.ts';
import { aliasKind, aliasPrefix, fieldOf, termOfAlias, trait, withoutField } from '../fields.ts';
import type { PartView } from '../part-view.ts';
import { Segment } from '../segment.ts';

/** A pattern with more terms spends its time on their postings, and would displace much else from the cache. */
const MAX_REMEMBERED_TERMS = 256;
const ENTRY_BYTES = 160;

/** Whether the term may stand for a longer word or tag, so that only a row can tell whether it matches. */
export function isCut({ term }: TermEntry): boolean {
  return term.length > MAX_TERM_BYTES && mayBeCut(withoutField(term));
}

/** The terms in [from, to) that `judge` accepts. It may instead return a later term, from which the walk goes on. */
export function* termsInRange(
  view: PartView,
  from: ByteText,
  to: ByteText,
  judge?: (term: ByteText) => boolean | ByteText,
): Sliced<TermEntry[]> {
  const { reading } = view;
  const entries: TermEntry[] = [];
  const cursor = yield* view.cursor();
  yield* cursor.seek(from);
  reading.spend(cost.SEEK);
  while (cursor.term !== undefined && cursor.term < to) {
    const verdict = judge?.(cursor.term) ?? true;
    if (verdict === true) entries.push(cursor.entry);
    if (typeof verdict === 'string') yield* cursor.seek(verdict);
    else if (!cursor.step()) yield* cursor.nextBlock();
    reading.spend(cost.STEP);
    if (reading.isDue) yield* reading.rest();
  }
  return yield* reading.paced(entries);
}

/** The words or tags of a field that match the pattern, and the cut ones that may. */
export function* termsLike(view: PartView, field: ByteText, pattern: Pattern): Sliced<TermEntry[]> {
  const from = field + textTerm(VALUE, fixedPrefixOf(pattern));
  if (pattern.kind === 'exact') {
    const entry = yield* view.find(from);
    return entry === undefined ? [] : [entry];
  }
  if (pattern.kind === 'prefix') return yield* termsInRange(view, from, afterPrefix(from));
  if (!(view.part instanceof Segment)) return yield* judgeTerms(view, field, from, pattern);
  // The statistics of a query and its search come as two requests, and need the same long walk.
  const name = field + JSON.stringify(pattern);
  const remembered = yield* view.part.remembered(name, function* () {
    const entries = yield* judgeTerms(view, field, from, pattern);
    return { entries, heldBytes: name.length + bytesToRemember(entries) };
  });
  return [...remembered.entries];
}

/** Returns infinity if they should not be cached. */
export function bytesToRemember(entries: readonly TermEntry[]): number {
  if (entries.length > MAX_REMEMBERED_TERMS) return Infinity;
  // A short list keeps its block of the dictionary alive.
  return entries.reduce((sum, { list }) => sum + ENTRY_BYTES + (typeof list === 'number' ? 0 : list.bytes.length), 0);
}

function* judgeTerms(view: PartView, field: ByteText, from: ByteText, pattern: Pattern): Sliced<TermEntry[]> {
  const prefix = field + VALUE;
  const walk = pattern.kind === 'fuzzy' ? new FuzzyWalk(pattern.text, pattern.distance) : undefined;
  return yield* termsInRange(view, from, afterPrefix(from), (term) => {
    const word = term.slice(prefix.length);
    const next = walk?.skipFrom(word);
    if (next !== undefined) return prefix + next;
    return term.length - field.length === MAX_TERM_BYTES || matchesPattern(pattern, word);
  });
}

/** The fields in which a part has the values of an attribute. */
export function fieldsOf({ part }: PartView, attribute: number): ByteText[] {
  const fields = [fieldOf(attribute)];
  if (part.definition.attributes[attribute]?.type !== 'TEXT') return fields;
  for (const name of part.traits) {
    if (name.startsWith(trait.LANGUAGE)) fields.push(fieldOf(attribute, name.slice(trait.LANGUAGE.length)));
  }
  return fields;
}

/** The terms that a clause stands for. They are distinct, and in the order of the clause's attributes. */
export function* expand(view: PartView, node: TextNode | TagNode): Sliced<TermEntry[]> {
  const entries: TermEntry[] = [];
  if (node.kind === 'text') {
    for (const attribute of node.attributes) {
      for (const field of fieldsOf(view, attribute)) pushAll(entries, yield* wordsLike(view, node, attribute, field));
    }
    return entries;
  }
  const distinct = new Map<ByteText, TermEntry>();
  for (const pattern of node.patterns) {
    const found = yield* termsLike(view, fieldOf(node.attribute), pattern);
    if (node.patterns.length === 1) return found;
    for (const entry of found) distinct.set(entry.term, entry);
  }
  return [...distinct.values()];
}

/** The words of a field for which `matchesWord` holds. */
function* wordsLike(
  view: PartView,
  { pattern, stem, sound }: TextNode,
  position: number,
  field: ByteText,
): Sliced<TermEntry[]> {
  const attribute = view.part.definition.attributes[position];
  if (attribute?.type !== 'TEXT') return [];
  const entries = yield* termsLike(view, field, pattern);
  const others = new Set<ByteText>();
  const prefixes: ByteText[] = [];
  if (stem !== undefined && attribute.isStemmed) {
    if (stem !== pattern.text) others.add(field + textTerm(VALUE, stem));
    if (stem.length < MAX_TERM_BYTES) prefixes.push(aliasPrefix(field, aliasKind.STEM, stem));
  }
  if (sound !== undefined && attribute.phonetic !== undefined)
    prefixes.push(aliasPrefix(field, aliasKind.SOUND, sound));
  for (const prefix of prefixes) {
    for (const { term } of yield* termsInRange(view, prefix, afterPrefix(prefix))) others.add(termOfAlias(term));
  }
  if (others.size > 0) for (const { term } of entries) others.delete(term);
  for (const term of others) {
    const entry = yield* view.find(term);
    if (entry !== undefined) entries.push(entry);
  }
  return entries;
}
