/** Implements what the FT.* handlers ask for (search-service.ts): checks permissions, and chooses where the work is done. */

import { CommandError } from '../../commands/errors.ts';
import { mayUseFeature, requireFeature } from '../../commands/features.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { Sliced } from '../../commands/sliced.ts';
import type { Env } from '../../env/env.ts';
import type { LocalIndexes } from '../index/local-indexes.ts';
import type { IndexFigures, StatisticsRequest } from '../index/local-search.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compileSearch } from '../query/compile.ts';
import type { IndexDefinition } from '../query/definition.ts';
import type { Search } from '../query/search.ts';
import { bytesOf } from '../../util/bytes.ts';
import { type AccessServer, record } from '../../dispatch/acl/access.ts';
import { forbiddenPrefix } from '../../dispatch/acl/key-access.ts';
import type { Client } from '../../dispatch/client.ts';
import {
  type CatalogChange,
  findIndex,
  NO_INDEXES,
  UNKNOWN_INDEX_TO_DROP,
  withAlias,
  withAltered,
  withIndex,
  withoutAlias,
  withoutIndex,
} from './catalog.ts';
import { CatalogStore, checkMayChangeCatalog } from './catalog-store.ts';
import { CursorTable } from './cursor-table.ts';
import { isStaging, OwnSource } from './own-source.ts';
import { findPage, matchesOf, type QuerySource } from './query-run.ts';
import type { Caller, Index, Load, Matches, Page, PageRequest, SearchService, Tuples } from './search-service.ts';
import { awaited, untilLoaded } from '../../commands/waiting.ts';
import { Emitter } from '../../util/emitter.ts';
import { normalizedMatches, normalizedPage } from './normalized-scores.ts';
import { hook } from '../../util/hooks.ts';
import { type LocalRunner, LOCAL_RUNNER } from '../../dispatch/local-runner.ts';
import type { SharedValues } from '../../dispatch/shared/shared-values.ts';
import type { Projection } from '../query/projection.ts';
import { TableWalk } from './table-walk.ts';
import { ScriptSearch, type ScriptWrites } from './script-search.ts';

const NO_PERMISSION = 'NOPERM User does not have the required permissions to query the index';
const NO_PERMISSION_TO_CHANGE = 'NOPERM User does not have the required permissions to change the index';

/** So many random bytes never repeat, whatever was flushed, restored or merged into a cluster in between. */
const ID_BYTES = 12;

/** FT.DROPINDEX DD deletes this many keys with one command, which is a transaction in a cluster. */
const DELETED_AT_ONCE = 128;

/**
 * Some clients derive new keys from the number of documents, so FT.INFO counts them even during a backfill. It stops
 * that once it expects so many: counting scans the rest, and other clients ask again and again to see the progress.
 */
const MAX_COUNTED_IN_BACKFILL = 10_000;

/** The size of an index is extrapolated from at least this many documents. */
const MIN_SAMPLE = 200;

function isLargeBackfill({ documents, builtSlots, slots }: IndexFigures): boolean {
  return builtSlots < slots && documents >= MIN_SAMPLE && documents * slots >= MAX_COUNTED_IN_BACKFILL * builtSlots;
}

const DROP_ALL: CatalogChange = (catalog) => (catalog.length === 0 ? catalog : NO_INDEXES);

/** What it needs of the server. */
export interface SearchServer extends AccessServer {
  readonly shared: SharedValues;
  readonly env: Env;
  readonly keyspace: Keyspace;
}

type NewSource = (client: Client, query: StatisticsRequest) => QuerySource;

/** Makes the source that asks the replicas of a cluster for the matches of a query. */
export const CLUSTER_SOURCE = hook<NewSource>('cluster source', 'cluster');

export class Searches implements SearchService {
  readonly catalog: CatalogStore;
  readonly indexes: LocalIndexes;
  readonly cursors: CursorTable;
  /** Tells of each command that uses an index. */
  readonly onUsed = new Emitter<[IndexDefinition]>();
  private readonly clusterSource: () => NewSource;
  private readonly runner: () => LocalRunner;
  private readonly server: SearchServer;

