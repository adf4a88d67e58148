/**
 * Reads and changes the catalog (catalog.ts), and passes each newer one to this node's indexes.
 *
 * A standalone node keeps it like any key. In a cluster it is one register: a change has one winner, and a command reads
 * it at quorum, so no node ever acts on an outdated definition. Only to start and stop their local indexes early, the
 * reachable nodes are told of a change, and all nodes read the catalog every second.
 */

import { CommandError } from '../../commands/errors.ts';
import { INDEXES_IN_SCRIPT } from '../../commands/errors-cluster.ts';
import { CATALOG_KEY } from '../../commands/keys/index-catalog.ts';
import { overTicks, type Sliced } from '../../commands/sliced.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { whenDurable } from '../../engine/store.ts';
import { DiskError, type Env, monotonicMs } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { IndexDefinition } from '../../search/definition.ts';
import { EMPTY } from '../../util/bytes.ts';
import type { Client } from '../client.ts';
import { type Catalog, type CatalogChange, decodeCatalog, encodeCatalog } from './catalog.ts';
import { isStaging } from './own-source.ts';
import type { Caller } from './search-service.ts';
import { awaited, untilLoaded } from './waiting.ts';
import { hook, type Hooked } from '../../util/hooks.ts';

const REFRESH_MS = 1_000;

/** The stored catalog, and the version of its last change. */
export interface StoredCatalog {
  readonly modified: Version;
  readonly value: Uint8Array;
}

/** The catalog's register in a cluster. The methods reject with a `CommandError`. */
export interface SharedCatalog {
  /** False while this node is the only member, and so writes its keys directly. */
  readonly isShared: boolean;
  /** Whether the client has asked for a level at which it may see outdated data. */
  acceptsStale(client: Client): boolean;
  read(options: { readonly mayBeStale: boolean }): Promise<StoredCatalog>;
  /** Resolves once the change is chosen, and the reachable nodes have been asked to read it. */
  change(change: CatalogChange): Promise<void>;
}

export interface CatalogStoreOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly keyspace: Keyspace;
  /** Called with each catalog that is newer than the previous one. */
  follow(catalog: Catalog): void;
}

/** The catalog's register. */
export const SHARED_CATALOG = hook<SharedCatalog>('shared catalog', 'cluster');

export class CatalogStore {
  private readonly sharedHook: Hooked<SharedCatalog>;
  private readonly options: CatalogStoreOptions;
  private newest: { readonly catalog: Catalog; readonly modified: Version } | undefined = undefined;
  private refreshedMs = Number.NEGATIVE_INFINITY;

  constructor(options: CatalogStoreOptions) {
    this.sharedHook = options.keyspace.hooks.use(SHARED_CATALOG);
    this.options = options;
  }

  get shared(): SharedCatalog | undefined {
    return this.sharedHook.provider;
  }

  /** The newest catalog that this node has read, or undefined before the first read. */
  get known(): Catalog | undefined {
    return this.newest?.catalog;
  }

  /** The timestamp of the last change of `known`. */
  get stamp(): number | undefined {
    return this.newest?.modified.stamp;
  }

  /** Returns the current catalog. `isEnough` says whether an outdated one will do, if the client accepts stale reads. */
  *read({ view, client }: Caller, isEnough: (catalog: Catalog) => boolean): Sliced<Catalog> {
    const { shared, known } = this;
    if (isStaging(view, client)) return yield* untilLoaded(() => this.inView(view));
    if (shared?.isShared !== true) return yield* untilLoaded(() => this.inView(this.newView()));
    if (!shared.acceptsStale(client)) return yield* awaited(this.readShared(shared));
    if (known !== undefined && isEnough(known)) return known;
    return decodeCatalog((yield* awaited(shared.read({ mayBeStale: true }))).value);
  }

  /** Returns the definition with this id, if it is in the newest catalog that this node has read. */
  definitionOf(id: string): IndexDefinition | undefined {
    return this.known?.find((index) => index.id === id)?.definition;
  }

  /** Throws unless the caller may change the catalog from where it runs. */
  checkCaller({ view, client }: Caller): void {
    if (view.isGiven && client.isOfScript) throw new CommandError(INDEXES_IN_SCRIPT);
  }

