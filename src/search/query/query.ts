/**
 * The query tree. Parameters are substituted, attributes are resolved to their positions in the definition, and tags
 * and words are in the form in which documents hold them.
 */

import type { ByteText } from '../../util/byte-text.ts';

export type QueryNode =
  | { readonly kind: 'all' }
  | { readonly kind: 'none' }
  | AndNode
  | { readonly kind: 'or'; readonly children: readonly QueryNode[] }
  | { readonly kind: 'not'; readonly child: QueryNode }
  /** Matches every document, and adds to the score of those that match the child. */
  | { readonly kind: 'optional'; readonly child: QueryNode }
  | { readonly kind: 'weight'; readonly weight: number; readonly child: QueryNode }
  | { readonly kind: 'missing'; readonly attribute: number }
  | TagNode
  | NumericNode
  | GeoNode
  | TextNode
  | VectorRangeNode;

export interface AndNode {
  readonly kind: 'and';
  readonly children: readonly QueryNode[];
  /** Present for a phrase, and with SLOP or INORDER. */
  readonly proximity?: Proximity;
}

export interface Proximity {
  /** How many other words may stand between the matched ones, in all. */
  readonly slop: number;
  readonly isInOrder: boolean;
}

/** What a tag or a word is compared with. */
export type Pattern =
  | { readonly kind: 'exact' | 'prefix' | 'suffix' | 'infix'; readonly text: ByteText }
  /** `*` stands for any characters, `?` for one, and a backslash escapes. */
  | { readonly kind: 'wildcard'; readonly text: ByteText }
  | { readonly kind: 'fuzzy'; readonly text: ByteText; readonly distance: number };

export interface TagNode {
  readonly kind: 'tag';
  readonly attribute: number;
  /** One of them must match one of the document's tags. */
  readonly patterns: readonly Pattern[];
}

export interface NumericNode {
  readonly kind: 'numeric';
  readonly attribute: number;
  readonly min: number;
  readonly max: number;
  readonly excludesMin: boolean;
  readonly excludesMax: boolean;
}

export interface GeoPoint {
  readonly longitude: number;
  readonly latitude: number;
}

export interface GeoNode {
  readonly kind: 'geo';
  readonly attribute: number;
  readonly center: GeoPoint;
  readonly radius: number;
  readonly unit: 'm' | 'km' | 'mi' | 'ft';
}

/** One word of the query. */
export interface TextNode {
  readonly kind: 'text';
  /** The TEXT attributes in which it is looked for. */
  readonly attributes: readonly number[];
  /** The query names these attributes. */
  readonly isScoped: boolean;
  readonly pattern: Pattern;
  /** If present, words with this stem match too, in attributes that are stemmed. */
  readonly stem?: ByteText;
  /** If present, words with this phonetic code match too, in attributes that are PHONETIC. */
  readonly sound?: ByteText;
}

export interface VectorQuery {
  readonly attribute: number;
  readonly vector: Vector;
  /** The parameter that holds the vector. */
  readonly parameter: ByteText;
  /** The name under which replies show the distance. */
  readonly distanceName: ByteText | undefined;
  /** EF_RUNTIME or SEARCH_WINDOW_SIZE, if the query has one. */
  readonly effort?: number;
}

export type Vector = Float32Array | Float64Array;

export interface VectorRangeNode extends VectorQuery {
  readonly kind: 'vector-range';
  readonly radius: number;
}

/** KNN: of the documents that match, only the `count` nearest are results. */
export interface Nearest extends VectorQuery {
  readonly count: number;
}

export interface Query {
  readonly root: QueryNode;
  readonly nearest: Nearest | undefined;
}
