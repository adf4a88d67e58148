/** The servers that follow this node with PSYNC, as commands see them (src/migration/psync/). */

import type { HostPort } from '../config/cluster-options.ts';
import type { Client } from './client.ts';

/** What a connection has said by REPLCONF. */
export interface Greeting {
  /** The address at which it serves its own clients. */
  readonly host: string | undefined;
  readonly port: number | undefined;
  readonly capabilities: ReadonlySet<string>;
  readonly version: string | undefined;
  /** Whether it went on without waiting for the reply to its port, as Redis and Valkey do, and Kvorum and most tools do not. */
  readonly isPipelined: boolean;
}

/** A follower's place: a replication id, and the number of bytes of that stream which it has applied. */
export interface StreamOffset {
  readonly id: string;
  readonly offset: number;
}

export interface FollowerFacts extends StreamOffset {
  readonly host: string;
  readonly port: number;
  readonly isOnline: boolean;
  /** The number of bytes that it has been sent. */
  readonly sentOffset: number;
  readonly silentSeconds: number;
  readonly copiedKeys: number;
  /** It has confirmed all writes that were acknowledged longer ago than this, which is -1 before its first copy is loaded. */
  readonly lagMs: number;
  /** The number of keys and indexes that it lacks wholly or partly, and a text that names the first. */
  readonly leftOut: number;
  readonly leftOutText: string;
  /** The commands that it was sent although it lacks them. */
  readonly rejected: readonly string[];
}

export interface FollowerCounts {
  copies: number;
  resumed: number;
  notResumed: number;
  sentBytes: number;
}

export interface FollowerControl {
  readonly counts: Readonly<FollowerCounts>;
  /** Those that are connected to this node. */
  list(): FollowerFacts[];
  /** PSYNC. It sends the reply itself, or rejects with a `CommandError`. */
  accept(client: Client, greeting: Greeting, from: StreamOffset): Promise<void>;
  /** REPLCONF ACK. */
  acknowledge(client: Client, offset: number): void;
  /** Whether a replica with this replication id and address follows any node of the cluster. Rejects with a `CommandError`. */
  isFollower(id: string, address: HostPort): Promise<boolean>;
}
