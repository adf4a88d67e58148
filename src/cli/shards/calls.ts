/** What the supervisor and a shard ask of each other (channel.ts). */

import type { ConfigSource } from '../../config/config.ts';
import type { MachineShard, Setting, ShardReply } from '../../dispatch/machine.ts';
import type { Metric } from '../../admin/metrics/exposition.ts';

/** The supervisor starts a shard with this argument, followed by its index. */
export const SHARD_FLAG = '--shard';

export interface ShardSetup extends Pick<MachineShard, 'count' | 'machineSecret'> {
  /** The configuration as the supervisor read it. The file may have been edited since. */
  readonly source: ConfigSource;
  /** What CONFIG SET has changed since. */
  readonly changes: readonly Setting[];
  /** The secret of the bus. */
  readonly secret: string;
  /** The service manager that waits for the supervisor, for INFO. */
  readonly supervised: string;
}

export interface ShardState {
  readonly nodeId: string;
  readonly whyNotReady: string | undefined;
  readonly isFailing: boolean;
  /** Whether it stores keys, or writes that it has yet to deliver. */
  readonly holdsData: boolean;
  /** How far the archive is behind its WAL. It is 0 without an archive. */
  readonly archiveLagMs: number;
  /** The number of machines in its cluster. */
  readonly machines: number;
  /** Whether it is a replica of some slot. */
  readonly isReplica: boolean;
  /** Whether it is a replica of some slot, and no slot is moving. */
  readonly hasItsSlots: boolean;
}

export interface ShardCalls {
  /** Resolves once the shard serves the other members, and clients at its shard ports. */
  start(setup: ShardSetup): Promise<void>;
  /** Makes the shard accept its part of the connections to the machine's client ports. */
  openClients(): Promise<void>;
  /** Returns the error reply if the shard refuses the values. */
  setConfig(settings: readonly Setting[]): Promise<string | undefined>;
  /** Runs a command about the server at this shard alone. */
  run(words: readonly Uint8Array[]): Promise<ShardReply>;
  state(): ShardState;
  metrics(): Promise<Metric[]>;
  /** Announces that the machine is going to stop. */
  retire(): void;
  /** Answers the commands that are running, and disconnects the clients. */
  closeClients(now: boolean): Promise<void>;
  /** The process exits instead of answering, unless it fails to stop cleanly. */
  stop(now: boolean): Promise<void>;

  // Only for the first shard:

  /** Returns why it cannot admit further shards yet, or undefined if it can. */
  whyNoShards(): Promise<string | undefined>;
  /** Sets the weight of the shard with this id to 0. */
  drain(nodeId: string): Promise<void>;
  /** Undoes `drain`. Returns false if it is too late, because the shard has been forgotten. */
  keep(nodeId: string): Promise<boolean>;
  forget(nodeId: string): Promise<void>;
  /** Joins the cluster of the member at this bus address. Requires: it is the only member of its own. */
  moveAlone(address: string): Promise<void>;
}

export interface SupervisorCalls extends Pick<MachineShard, 'setConfig' | 'runOnOthers' | 'moveMachine' | 'shutDown'> {
  /** The shard's process is ready for calls. */
  loaded(): void;
}
