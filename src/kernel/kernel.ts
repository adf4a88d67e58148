/** What a node gives each of its modules (module.ts). docs/design/kernel.md describes how they fit together. */

import type { Bus } from '../cluster/bus.ts';
import type { ClusterClock } from '../cluster/cluster-clock.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import type { About, Membership } from '../cluster/membership.ts';
import type { Peers } from '../cluster/peers.ts';
import type { Config } from '../config/config.ts';
import type { Engine } from '../engine/engine.ts';
import type { Env } from '../env/env.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { LostMembers } from '../repl/topology/lost-members.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import type { Server } from '../dispatch/server-state.ts';
import { type Hooks, hook } from '../util/hooks.ts';
import type { EventFeed } from './event-feed.ts';
import type { Identity } from './identity.ts';
import type { Jobs } from '../util/jobs.ts';
import type { Scheduler } from '../background/scheduler.ts';
import type { SharedValues } from '../dispatch/shared/shared-values.ts';
import type { Entry } from '../repl/topology/join-message.ts';

export interface Kernel {
  readonly env: Env;
  /** The same as `env.clock`. */
  readonly clock: ClusterClock;
  /**
   * The module's own jobs, which its parts also find in `env.jobs`. Those that `create` adds begin once the module has
   * started. All are cancelled, and awaited, when it stops.
   */
  readonly jobs: Jobs;
  readonly scheduler: Scheduler;
  readonly config: Config;
  readonly engine: Engine;
  readonly state: KeyspaceState;
  readonly identity: Identity;
  readonly server: Server;
  readonly dispatcher: Dispatcher;
  readonly hooks: Hooks;
  readonly peers: Peers;
  /** The lines of `env.log` that are events. */
  readonly events: Pick<EventFeed, 'listen'>;
  /** Values on which all nodes agree, such as cluster-wide settings. */
  readonly shared: SharedValues;
  /** Undefined if no cluster is configured. */
  readonly cluster: ClusterBase | undefined;
  /** Logs the error and shuts the node down. */
  giveUp(why: { readonly what: string; readonly reason: unknown; readonly graceMs?: number }): void;
}

/** The bus, gossip and the stored topology, which are opened before any module is created. */
export interface ClusterBase {
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly membership: Membership;
  readonly lostMembers: LostMembers;
  /** The entry that this node wants to have in the topology. */
  readonly entry: Entry;
  readonly boot: Boot;
  /** The highest ballot that earlier incarnations can have promised. For lost writes, see wiring/recovery.ts. */
  readonly promisedBefore: Version;
  /** Returns this node's client ports. It calls `mayGuess` for each shard port that was chosen automatically. */
  ports(mayGuess: (port: number) => boolean): MemberPorts;
  /** Makes the bus accept connections. It dials the known members before that, so requests may arrive earlier. */
  listen(): Promise<void>;
  /** Stops the node because its data directory is an older copy, with which it must not vote. */
  outdated(): void;
}

/** How the previous incarnation ended (node/boot.ts). */
export interface Boot {
  /** Whether writes that this node has acknowledged may have been lost. */
  readonly mayHaveLostWrites: boolean;
  /** Whether a repair has lost records. */
  readonly hasLostRecords: boolean;
  /** Why writes may have been lost, for the log. */
  readonly reason: string;
  /** Records that everything that may have been lost has been fetched from the other replicas. */
  recovered(): Promise<void>;
}

export type ClusterKernel = Kernel & ClusterBase;

/** What gossip says about this node, apart from what the kernel knows. */
export const SELF_DESCRIPTION = hook<() => Pick<About, 'isRecovering' | 'ports' | 'claimedCluster'>>(
  'self description',
  'cluster',
);
