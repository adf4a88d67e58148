/**
 * What the FT.* handlers ask of the server, on a standalone node and in a cluster alike.
 *
 * A handler is a `runSliced` generator of a command without keys, and calls these methods with `yield*`. So it runs in
 * slices on one node, waits for other nodes in a cluster, and runs in MULTI and scripts as KEYS and FLUSHDB do. The
 * methods throw `CommandError`, and never `Miss`.
 */

import type { Args } from '../../commands/args.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { IndexFigures } from '../index/local-search.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from '../query/definition.ts';
import type { Match, Search } from '../query/search.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Chunk } from '../index/table.ts';
import type { Projection } from '../query/projection.ts';

/** The command on whose behalf a method runs. */
export interface Caller {
  readonly view: View;
  readonly args: Args;
  readonly client: Client;
  /** Set if the command runs in a script of a cluster that has written keys of the index (script-search.ts). */
  readonly script?: ScriptedIndex;
}

/** An index together with a script's writes. The methods throw `Miss`, or abandon the script until the replicas have answered. */
export interface ScriptedIndex {
  readonly index: Index;
  page<T>(search: Search, request: PageRequest<T>): Page<T>;
  /** `purpose` tells apart the walks of one command. */
  matches<T>(search: Search, load: Load<T>, purpose?: object): Matches<T>;
  read<T>(search: Search, keys: readonly ByteText[], load: Load<T>): T[];
}

export interface Index {
  /** It is never reused. FT.ALTER gives the index a new one. */
  readonly id: string;
  readonly definition: IndexDefinition;
  readonly aliases: readonly ByteText[];
}

/**
 * Reads what a reply shows of a key, from the same state of the key that was found to match. It may throw `Miss`, and
 * is then called again. Its result must own its memory.
 */
export type Load<T> = (view: View, row: Row) => T;

export interface Hit<T> extends Match {
  readonly contents: T;
}

export interface PageRequest<T> {
  readonly offset: number;
  readonly limit: number;
  /** If given, the total is not counted beyond this number, as for KNN. Requires: `offset + limit` is at most this. */
  readonly atMost?: number;
  readonly load: Load<T>;
}

export interface Page<T> {
  readonly total: number;
  readonly hits: readonly Hit<T>[];
}

/** All matches of a search, in the order of their keys. It holds no snapshot, so it may be kept or dropped at will. */
export interface Matches<T> {
  /** Returns some further matches, at least one, or undefined at the end. */
  next(caller: Caller): Sliced<readonly Hit<T>[] | undefined>;
}

/** The tuples of all matches, in no particular order. Like `Matches`, it holds no snapshot. */
export interface Tuples {
  /** Returns undefined at the end. The caller should let others run between large chunks. */
  next(caller: Caller): Sliced<Chunk | undefined>;
}

export interface SearchService {
  /** Returns the index with this name or alias, or undefined if there is none. Refuses a user who may not read all its keys. */
  find(caller: Caller, name: ByteText): Sliced<Index | undefined>;
  /** Returns the indexes whose keys the user may read. */
  list(caller: Caller): Sliced<readonly Index[]>;

  /** Returns the figures of the whole cluster. Except in a long backfill, `documents` is as exact as a total. */
  info(caller: Caller, index: Index): Sliced<IndexFigures>;

  /** Throws `Index already exists`. */
  create(caller: Caller, definition: IndexDefinition): Sliced<void>;
  /** Replaces the definition. `change` may be called several times, and may throw. Throws `Unknown index name`. */
  alter(caller: Caller, name: ByteText, change: (before: IndexDefinition) => IndexDefinition): Sliced<void>;
  /** Throws `Unknown Index name`. */
  drop(caller: Caller, name: ByteText, options: { readonly deletesKeys: boolean }): Sliced<void>;
  /** With `mayMove`, an alias that exists is moved to this index. Otherwise that is an error. */
  setAlias(caller: Caller, alias: ByteText, name: ByteText, options: { readonly mayMove: boolean }): Sliced<void>;
  /** Throws `Alias does not exist`. */
  deleteAlias(caller: Caller, alias: ByteText): Sliced<void>;

  /** Returns a page of the matches in the search's order, and their number. Requires: the search is compiled for the index. */
  search<T>(caller: Caller, index: Index, search: Search, page: PageRequest<T>): Sliced<Page<T>>;
  /** Requires: the search is ordered by key (`isUnordered`, and no KNN). */
  matches<T>(index: Index, search: Search, load: Load<T>): Matches<T>;
  /** Like `matches`, but reads no rows where the index has the values. */
  tuples(index: Index, search: Search, projection: Projection): Tuples;
  /** Reads any keys of the indexed database as a search reads its matches. `load` must show nothing that the user may not read. */
  read<T>(caller: Caller, index: Index, keys: readonly ByteText[], load: Load<T>): Sliced<readonly T[]>;
}