  constructor(server: SearchServer, indexes: LocalIndexes) {
    const { keyspace } = server;
    this.server = server;
    this.runner = keyspace.hooks.later(LOCAL_RUNNER);
    this.clusterSource = keyspace.hooks.later(CLUSTER_SOURCE);
    this.catalog = new CatalogStore(server.shared, keyspace);
    this.catalog.value.onChange.listen((catalog) => indexes.follow(catalog));
    this.indexes = indexes;
    this.cursors = new CursorTable(server.env);
  }

  *find(caller: Caller, name: ByteText): Sliced<Index | undefined> {
    if (caller.script !== undefined) return caller.script.index;
    const catalog = yield* this.catalog.read(caller, (known) => findIndex(known, name) !== undefined);
    const index = findIndex(catalog, name);
    if (index === undefined) return undefined;
    this.checkAccess(caller, index.definition);
    this.onUsed.emit(index.definition);
    return index;
  }

  *list(caller: Caller): Sliced<readonly Index[]> {
    const catalog = yield* this.catalog.read(caller, () => true);
    return catalog.filter(({ definition }) => closedPrefix(caller, definition, false) === undefined);
  }

  *info(caller: Caller, index: Index): Sliced<IndexFigures> {
    const all = everything(index);
    const source = this.sourceFor(caller, index, all);
    const figures = yield* source.figures();
    if (isLargeBackfill(figures)) return figures;
    const { total } = yield* findPage(source, all, { offset: 0, limit: 0, load: () => undefined });
    return { ...figures, documents: total };
  }

  *create(caller: Caller, definition: IndexDefinition): Sliced<void> {
    checkMayChangeCatalog(caller);
    this.checkAccess(caller, definition, true);
    const change = withIndex(this.newId(), definition);
    // Some clients try to create their indexes before every write. A trial run refuses that at the cost of a read.
    change(yield* this.catalog.read(caller, () => false), false);
    // This comes first, so that no replica begins the index in the older format.
    yield* untilLoaded(() => mayUseFeature(caller.view, 'search-segments'));
    yield* untilLoaded(() => requireFeature(caller.view, 'search'));
    yield* this.catalog.change(caller, change);
  }

  *alter(caller: Caller, name: ByteText, change: (before: IndexDefinition) => IndexDefinition): Sliced<void> {
    const altered = withAltered(name, this.newId(), ({ definition }) => change(definition));
    yield* this.changeIndex(caller, name, altered);
  }

  *drop(caller: Caller, name: ByteText, { deletesKeys }: { readonly deletesKeys: boolean }): Sliced<void> {
    checkMayChangeCatalog(caller);
    const index = yield* this.find(caller, name);
    if (index === undefined) throw new CommandError(UNKNOWN_INDEX_TO_DROP);
    this.checkAccess(caller, index.definition, true);
    // The keys go first, so that the command can be repeated if it fails half way.
    if (deletesKeys) yield* this.deleteMatches(caller, index);
    yield* this.catalog.change(caller, withoutIndex(index));
  }

  setAlias(caller: Caller, alias: ByteText, name: ByteText, { mayMove }: { readonly mayMove: boolean }): Sliced<void> {
    return this.changeIndex(caller, name, withAlias(alias, name, mayMove), alias);
  }

  deleteAlias(caller: Caller, alias: ByteText): Sliced<void> {
    return this.changeIndex(caller, alias, withoutAlias(alias));
  }

  search<T>(caller: Caller, index: Index, search: Search, page: PageRequest<T>): Sliced<Page<T>> {
    const { script } = caller;
    const found =
      script === undefined
        ? findPage(this.sourceFor(caller, index, search), search, page)
        : untilLoaded(() => script.page(search, page));
    return search.request.normalizesScores === true
      ? normalizedPage({ service: this, index, search }, caller, found)
      : found;
  }

  matches<T>(index: Index, search: Search, load: Load<T>): Matches<T> {
    const walk = matchesOf(this.sourcesOf(index, search), search, load);
    return search.request.normalizesScores === true ? normalizedMatches({ service: this, index, search }, walk) : walk;
  }

  tuples(index: Index, search: Search, projection: Projection): Tuples {
    return new TableWalk(
      this.sourcesOf(index, search),
      search,
      projection,
      index.definition.builtIn !== undefined || this.server.keyspace.features.isOn('search-segments'),
    );
  }

