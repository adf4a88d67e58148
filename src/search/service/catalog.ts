/**
 * The catalog: the definitions and aliases of all indexes. It is an immutable value, stored as JSON in the key "indexes"
 * of the system database, so it is as durable, and in a cluster as shared, as any key. The key is absent while there is
 * no index. Properties may be added, but never renamed.
 *
 * A change is a pure function from one catalog to the next. In a cluster it is repeated if its outcome is uncertain. With
 * `isRepeated` it therefore succeeds if it finds its own result.
 */

import { CommandError } from '../../commands/errors.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { Index } from './search-service.ts';

/** Every change rewrites the catalog, and every query of a cluster reads its version. */
const MAX_INDEXES = 1_000;
const MAX_CATALOG_BYTES = 8 * 1024 * 1024;

// Clients compare these texts, including their capitals.
const INDEX_EXISTS = 'Index already exists';
export const UNKNOWN_INDEX = 'Unknown index name';
export const UNKNOWN_INDEX_TO_DROP = 'Unknown Index name';
const UNKNOWN_INDEX_TO_ALIAS = 'Unknown index name (or name is an alias itself)';
const ALIAS_EXISTS = 'Alias already exists';
const ALIAS_IS_INDEX = 'Alias conflicts with an existing index name';
const UNKNOWN_ALIAS = 'Alias does not exist';

export type Catalog = readonly Index[];

export const NO_INDEXES: Catalog = [];

/** Returns the same catalog if nothing changes. Throws `CommandError`. */
export type CatalogChange = (before: Catalog, isRepeated: boolean) => Catalog;

/** Throws `CommandError` if the catalog is too large. */
export function encodeCatalog(indexes: Catalog): Uint8Array {
  const bytes = utf8(JSON.stringify({ indexes }));
  if (bytes.length > MAX_CATALOG_BYTES) throw new CommandError('ERR the definitions of all indexes would exceed 8 MiB');
  return bytes;
}

export function decodeCatalog(bytes: Uint8Array): Catalog {
  return bytes.length === 0 ? NO_INDEXES : (JSON.parse(textOf(bytes)) as { indexes: Catalog }).indexes;
}

/** Looks up an index by its name or an alias. */
export function findIndex(catalog: Catalog, name: ByteText): Index | undefined {
  return catalog.find(({ definition, aliases }) => definition.name === name || aliases.includes(name));
}

export function withIndex(id: string, definition: IndexDefinition): CatalogChange {
  return (catalog) => {
    const existing = findIndex(catalog, definition.name);
    if (existing?.id === id) return catalog;
    if (existing !== undefined) throw new CommandError(INDEX_EXISTS);
    if (catalog.length >= MAX_INDEXES) throw new CommandError(`ERR there may be at most ${MAX_INDEXES} indexes`);
    return [...catalog, { id, definition, aliases: [] }];
  };
}

/** Gives the index a changed definition and the new id. */
export function withAltered(name: ByteText, id: string, change: (index: Index) => IndexDefinition): CatalogChange {
  return (catalog) => {
    const index = findIndex(catalog, name);
    if (index === undefined) throw new CommandError(UNKNOWN_INDEX);
    if (index.id === id) return catalog;
    const definition = change(index);
    if (definition === index.definition) return catalog;
    return catalog.map((each) => (each === index ? { ...index, id, definition } : each));
  };
}

/** Drops the index with this name, which is not an alias. */
export function withoutIndex({ id, definition }: Index): CatalogChange {
  return (catalog, isRepeated) => {
    // After an uncertain attempt, an index of that name with another id may have been created since the drop.
    const index = catalog.find((each) => (isRepeated ? each.id === id : each.definition.name === definition.name));
    if (index !== undefined) return catalog.filter((each) => each !== index);
    if (isRepeated) return catalog;
    throw new CommandError(UNKNOWN_INDEX_TO_DROP);
  };
}

export function withAlias(alias: ByteText, name: ByteText, mayMove: boolean): CatalogChange {
  return (catalog, isRepeated) => {
    const index = catalog.find(({ definition }) => definition.name === name);
    if (index === undefined) throw new CommandError(UNKNOWN_INDEX_TO_ALIAS);
    const holder = findIndex(catalog, alias);
    if (holder?.definition.name === alias) throw new CommandError(ALIAS_IS_INDEX);
    if (holder === index && (mayMove || isRepeated)) return catalog;
    if (holder !== undefined && !mayMove) throw new CommandError(ALIAS_EXISTS);
    return catalog.map((each) =>
      each === index ? { ...each, aliases: [...each.aliases, alias] } : unaliased(each, alias),
    );
  };
}

export function withoutAlias(alias: ByteText): CatalogChange {
  return (catalog, isRepeated) => {
    if (catalog.some(({ aliases }) => aliases.includes(alias))) return catalog.map((each) => unaliased(each, alias));
    if (isRepeated) return catalog;
    throw new CommandError(UNKNOWN_ALIAS);
  };
}

function unaliased(index: Index, alias: ByteText): Index {
  return { ...index, aliases: index.aliases.filter((each) => each !== alias) };
}
