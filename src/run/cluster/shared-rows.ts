/** What the server knows of rows that it shares with other nodes. `ClusterRun` is the implementation. */

import type { Policy } from '../../cluster/policy.ts';
import type { Ledger } from '../../repl/eventual/ledger.ts';
import type { LevelRun } from '../../repl/eventual/level-run.ts';
import type { Args } from '../../commands/args.ts';
import type { Reply } from '../../commands/reply.ts';
import type { Client } from '../client.ts';
import type { SharedWrites } from '../backups.ts';
import type { ClusterLevels } from './cluster-levels.ts';

export interface SharedRows {
  /** Whether other nodes have them too; false: this node is alone so far. */
  readonly isShared: boolean;
  /** Levels and policies. */
  readonly levels: ClusterLevels;
  readonly levelRun: LevelRun;
  /** Writes that were discarded because a newer one won. */
  readonly ledger: Ledger;
  /** What this node's clients write. */
  readonly writes: SharedWrites;
  /** KV.POLICY; the reply. */
  changePolicies(change: (before: readonly Policy[]) => readonly Policy[]): Promise<Reply>;
  /** Whether the policy for this row keeps siblings. */
  keepsSiblings(name: Uint8Array): boolean;
  /** KV.EXPLAIN: runs a command on one row and reports how; any other command is not run. */
  explain(client: Client, args: Args): Promise<Reply>;
  /** Numbers for INFO, by name. */
  metrics(): Readonly<Record<string, number>>;
  /** To be called periodically: other nodes may have taken permissions away. */
  followUsers(): Promise<void>;
  /** Runs a command on the row that its words name, without counting it in the statistics. */
  runUncounted(client: Client, words: Args): Promise<Reply>;
}
