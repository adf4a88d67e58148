/**
 * What commands use of the node around the server. The modules provide it through hooks. Those with the scope `cluster`
 * are undefined unless a cluster is configured.
 */

import type { Peers } from '../cluster/peers.ts';
import type { Args } from '../commands/args.ts';
import type { ErrorReply } from '../commands/reply.ts';
import type { SavedIndex } from '../rdb/redisearch.ts';
import type { RepairControl } from '../repl/repair/repair-control.ts';
import { hook, type Hooks } from '../util/hooks.ts';
import type { Client, AnyCommand } from './client.ts';
import type { ClusterFacade } from './cluster/cluster-facade.ts';
import type { SharedRows } from './cluster/shared-rows.ts';
import type { SyncedCopies } from './cluster/synced-copies.ts';
import type { EvictionControl, UseCounter } from './eviction-control.ts';
import type { FollowerControl } from './follower-control.ts';
import type { LinkControl } from './link-control.ts';
import type { TransferControl } from './transfer-control.ts';
import { ONE_SERVER, type OneServer } from './emulation.ts';

export interface ShutdownRequest {
  /** Does not wait for clients. */
  readonly now: boolean;
}

/** Called by SHUTDOWN. Settles if the shutdown failed or was aborted, never if it succeeded. */
export type Shutdown = (request: ShutdownRequest) => Promise<void>;

/** Who can bypass the login of clients by joining the cluster (node/bus-access.ts). */
export type BusExposure = 'none' | 'local-processes' | 'client-certificates';

/** What the modules together add to the checks of commands and to INFO. */
export interface ModuleServices {
  refusal(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined;
  whyNotReady(): string | undefined;
  readonly sections: readonly {
    readonly name: string;
    fields(client?: Client): readonly (readonly [string, string | number])[];
  }[];
}

/** The definitions of the search indexes. */
export interface IndexCatalog {
  /** The timestamp of their last change, 0 if there are none, or undefined before this node has read them. */
  stamp(): number | undefined;
  /** Returns those that this node knows, in the form of an RDB file. */
  saved(): SavedIndex[];
  /** Drops all indexes of a cluster whose indexed database has been flushed. Rejects with a `CommandError`. */
  dropAll(): Promise<void>;
}

export interface BackupControl {
  /** The time of the newest successful backup that was reported to this node, in ms since 1970, or 0. */
  readonly lastMs: number;
  /** Runs `action` now, or when writes resume if a backup is fixing its moment. */
  afterMoment(action: () => void): void;
}

export interface RestoreState {
  /** Whether a backup is being restored into this node. */
  readonly isOn: boolean;
}

/** Which machine Sentinel clients are sent to. */
export interface SentinelElection {
  /** Undefined while this node cannot know it, as without a majority. */
  readonly named: { readonly term: number; readonly master: string } | undefined;
  /** The last choice that this node has heard of, which may be unconfirmed or outdated. */
  readonly newest: { readonly master: string } | undefined;
}

/** The members whose disks are full (cluster/full-members.ts). */
export interface FullReplicas {
  readonly isAny: boolean;
  /** Returns the addresses of those that keep the slot, or any slot, from taking more data. */
  closing(slot: number | undefined, isWeak: boolean): readonly string[];
}

export interface Health {
  /** Writes and reads a row. Resolves to `ok`, to `skipped`, or to what has failed. */
  test(): Promise<string>;
  /**
   * Adds to a NOQUORUM or UNCERTAIN what is wrong with the members. Only the client's node may do so, and last of all,
   * since nodes compare these errors by their whole texts.
   */
  explained(error: ErrorReply): ErrorReply;
}

export const HEALTH = hook<Health>('health', 'node');
export const FULL_REPLICAS = hook<FullReplicas>('full replicas', 'cluster');
export const SENTINEL_ELECTION = hook<SentinelElection>('sentinel election', 'cluster');
export const INDEX_CATALOG = hook<IndexCatalog>('index catalog', 'node');
export const EVICTION_CONTROL = hook<EvictionControl>('eviction control', 'node');
export const BACKUP_CONTROL = hook<BackupControl>('backup control', 'node');
export const CLUSTER_FACADE = hook<ClusterFacade>('cluster facade', 'cluster');
export const CLUSTER_PEERS = hook<Peers>('cluster peers', 'cluster');
export const SHARED_ROWS = hook<SharedRows>('shared rows', 'cluster');
export const REPAIR_CONTROL = hook<RepairControl>('repair control', 'cluster');
export const NODE_RESTORE = hook<RestoreState>('node restore', 'cluster');
export const SYNCED_COPIES = hook<SyncedCopies>('synced copies', 'cluster');
export const TRANSFER_CONTROL = hook<TransferControl>('transfer control', 'node');
export const FOLLOWER_CONTROL = hook<FollowerControl>('follower control', 'node');
export const LINK_CONTROL = hook<LinkControl>('link control', 'node');
export const MODULE_SERVICES = hook<ModuleServices>('module services', 'node');
export const BUS_EXPOSURE = hook<() => BusExposure>('bus exposure', 'cluster');
export const SHUTDOWN = hook<Shutdown>('shutdown', 'node');

function useAll(hooks: Hooks) {
  return {
    indexCatalog: hooks.later(INDEX_CATALOG),
    eviction: hooks.later(EVICTION_CONTROL),
    backups: hooks.later(BACKUP_CONTROL),
    cluster: hooks.use(CLUSTER_FACADE),
    peers: hooks.use(CLUSTER_PEERS),
    rows: hooks.use(SHARED_ROWS),
    fullReplicas: hooks.use(FULL_REPLICAS),
    health: hooks.use(HEALTH),
    repair: hooks.use(REPAIR_CONTROL),
    restore: hooks.use(NODE_RESTORE),
    syncedCopies: hooks.use(SYNCED_COPIES),
    oneServer: hooks.use(ONE_SERVER),
    transfer: hooks.use(TRANSFER_CONTROL),
    followers: hooks.use(FOLLOWER_CONTROL),
    sentinel: hooks.use(SENTINEL_ELECTION),
    links: hooks.use(LINK_CONTROL),
    modules: hooks.use(MODULE_SERVICES),
    busExposure: hooks.use(BUS_EXPOSURE),
    shutdown: hooks.use(SHUTDOWN),
  };
}

export class NodeServices {
  readonly hooks: Hooks;
  private readonly hooked: ReturnType<typeof useAll>;

