/** Terms, under which an index lists a document, and plans, which find documents by their terms. */

import type { ByteText } from '../../util/byte-text.ts';

export interface Term {
  /** The position of the attribute in the definition. */
  readonly attribute: number;
  /** Any bytes, at least 1 and at most `MAX_TERM_BYTES`. Their order is the order of the values. */
  readonly value: ByteText;
  /** For a word or a stem of a document: how often it occurs in the attribute. */
  readonly occurrences?: number | undefined;
}

/** Longer tags and words are cut, so that index entries stay small. */
export const MAX_TERM_BYTES = 256;

/** A set of documents, in terms of an index's entries. */
export type Plan =
  | { readonly kind: 'all' }
  | { readonly kind: 'none' }
  /** The documents with this term. */
  | ({ readonly kind: 'term' } & Term)
  | TermRange
  | { readonly kind: 'and' | 'or'; readonly children: readonly Plan[] }
  /** All documents except the child's. */
  | { readonly kind: 'not'; readonly child: Plan };

/** The documents with a term in [from, to) that `accepts` accepts, if present. A document may have several such terms. */
export interface TermRange {
  readonly kind: 'range';
  readonly attribute: number;
  readonly from: ByteText;
  readonly to: ByteText;
  readonly accepts?: (value: ByteText) => boolean;
}

export interface Candidates {
  /** Contains every document that matches. */
  readonly plan: Plan;
  /** It contains no other document, so matches can be counted without reading them. */
  readonly isExact: boolean;
}
