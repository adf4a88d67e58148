/**
 * Spares the nodes of a large cluster from reading the users and the index catalog every second, which would load the
 * few replicas of those keys in proportion to the cluster. Instead, each node tells its neighbours which versions it
 * has, in the notice SYSTEM_STAMPS.
 *
 * Invariant: a node skips the read only if it is not a replica of the keys, and all its neighbours have just named the
 * same versions. The neighbours form a connected graph, so a change that a node has missed still reaches it.
 */

import type { Bus } from '../../cluster/bus.ts';
import { isFullMesh } from '../../cluster/neighbours.ts';
import { slotOf } from '../../schema/slot.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { CATALOG_KEY } from '../../commands/keys/index-catalog.ts';
import { monotonicMs } from '../../env/env.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import { USERS_KEY } from '../../dispatch/acl/acl-users.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { Peers } from '../../cluster/peers.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { latin1 } from '../../util/bytes.ts';
import type { Jobs } from '../../util/jobs.ts';

/** The names of the shared values that the notice covers. */
export const STAMPED_VALUES = [USERS_KEY, CATALOG_KEY].map((key) => latin1(key));

const SLOTS = [USERS_KEY, CATALOG_KEY].map((key) => slotOf(key, 0, key.length));

const TELL_MS = 1_000;

/** How long a neighbour's notice counts. */
const VALID_MS = 2 * TELL_MS;

/** The timestamps of the last changes. */
interface Stamps {
  readonly users: number;
  readonly catalog: number;
}

export const SYSTEM_STAMPS = notice({
  name: 'SYSTEM_STAMPS',
  number: 154,
  since: '9acbb08',
  route: 'member → neighbours',
  purpose: 'name the versions of the users and the index catalog',
  request: wire.struct<Stamps>({ users: wire.u64, catalog: wire.u64 }),
});

export interface SystemStampsOptions {
  readonly server: Server;
  readonly keeper: TopologyKeeper;
  readonly bus: Bus;
  readonly peers: Peers;
  readonly jobs: Jobs;
}

export class SystemStamps {
  private readonly options: SystemStampsOptions;
  private readonly heard = new Map<NodeName, { readonly stamps: Stamps; readonly atMs: number }>();

  constructor(options: SystemStampsOptions) {
    this.options = options;
    options.jobs.every({ name: 'system-stamps', intervalMs: TELL_MS }, () => this.tell());
  }

  hear(stamps: Stamps, from: NodeName): void {
    if (this.options.bus.neighbours.has(from)) this.heard.set(from, { stamps, atMs: this.nowMs() });
  }

  /** Whether the neighbours confirm this node's copies, so that it need not read them again. */
  get areConfirmed(): boolean {
    const { keeper, bus } = this.options;
    const own = this.ownStamps();
    if (own === undefined) return false;
    if (SLOTS.some((slot) => keeper.replicas(slot).current.includes(keeper.self))) return false;
    return [...bus.neighbours].every((name) => {
      const heard = this.heard.get(name);
      if (heard === undefined || this.nowMs() - heard.atMs >= VALID_MS) return false;
      return heard.stamps.users === own.users && heard.stamps.catalog === own.catalog;
    });
  }

  /** Returns undefined in a small cluster, and before this node has read the keys. */
  private ownStamps(): Stamps | undefined {
    const { server, keeper } = this.options;
    if (isFullMesh(keeper.topology?.members.length ?? 0)) return undefined;
    const users = server.users.stamp;
    const catalog = server.indexCatalog.stamp();
    return users < 0 || catalog === undefined ? undefined : { users, catalog };
  }

  private tell(): void {
    const { bus, peers } = this.options;
    for (const name of this.heard.keys()) if (!bus.neighbours.has(name)) this.heard.delete(name);
    const own = this.ownStamps();
    if (own !== undefined) for (const name of bus.neighbours) peers.tell(name, SYSTEM_STAMPS, own);
  }

  private nowMs(): number {
    return monotonicMs(this.options.server.env.clock);
  }
}
