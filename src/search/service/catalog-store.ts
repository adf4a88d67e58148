/**
 * Reads and changes the catalog (catalog.ts).
 *
 * The catalog is a shared value (dispatch/shared/): a change has one winner, and a command reads
 * it at quorum, so no node ever acts on an outdated definition. Only to start and stop their local indexes early, the
 * reachable nodes are told of a change, and all nodes read the catalog every second.
 */

import { CommandError } from '../../commands/errors.ts';
import { INDEXES_IN_SCRIPT, UNREAD_INDEXES } from '../../commands/errors-cluster.ts';
import { CATALOG_KEY } from '../../commands/keys/index-catalog.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { whenDurable } from '../../engine/store.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { EMPTY, latin1 } from '../../util/bytes.ts';
import { type Catalog, type CatalogChange, decodeCatalog, encodeCatalog } from './catalog.ts';
import { isStaging } from './own-source.ts';
import type { Caller } from './search-service.ts';
import { awaited, untilLoaded } from '../../commands/waiting.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import type { SharedValues } from '../../dispatch/shared/shared-values.ts';

export class CatalogStore {
  readonly value: SharedValue<Catalog>;
  private readonly keyspace: Keyspace;

  constructor(shared: SharedValues, keyspace: Keyspace) {
    this.keyspace = keyspace;
    this.value = shared.define<Catalog>({
      name: latin1(CATALOG_KEY),
      encode: (catalog) => (catalog.length === 0 ? undefined : encodeCatalog(catalog)),
      decode: (bytes) => decodeCatalog(bytes ?? EMPTY),
      isPolled: () => keyspace.features.isOn('search'),
      unreadError: UNREAD_INDEXES,
    });
  }

  /** The newest catalog that this node has read, or undefined before the first read. */
  get known(): Catalog | undefined {
    return this.value.known;
  }

  /** The timestamp of the last change of `known`, or 0 if there are no indexes. */
  get stamp(): number | undefined {
    return this.known?.length === 0 ? 0 : this.value.stamp;
  }

  /** Returns the current catalog. `isEnough` says whether an outdated one will do, if the client accepts stale reads. */
  *read({ view, client }: Caller, isEnough: (catalog: Catalog) => boolean): Sliced<Catalog> {
    const { value, known } = this;
    const { registers } = value;
    if (isStaging(view, client)) return yield* untilLoaded(() => value.readOwn(view));
    if (registers === undefined) return yield* untilLoaded(() => value.readOwn());
    if (!registers.acceptsStale(client, value.row)) return yield* awaited(value.read());
    return known !== undefined && isEnough(known) ? known : yield* awaited(value.readAny());
  }

  /** Returns the definition with this id, if it is in the newest catalog that this node has read. */
  definitionOf(id: string): IndexDefinition | undefined {
    return this.known?.find((index) => index.id === id)?.definition;
  }

  /** Changes the catalog. In an EXEC or a script of a standalone node, the change is only staged in the caller's view. */
  *change({ view, client }: Caller, change: CatalogChange): Sliced<void> {
    if (isStaging(view, client)) {
      yield* untilLoaded(() => this.value.stage(view, change));
      return;
    }
    const { value, keyspace } = this;
    const own = yield* untilLoaded(() => (value.registers ? undefined : value.changeOwn(change)));
    if (own === undefined) yield* awaited(value.change(change));
    else yield whenDurable(keyspace.store, keyspace.store.lastSequence);
  }
}

/** Throws unless the caller may change the catalog from where it runs. */
export function checkMayChangeCatalog({ view, client }: Caller): void {
  if (view.isGiven && client.isOfScript) throw new CommandError(INDEXES_IN_SCRIPT);
}
