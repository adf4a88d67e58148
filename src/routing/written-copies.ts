/** WAIT in a cluster: counts the replicas that have a connection's last writes. */

import type { ClusterView } from '../cluster/cluster-view.ts';
import type { Timers } from '../env/env.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import { bitCount, tallyOf } from '../repl/register/quorum.ts';
import { minOf } from '../util/arrays.ts';
import type { ClientCluster, CommittedWrite } from '../dispatch/cluster/client-cluster.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';

/** The longest that WAIT blocks, even with a timeout of zero. */
const MAX_WAIT_MS = 24 * 3_600_000;

export interface WrittenCopiesDeps {
  readonly view: ClusterView;
  readonly timers: Pick<Timers, 'after'>;
  readonly runs: Pick<LevelRunner, 'holders' | 'nowMs'>;
  readonly transactions: Pick<ClusterTransactions, 'appliedVersion'>;
}

/**
 * Returns the number of replicas, minus one, that have the last writes. Resolves when that number reaches `wanted`, when
 * all replicas have the writes, or on timeout.
 */
export async function waitForCopies(
  { view, timers, runs, transactions }: WrittenCopiesDeps,
  cluster: ClientCluster,
  { wanted, timeoutMs }: { readonly wanted: number; readonly timeoutMs: number },
): Promise<number> {
  const limitMs = timeoutMs === 0 ? MAX_WAIT_MS : Math.min(timeoutMs, MAX_WAIT_MS);
  const deadlineMs = runs.nowMs() + limitMs;
  const ofWrite = (row: RowName, version: Version): Promise<number> =>
    new Promise((resolve) => {
      runs.holders(row, version, deadlineMs, (mask, isLast) => {
        const count = Math.max(0, bitCount(mask) - 1);
        const isOver = count >= wanted || isLast || tallyOf(view.replicas(slotOfRow(row))).isAll(mask);
        if (isOver) resolve(count);
        return isOver;
      });
    });
  const ofCommit = async (write: CommittedWrite): Promise<number> => {
    write.version ??= await new Promise<Version | undefined>((resolve) => {
      // A request to a silent node may outlast its deadline.
      const timer = timers.after(limitMs, () => resolve(undefined));
      void transactions.appliedVersion(write.row, deadlineMs).then((version) => {
        timer.cancel();
        resolve(version);
      });
    });
    // A majority has stored the commit.
    const certain = view.replicas(slotOfRow(write.row)).current.length >> 1;
    return write.version === undefined ? certain : Math.max(certain, await ofWrite(write.row, write.version));
  };
  const writes = Array.from(cluster.lastWrites(), ([row, version]) => ofWrite(row, version));
  const counts = await Promise.all([...writes, ...cluster.lastCommits().map(ofCommit)]);
  if (counts.length > 0) return minOf(counts);
  // The client has written nothing, so all replicas are up to date.
  return view.topology === undefined ? 0 : view.replicas(0).current.length - 1;
}