  constructor(hooks: Hooks) {
    this.hooks = hooks;
    this.hooked = useAll(hooks);
  }

  get indexCatalog(): IndexCatalog {
    return this.hooked.indexCatalog();
  }

  get eviction(): EvictionControl {
    return this.hooked.eviction();
  }

  get fullReplicas(): FullReplicas | undefined {
    return this.hooked.fullReplicas.provider;
  }

  get health(): Health | undefined {
    return this.hooked.health.provider;
  }

  get keyUses(): UseCounter {
    return this.eviction.keyUses;
  }

  get backups(): BackupControl {
    return this.hooked.backups();
  }

  /** This node's part in its cluster. */
  get cluster(): ClusterFacade | undefined {
    return this.hooked.cluster.provider;
  }

  /** Calls other members. */
  get peers(): Peers | undefined {
    return this.hooked.peers.provider;
  }

  /** Runs commands on replicated rows. */
  get rows(): SharedRows | undefined {
    return this.hooked.rows.provider;
  }

  get oneServer(): OneServer | undefined {
    return this.hooked.oneServer.provider;
  }

  get repair(): RepairControl | undefined {
    return this.hooked.repair.provider;
  }

  get restore(): RestoreState | undefined {
    return this.hooked.restore.provider;
  }

  /** For WAITAOF. */
  get syncedCopies(): SyncedCopies | undefined {
    return this.hooked.syncedCopies.provider;
  }

  /** Moves data between this node and servers of Redis. */
  get transfer(): TransferControl | undefined {
    return this.hooked.transfer.provider;
  }

  get followers(): FollowerControl | undefined {
    return this.hooked.followers.provider;
  }

  /** The links to other centres. */
  get links(): LinkControl | undefined {
    return this.hooked.links.provider;
  }

  get sentinel(): SentinelElection | undefined {
    return this.hooked.sentinel.provider;
  }

  get modules(): ModuleServices | undefined {
    return this.hooked.modules.provider;
  }

  busExposure(): BusExposure {
    return this.hooked.busExposure.provider?.() ?? 'none';
  }

  async shutdown(request: ShutdownRequest): Promise<void> {
    await this.hooked.shutdown.provider?.(request);
  }
}
