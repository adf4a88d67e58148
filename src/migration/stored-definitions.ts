/** The users, functions and indexes as the system database stores them, for tools that read a backup. */

import { createHash } from 'node:crypto';
import { CATALOG_KEY } from '../commands/keys/index-catalog.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { SavedIndex } from '../rdb/redisearch.ts';
import { USERS_KEY } from '../dispatch/acl/acl-users.ts';
import { FUNCTIONS_KEY } from '../dispatch/scripts/function-libraries.ts';
import { type Catalog, decodeCatalog, encodeCatalog } from '../search/service/catalog.ts';
import { savedIndexOf } from '../search/service/saved-index.ts';
import { skipsOldKeys } from '../search/query/definition.ts';
import { EMPTY } from '../util/bytes.ts';

const systemRow = (key: Uint8Array): RowName => rowNameOf(SYSTEM_DATABASE, key, 0, key.length);

export const CATALOG_ROW = systemRow(CATALOG_KEY);
export const DEFINITION_ROWS: readonly RowName[] = [systemRow(USERS_KEY), systemRow(FUNCTIONS_KEY), CATALOG_ROW];

/** Returns the indexes of a stored catalog that can cover a key with this prefix, which is in Latin-1. */
export function indexesOver(prefix: string, stored: Uint8Array = EMPTY): SavedIndex[] {
  return decodeCatalog(stored)
    .filter(({ definition }) => definition.prefixes.some((own) => own.startsWith(prefix) || prefix.startsWith(own)))
    .map((index) => {
      const { idleSeconds } = index.definition;
      const saved = savedIndexOf(index);
      const temporary = idleSeconds === undefined ? [] : ['TEMPORARY', String(idleSeconds)];
      const skipping = skipsOldKeys(index.definition) ? ['SKIPINITIALSCAN'] : [];
      return { ...saved, definition: temporary.concat(skipping, saved.definition) };
    });
}

/**
 * The new timestamps of restored rows. SKIPINITIALSCAN leaves out the keys that were written up to a cutoff, so one
 * timestamp for all rows would put those keys into the index. Instead each period between two cutoffs gets its own, and
 * the cutoffs move with the rows.
 */
export class Restamping {
  private readonly first: number;
  private readonly indexes: Catalog;
  private readonly cutoffs: readonly number[];

  constructor(first: number, storedCatalog: Uint8Array = EMPTY) {
    this.first = first;
    this.indexes = decodeCatalog(storedCatalog);
    const parts = this.indexes.flatMap(({ definition }) => [definition, ...definition.attributes]);
    this.cutoffs = [...new Set(parts.flatMap(({ skippedStamp }) => skippedStamp ?? []))];
  }

  get last(): number {
    return this.first + this.cutoffs.length;
  }

  stampOf(former: number): number {
    let stamp = this.first;
    for (const cutoff of this.cutoffs) if (former > cutoff) stamp++;
    return stamp;
  }

  /** Returns the catalog to store, or undefined if that of the backup needs no change. */
  catalog(): Uint8Array | undefined {
    if (this.cutoffs.length === 0) return undefined;
    const moved = <Part extends { readonly skippedStamp?: number }>(part: Part): Part =>
      part.skippedStamp === undefined ? part : { ...part, skippedStamp: this.stampOf(part.skippedStamp) };
    return encodeCatalog(
      this.indexes.map((index) => {
        const { id, definition } = index;
        if (!skipsOldKeys(definition)) return index;
        // An id stands for one definition, and a repeated restore must arrive at the same one.
        const newId = createHash('sha256').update(`${id} ${this.first}`).digest('hex').slice(0, id.length);
        return {
          ...index,
          id: newId,
          definition: { ...moved(definition), attributes: definition.attributes.map(moved) },
        };
      }),
    );
  }
}
