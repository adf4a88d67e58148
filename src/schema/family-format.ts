/** What a family of data types declares in its `format.ts`. */

import type { Release } from './releases.ts';

/** What the layers below the commands know of a type. A replica stores and indexes rows without running any command. */
export interface TypeTraits {
  /** As in the reply of TYPE. */
  readonly name: string;
  /** Its rows may have entries in secondary indexes. */
  readonly isIndexable?: true;
  /** A key exists even without elements. */
  readonly mayBeEmpty?: true;
  /** Each blocked reader has its own position, and takes nothing away from the others. */
  readonly isLog?: true;
}

export interface FamilyFormat {
  /** The number is stored in each row. Its bit of 16 must be clear, because that marks a linked row. */
  readonly types: Readonly<Record<string, TypeTraits & { readonly number: number }>>;
  /** Its stored formats, each with the first release that reads it. They become capabilities and features. */
  readonly features: Readonly<Record<string, Release>>;
}
