/**
 * What FT.CREATE says about an index. A definition is immutable plain data that survives `JSON.stringify`, and is
 * stored in that form: properties may be added, but never renamed. FT.ALTER only appends attributes, so the position of
 * an attribute identifies it for the life of the index.
 */

import type { ByteText } from '../../util/byte-text.ts';

export interface IndexDefinition {
  readonly name: ByteText;
  readonly on: 'hash' | 'json';
  /**
   * Set for an index that each node keeps by itself, and that no catalog lists. It covers the rows of this type, and
   * reads their elements with this tag like the fields of a hash. Its commands check the permission for each key.
   */
  readonly builtIn?: { readonly type: number; readonly tag: number };
  /** The index covers the keys of database 0 that begin with one of these. There is at least one; it may be empty. */
  readonly prefixes: readonly ByteText[];
  readonly attributes: readonly Attribute[];
  /** An expression that a document must satisfy to be indexed. */
  readonly filter?: ByteText;
  /** The language of the documents, in lower case, unless their `languageField` names another. */
  readonly language: string;
  readonly languageField?: ByteText;
  /** The factor of a document's score, unless its `scoreField` holds another. */
  readonly score: number;
  readonly scoreField?: ByteText;
  readonly payloadField?: ByteText;
  /** Absent if the index uses the default stop words. */
  readonly stopWords?: readonly ByteText[];
  /** FT.SYNUPDATE. Queries are expanded with them, so they do not affect the terms. */
  readonly synonyms?: readonly SynonymGroup[];
  /** The version of the tokenizer and stemmers that derives the terms. Entries of one version are useless to another. */
  readonly analyzer: number;
  readonly options: readonly IndexOption[];
  /** SKIPINITIALSCAN: a key is not indexed if it was last written at or before this timestamp. */
  readonly skippedStamp?: number;
  /** TEMPORARY: the index and its keys are deleted when it has not been used for this long. */
  readonly idleSeconds?: number;
}

export interface SynonymGroup {
  readonly id: ByteText;
  readonly words: readonly ByteText[];
}

/** Options with which Redis saves memory. FT.INFO reports them, and the first two forbid excerpts. */
export type IndexOption = 'NOOFFSETS' | 'NOHL' | 'NOFIELDS' | 'NOFREQS' | 'MAXTEXTFIELDS';

export type Attribute = TagAttribute | NumericAttribute | GeoAttribute | TextAttribute | VectorAttribute;

interface AttributeBase {
  /** The field of a hash, or a JSON path. */
  readonly identifier: ByteText;
  /** The name in queries: what follows AS, or else the identifier. */
  readonly name: ByteText;
  readonly isSortable: boolean;
  /** UNF: values are sorted as they are, instead of in lower case. */
  readonly isUnnormalized: boolean;
  /** False for NOINDEX: the attribute has no terms, and no query matches it. */
  readonly isIndexed: boolean;
  readonly indexesMissing: boolean;
  readonly indexesEmpty: boolean;
  /** FT.ALTER SKIPINITIALSCAN: a key lacks the attribute if it was last written at or before this timestamp. */
  readonly skippedStamp?: number;
}

export interface TagAttribute extends AttributeBase {
  readonly type: 'TAG';
  /** One character, or empty if values are not split. */
  readonly separator: ByteText;
  readonly isCaseSensitive: boolean;
  readonly hasSuffixTrie: boolean;
}

export interface NumericAttribute extends AttributeBase {
  readonly type: 'NUMERIC';
}

export interface GeoAttribute extends AttributeBase {
  readonly type: 'GEO';
}

export interface TextAttribute extends AttributeBase {
  readonly type: 'TEXT';
  readonly weight: number;
  readonly isStemmed: boolean;
  /** The matcher, such as `dm:en`. */
  readonly phonetic?: string;
  readonly hasSuffixTrie: boolean;
}

export type VectorElement = 'FLOAT32' | 'FLOAT64' | 'FLOAT16' | 'BFLOAT16' | 'INT8' | 'UINT8';
export type DistanceMetric = 'L2' | 'IP' | 'COSINE';

export interface VectorAttribute extends AttributeBase {
  readonly type: 'VECTOR';
  /** FLAT is exact. The others both stand for partitions (docs/design/vectors.md). */
  readonly algorithm: 'FLAT' | 'HNSW' | 'SVS-VAMANA';
  readonly element: VectorElement;
  readonly dimensions: number;
  readonly metric: DistanceMetric;
  /** Parameters of the algorithm, such as M. Only those of `effortOf` affect a search. */
  readonly tuning: Readonly<Record<string, number>>;
}

export function coversKey(definition: IndexDefinition, key: ByteText): boolean {
  return definition.prefixes.some((prefix) => key.startsWith(prefix));
}

/** The position of the attribute that queries know by this name, or -1. */
export function attributeNamed(definition: IndexDefinition, name: ByteText): number {
  return definition.attributes.findIndex((attribute) => attribute.name === name);
}

/** Whether a document depends on when its key was written, and not only on its value. */
export function skipsOldKeys({ skippedStamp, attributes }: IndexDefinition): boolean {
  return skippedStamp !== undefined || attributes.some((attribute) => attribute.skippedStamp !== undefined);
}
