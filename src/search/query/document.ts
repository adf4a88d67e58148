/** A document: the values that one key has for the attributes of an index. */

import type { ByteText } from '../../util/byte-text.ts';
import type { GeoPoint, Vector } from './query.ts';

/** A JSON path may select several values. The list is empty if the key has the field, but nothing in it to index. */
export type AttributeValue =
  | { readonly type: 'TAG'; readonly tags: readonly ByteText[]; readonly first: ByteText | undefined }
  | { readonly type: 'NUMERIC'; readonly numbers: readonly number[] }
  | { readonly type: 'GEO'; readonly points: readonly GeoPoint[] }
  | TextValue
  | { readonly type: 'VECTOR'; readonly vectors: readonly Vector[] };

export interface TextValue {
  readonly type: 'TEXT';
  readonly texts: readonly ByteText[];
  /** The language of the document, which decides where words end. */
  language?: string;
  /** Filled in by `wordsOf`, since most searches do not need it. */
  words: Words | undefined;
}

export interface Words {
  /** Each word with its positions, in ascending order. Stop words have no position. */
  readonly positions: ReadonlyMap<ByteText, readonly number[]>;
  readonly count: number;
  /** The words of the next attribute are numbered on from this position. */
  readonly span: number;
}

/** It owns its memory, so it stays valid after the tick in which the key was read. */
export interface Document {
  /** In the order of the definition's attributes; undefined where the key lacks the field. */
  readonly values: readonly (AttributeValue | undefined)[];
  readonly language: string;
  readonly score: number;
}

/** A value does not fit its attribute, so the key is not in the index. */
export class IndexingFailure {
  readonly attribute: number;
  readonly reason: string;
  constructor(attribute: number, reason: string) {
    this.attribute = attribute;
    this.reason = reason;
  }
}
