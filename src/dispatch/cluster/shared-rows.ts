/** What the rest of the server may ask about replicated data. `ClusterRunner` implements it. */

import type { Policy } from '../../schema/policy.ts';
import type { Ledger } from '../../repl/eventual/ledger.ts';
import type { LevelRunner } from '../../repl/eventual/level-runner.ts';
import type { Args } from '../../commands/args.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Client } from '../client.ts';
import type { ClusterLevels } from './cluster-levels.ts';

export interface SharedRows {
  /** Whether commands run through the replication protocols (`isReplicated` in cluster/topology.ts). */
  readonly isShared: boolean;
  readonly levels: ClusterLevels;
  /** Implements WAIT. */
  wait(client: Client, wanted: number, timeoutMs: number): Promise<number>;
  readonly levelRunner: LevelRunner;
  /** The record of the writes that were discarded because a newer write won (last write wins). */
  readonly ledger: Ledger;
  /** Counts the writes of this node's clients. */
  readonly writes: SharedWrites;
  /** Changes the policies (KV.POLICY) and returns the reply. */
  changePolicies(change: (before: readonly Policy[]) => readonly Policy[]): Promise<Reply>;
  /** Whether the key's policy keeps the values of concurrent writes side by side (siblings, as in Dynamo). */
  keepsSiblings(name: Uint8Array): boolean;
  /** Implements KV.EXPLAIN. A single-key command is run; for any other, only the route is reported. */
  explain(client: Client, args: Args): Promise<Reply>;
  /** Numbers for INFO, by name. */
  metrics(): Readonly<Record<string, number>>;
  /** Runs a command on behalf of another one, without counting it in the statistics. */
  runUncounted(client: Client, words: Args): Promise<Reply>;
  /** Like `runUncounted`, for a read of the key in argument 1 that may take this long, and whose reply may be a stream. */
  readLong(client: Client, words: Args, timeoutMs: number): Promise<Reply>;
}

/** Writes of this node's clients to rows shared with other nodes. */
export interface SharedWrites {
  /** Those that have begun and are not over. */
  readonly underWay: number;
  /** Transactions since the start. */
  readonly transactions: number;
}
