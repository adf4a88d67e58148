/**
 * Implements WAITAOF in a cluster: counts the replicas on which a connection's writes are certainly fsynced.
 *
 * Each round asks the replicas which of them have the connection's last writes, and then sends SYNC to every member.
 * SYNC and its answer have no payload. A member answers once everything that it had written is fsynced.
 *
 * The count is a lower bound:
 * - For a write that the connection remembers, a replica counts if it had the write and has answered SYNC since.
 * - The connection does not remember transactions, nor any but its last few writes. Of such a write, it knows only how
 *   many replicas acknowledged it: a majority, or one at a level below quorum. Each member that has not answered SYNC
 *   could be one of those replicas, and so is subtracted from that number.
 * - A member that is recovering lost writes does not answer, nor does one that runs an earlier release.
 */

import { minOf } from '../../util/arrays.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { sleep, type Timers } from '../../env/env.ts';
import type { LevelRunner } from '../../repl/eventual/level-runner.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../../repl/register/quorum.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { Client } from '../client.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/**
 * `HOLDERS_MS` is how long one round of WAITAOF waits for replicas that lack a write. `PAUSE_MS` is the pause before
 * the next round.
 */
const HOLDERS_MS = 100;
const PAUSE_MS = 100;

/** A member that takes longer than the timeout is asked again in the next round. */
export const SYNC = method({
  name: 'SYNC',
  number: 60,
  since: '9acbb08',
  route: "client's node → all",
  purpose: 'fsync the log, for WAITAOF',
  timeoutMs: 2_000,
  request: wire.nothing,
  answer: wire.nothing,
});

export interface SyncedCopiesDeps {
  readonly view: ClusterView;
  readonly runs: Pick<LevelRunner, 'holders' | 'nowMs'>;
  readonly timers: Timers;
  /**
   * Makes a member, which may be this node, fsync its WAL. Resolves to false if the member does not confirm that in
   * time.
   */
  sync(member: MemberId): Promise<boolean>;
}

/** One call of WAITAOF. */
export interface SyncWait {
  /** The highest number of fsynced copies that any round has found so far. */
  copies: number;
  /** Set by the caller when it has stopped waiting. */
  readonly isOver: boolean;
}

export class SyncedCopies {
  private readonly deps: SyncedCopiesDeps;

  constructor(deps: SyncedCopiesDeps) {
    this.deps = deps;
  }

  /** Counts the fsynced copies repeatedly, until `wait.copies` reaches `wanted` or cannot grow any more. */
  async count(client: Client, wanted: number, wait: SyncWait): Promise<void> {
    while (!(await this.round(client, wanted, wait))) {
      await sleep(this.deps.timers, PAUSE_MS);
      if (wait.isOver || !client.connection.isOpen) return;
    }
  }

  /**
   * Counts the fsynced copies once, and updates `wait.copies`. Returns true if counting is finished, and false if
   * another round may find more copies.
   */
  private async round({ cluster }: Client, wanted: number, wait: SyncWait): Promise<boolean> {
    const { view } = this.deps;
    const holders = await Promise.all([...cluster.lastWrites()].map(([row, version]) => this.holdersOf(row, version)));
    const members = view.topology?.members.map(({ id }) => id) ?? [];
    const replicas = view.replicas(0).current.length;
    const majority = Math.floor(replicas / 2) + 1;
    const acknowledged = cluster.hasWeakWrites ? 1 : majority;
    const synced = new Set<MemberId>();
    const raise = (): void => {
      const silent = members.length - synced.size;
      const ofListed = minOf(
        holders.map((each) => each.filter((id) => synced.has(id)).length),
        Math.min(replicas, synced.size),
      );
      const copies = cluster.hasUnlistedWrites ? Math.min(ofListed, acknowledged - silent) : ofListed;
      if (!wait.isOver) wait.copies = Math.max(wait.copies, copies);
    };
    await new Promise<void>((resolve) => {
      let open = members.length;
      for (const member of members) {
        void this.deps.sync(member).then((isSynced) => {
          if (isSynced) synced.add(member);
          raise();
          if (--open === 0 || wait.copies >= wanted) resolve();
        });
      }
    });
    if (wait.copies >= majority && !wait.isOver) cluster.noteSynced();
    const isComplete = synced.size === members.length && holders.every(({ length }) => length >= replicas);
    return wait.copies >= wanted || isComplete;
  }

  /** Returns the replicas that confirm within `HOLDERS_MS` that they have this version of the key or a newer one. */
  private holdersOf(row: RowName, version: Version): Promise<MemberId[]> {
    const { view, runs } = this.deps;
    return new Promise((resolve) => {
      runs.holders(row, version, runs.nowMs() + HOLDERS_MS + view.remoteRttMs(), (mask, isLast) => {
        const tally = tallyOf(view.replicas(slotOfRow(row)));
        const has = (id: MemberId): boolean => (mask & tally.bitOf(id)) !== 0;
        const isDone = isLast || tally.members.every((id) => has(id) || (id !== view.self && !view.isHealthy(id)));
        if (isDone) resolve(tally.members.filter(has));
        return isDone;
      });
    });
  }
}