  /** Changes the catalog. In an EXEC or a script of a standalone node, the change is only staged in the caller's view. */
  *change({ view, client }: Caller, change: CatalogChange): Sliced<void> {
    if (isStaging(view, client)) {
      yield* untilLoaded(() => this.stage(view, change));
      return;
    }
    const sequence = yield* untilLoaded(() => (this.shared?.isShared === true ? undefined : this.commit(change)));
    if (sequence === undefined) yield* awaited(this.changeShared(change));
    else yield whenDurable(this.options.keyspace.store, sequence);
  }

  /** Requires: a cluster is configured. */
  async changeShared(change: CatalogChange): Promise<void> {
    await this.shared?.change(change);
    await this.refresh();
  }

  /** Stages a change in the view of a standalone node. Throws `Miss` and `CommandError`. */
  private stage(view: View, change: CatalogChange): void {
    const before = this.inView(view);
    const after = change(before, false);
    if (after === before) return;
    const row = view.row(CATALOG_KEY, SYSTEM_DATABASE);
    if (after.length === 0) view.remove(row);
    else view.setString(row, encodeCatalog(after), 0);
  }

  /** To be called periodically. It notices what a transaction, a flush or another node has done to the catalog. */
  refreshIfDue(): void {
    const { env, keyspace } = this.options;
    if (!keyspace.features.isOn('search')) return;
    const nowMs = monotonicMs(env.clock);
    if (nowMs - this.refreshedMs < REFRESH_MS) return;
    this.refreshedMs = nowMs;
    void this.refresh();
  }

  /** Reads the catalog again. If that fails, this node keeps its indexes until the next read. */
  async refresh(): Promise<void> {
    try {
      if (this.shared?.isShared === true) await this.readShared(this.shared);
      else await overTicks(this.readOwn(), Promise.resolve(), this.options.env.timers);
    } catch (thrown) {
      if (!(thrown instanceof CommandError || thrown instanceof EngineError || thrown instanceof DiskError))
        throw thrown;
    }
  }

  private readOwn(): Sliced<unknown> {
    return untilLoaded(() => this.shared?.isShared === true || this.inView(this.newView()));
  }

  /** Changes the catalog of a standalone node, and returns the sequence number to wait for. Throws `Miss`. */
  private commit(change: CatalogChange): number {
    const { keyspace } = this.options;
    const view = this.newView();
    this.stage(view, change);
    keyspace.commit(view);
    this.inView(this.newView());
    return keyspace.store.lastSequence;
  }

  private newView(): View {
    const view = this.options.keyspace.newView();
    view.begin(0, this.options.env.clock.wallMs());
    return view;
  }

  /** Returns the catalog as the view of a standalone node shows it. Throws `Miss`. */
  private inView(view: View): Catalog {
    const row = view.row(CATALOG_KEY, SYSTEM_DATABASE);
    const value = (): Uint8Array => (row.live ? view.string(row) : EMPTY);
    if (row.dirty) return decodeCatalog(value());
    const { modifiedStamp: stamp, modifiedActor: actor } = row.before;
    const modified = row.live ? { stamp, actor } : ZERO_VERSION;
    return this.knownAt(modified) ?? this.adopt({ modified, value: value() });
  }

  private async readShared(shared: SharedCatalog): Promise<Catalog> {
    const before = this.newest;
    const stored = await shared.read({ mayBeStale: false });
    // Overlapping reads may end in any order. Versions alone cannot order them, since a purged tombstone has none.
    const { newest } = this;
    const isNewest = newest === undefined || newest === before || compareVersions(stored.modified, newest.modified) > 0;
    return this.knownAt(stored.modified) ?? (isNewest ? this.adopt(stored) : decodeCatalog(stored.value));
  }

  private knownAt(modified: Version): Catalog | undefined {
    const { newest } = this;
    return newest !== undefined && equalVersions(newest.modified, modified) ? newest.catalog : undefined;
  }

  private adopt({ modified, value }: StoredCatalog): Catalog {
    const catalog = decodeCatalog(value);
    this.options.follow(catalog);
    this.newest = { catalog, modified };
    return catalog;
  }
}
