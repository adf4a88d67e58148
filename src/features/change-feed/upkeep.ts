/** Keeps this node's change log in step with the policies and its limits. It sets no timer while the feed is off. */

import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import type { StoredEntry } from './log/change-entry.ts';
import type { ChangeLog } from './log/change-log.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { msOfStamp, STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { trimLog } from './retention.ts';
import type { Roster } from './roster.ts';

const INTERVAL_MS = 1_000;

/**
 * A lock is resolved this long after its deadline, so that the feed does not abort a slow transaction that nobody waits
 * for.
 */
const LOCK_PATIENCE_MS = 2_000;

interface UpkeepDeps extends Pick<Kernel, 'server' | 'jobs' | 'cluster'> {
  readonly changeLog: ChangeLog;
  readonly coordinator: Coordinator | undefined;
  readonly replica: Replica | undefined;
  roster(): Roster | undefined;
}

export class Upkeep {
  private readonly deps: UpkeepDeps;
  private oldest: StoredEntry | undefined = undefined;
  /** The `endOffset` at which the log was last found empty. */
  private emptyAt = -1;
  private hasJob = false;
  private owned: { topology: Topology; slots: { from: number; end: number }[] } | undefined = undefined;
  private mayHaveLostEntries: boolean;

  constructor(deps: UpkeepDeps) {
    this.deps = deps;
    this.mayHaveLostEntries = deps.cluster?.boot.mayHaveLostWrites === true && deps.cluster.keeper.isShared;
  }

  get prefixes(): string[] {
    const { policies } = this.deps.cluster?.keeper.topology ?? this.deps.server.keyspace.linkedKeys;
    return policies.flatMap(({ prefix, changes }) => (changes === true ? [prefix] : []));
  }

  get logBytes(): number {
    return this.oldest === undefined ? 0 : this.deps.changeLog.endOffset - this.oldest.offset;
  }

  get windowSeconds(): number {
    const nowMs = this.deps.server.env.clock.wallMs();
    return this.oldest === undefined ? 0 : Math.max(0, Math.floor((nowMs - msOfStamp(this.oldest.position)) / 1000));
  }

  /**
   * It is called when the module is created, because the bus may bring a topology, and then rows, before modules start.
   */
  listen(): void {
    const { linkedKeys, features } = this.deps.server.keyspace;
    linkedKeys.onPolicies.listen(() => this.wake());
    features.onStored.listen(() => this.wake());
    this.deps.cluster?.keeper.onTopology(() => this.wake());
    this.wake();
  }

  /**
   * Brings the log's own record up to date. Returns false if that is not possible now, and the log must then not be
   * read.
   */
  tryToFollow(): boolean {
    const { prefixes } = this;
    const { features, state } = this.deps.server.keyspace;
    if (prefixes.length > 0 && !features.isOn('change-feed')) return false;
    try {
      if (this.mayHaveLostEntries) state.changes?.markIncomplete();
      this.mayHaveLostEntries = false;
      this.deps.changeLog.follow(prefixes, prefixes.length > 0 && this.deps.roster()?.isSole === true);
      return true;
    } catch (error) {
      if (isStorageError(error)) return false;
      throw error;
    }
  }

  private wake(): void {
    const hasWork = (): boolean => !this.tryToFollow() || this.prefixes.length > 0;
    if (!hasWork() || this.hasJob) return;
    this.hasJob = true;
    this.deps.jobs.job({ name: 'change-log' }, async ({ sleep }) => {
      do {
        await this.trim();
        await sleep(INTERVAL_MS);
        this.finishTransactions();
        // A restore brings the policy, but not always the feature.
        if (this.prefixes.length > 0) void this.deps.server.keyspace.features.enable('change-feed');
      } while (hasWork());
      this.hasJob = false;
      this.oldest = undefined;
    });
  }

  private async trim(): Promise<void> {
    const { changeLog } = this.deps;
    const { config, env } = this.deps.server;
    const now = env.clock.wallMs() * STAMPS_PER_MS;
    const maxAge = config.get('changes-retention') * 1000 * STAMPS_PER_MS;
    changeLog.copiesSince = now - maxAge;
    const { endOffset } = changeLog;
    if (endOffset === this.emptyAt) return;
    this.oldest = await trimLog(changeLog, this.oldest, {
      now,
      maxAge,
      maxBytes: config.get('changes-max-size') || Infinity,
    });
    if (this.oldest === undefined) this.emptyAt = endOffset;
  }

  /** If a transaction's node dies after the commit, its rows are written only when a command reads them. */
  private finishTransactions(): void {
    const { server, coordinator, replica, cluster } = this.deps;
    const topology = cluster?.keeper.topology;
    if (
      topology === undefined ||
      coordinator === undefined ||
      replica === undefined ||
      cluster?.keeper.isShared !== true
    )
      return;
    const nowMs = server.env.clock.wallMs();
    const isOwned = (slot: number): boolean =>
      topology.slots[slot]?.replicas.current.includes(cluster.keeper.self) === true;
    for (const [row, lock] of server.keyspace.state.locked.select((each) => isOwned(slotOfRow(each)))) {
      if (lock.deadlineMs + LOCK_PATIENCE_MS < nowMs) coordinator.endLock(row, lock);
    }
    if (this.owned?.topology !== topology)
      this.owned = {
        topology,
        slots: stretchesOf(topology.slots).filter(({ from }) => isOwned(from)),
      };
    replica.journals.whenEntriesWritten(this.owned.slots)?.catch((error: unknown) => {
      if (!isStorageError(error)) throw error;
    });
  }
}