  read<T>(caller: Caller, index: Index, keys: readonly ByteText[], load: Load<T>): Sliced<readonly T[]> {
    const { script } = caller;
    if (script !== undefined) return untilLoaded(() => script.read(everything(index), keys, load));
    return this.sourceFor(caller, index, everything(index)).read(keys, load);
  }

  withWrites(index: Index, writes: ScriptWrites): ScriptSearch {
    return new ScriptSearch(index, (search) => this.sourcesOf(index, search), writes);
  }

  /** Drops all indexes of a cluster whose indexed database has been flushed. Rejects with a `CommandError`. */
  async dropAllShared(): Promise<void> {
    if (this.server.keyspace.features.agreement?.has('search') === true) await this.catalog.value.change(DROP_ALL);
  }

  private sourcesOf(index: Index, search: Search): (caller: Caller) => QuerySource {
    return (caller) => {
      // A cursor may be read by another user, or after a permission was revoked.
      this.checkAccess(caller, index.definition);
      return this.sourceFor(caller, index, search);
    };
  }

  private sourceFor(caller: Caller, { id }: Index, search: Search): QuerySource {
    const { view, client } = caller;
    const query = { id, search, nowMs: view.expiryMs };
    if (!view.isGiven) return new OwnSource(this.indexes, caller, query);
    return this.clusterSource()(client, query);
  }

  /** Changes the catalog, if the user may write the keys of the indexes that have this name or alias. */
  private *changeIndex(caller: Caller, name: ByteText, change: CatalogChange, alias = name): Sliced<void> {
    checkMayChangeCatalog(caller);
    yield* this.catalog.change(caller, (catalog, isRepeated) => {
      for (const index of [findIndex(catalog, name), findIndex(catalog, alias)]) {
        if (index !== undefined) this.checkAccess(caller, index.definition, true);
      }
      return change(catalog, isRepeated);
    });
  }

  private *deleteMatches(caller: Caller, index: Index): Sliced<void> {
    const { view, client } = caller;
    const matches = this.matches(index, everything(index), () => undefined);
    for (let hits = yield* matches.next(caller); hits !== undefined; hits = yield* matches.next(caller)) {
      const keys = hits.map(({ key }) => bytesOf(key));
      if (!isStaging(view, client)) yield* this.runDeletes(client, keys);
      else for (const key of keys) yield* untilLoaded(() => view.remove(view.row(key, INDEXED_DATABASE)));
    }
  }

  private *runDeletes(client: Client, keys: readonly Uint8Array[]): Sliced<void> {
    for (let at = 0; at < keys.length; at += DELETED_AT_ONCE) {
      const reply = yield* awaited(this.runner().deleteIndexed(client, keys.slice(at, at + DELETED_AT_ONCE)));
      if (reply instanceof ErrorReply) throw new CommandError(partlyDeleted(reply.message));
    }
  }

  private checkAccess(caller: Caller, definition: IndexDefinition, writes = false): void {
    if (definition.builtIn !== undefined) return;
    const prefix = closedPrefix(caller, definition, writes);
    if (prefix === undefined) return;
    record(this.server, caller.client, { reason: 'key', object: `${prefix}*` });
    throw new CommandError(writes ? NO_PERMISSION_TO_CHANGE : NO_PERMISSION);
  }

  private newId(): string {
    return Buffer.from(this.server.env.random.bytes(ID_BYTES)).toString('hex');
  }
}

/**
 * Returns a prefix of the index under which the user may not access every key. Filtering the hits instead would still
 * reveal other keys through totals and scores.
 */
function closedPrefix({ client, args }: Caller, { prefixes }: IndexDefinition, writes: boolean): ByteText | undefined {
  return forbiddenPrefix(client, args.text(0).toLowerCase(), prefixes, writes);
}

function everything({ definition }: Index): Search {
  return compileSearch(definition, { query: '*', dialect: 2, isUnordered: true });
}

/** Keeps the error's code, but not its text, which may say that nothing was changed. */
function partlyDeleted(error: string): string {
  const [code] = error.split(' ', 1);
  return `${code} not all keys of the index could be deleted, so it was not dropped; repeat the command`;
}
