/** Keeps this node's change log in step with the policies and its limits. It sets no timer while the feed is off. */

import { monotonicMs, stampMs } from '../../env/env.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import type { StoredEntry } from './log/change-entry.ts';
import { type ChangeLog, NEVER } from './log/change-log.ts';
import type { Locks } from '../../keyspace/rows/locked-rows.ts';
import { hasFollowers, type Policy, withoutFollowers } from '../../schema/policy.ts';
import { minOf } from '../../util/arrays.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { msOfStamp, STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { SettledTime, trimLog } from './retention.ts';
import type { Roster } from './roster.ts';

const INTERVAL_MS = 1_000;

/**
 * A lock is resolved this long after its deadline, so that the feed does not abort a slow transaction that nobody waits
 * for.
 */
const LOCK_PATIENCE_MS = 2_000;

/** A busy journal replaces its pending entry sooner than this. */
const ENTRY_PATIENCE_MS = 50;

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
  private readonly settledTime = new SettledTime();
  private hasJob = false;
  private owned: { topology: Topology; slots: { from: number; end: number }[] } | undefined = undefined;
  private mayHaveLostEntries: boolean;

  constructor(deps: UpkeepDeps) {
    this.deps = deps;
    this.mayHaveLostEntries = deps.cluster?.boot.mayHaveLostWrites === true && deps.cluster.keeper.isShared;
  }

  get prefixes(): string[] {
    return withoutFollowers(this.policies).flatMap(({ prefix, changes }) => (changes === true ? [prefix] : []));
  }

  private get policies(): readonly Policy[] {
    return (this.deps.cluster?.keeper.topology ?? this.deps.server.keyspace.linkedKeys).policies;
  }

  private get isOn(): boolean {
    return this.policies.some(({ changes }) => changes === true);
  }

  get logBytes(): number {
    return this.oldest === undefined ? 0 : this.deps.changeLog.endOffset - this.oldest.offset;
  }

  get windowSeconds(): number {
    const nowMs = stampMs(this.deps.server.env.clock);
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
    const isFollowed = hasFollowers(this.policies);
    if (prefixes.length > 0 && !features.isOn('change-feed')) return false;
    if (isFollowed && !features.isOn('followers')) return false;
    try {
      if (this.mayHaveLostEntries) state.changes?.markIncomplete();
      this.mayHaveLostEntries = false;
      this.deps.changeLog.follow({ prefixes, isFollowed }, this.isOn && this.deps.roster()?.isSole === true);
      return true;
    } catch (error) {
      if (isStorageError(error)) return false;
      throw error;
    }
  }

  /** Returns the stamp of the oldest transaction that may have committed without having written its rows here, or NEVER. */
  unwrittenSince(): number {
    const { keyspace } = this.deps.server;
    const entries = minOf(this.deps.replica?.journals.pendingStamps ?? [], NEVER);
    // A replica hears that the last entry of a journal was chosen only if it asks.
    if (msOfStamp(entries) + ENTRY_PATIENCE_MS < msOfStamp(keyspace.hlc.newest)) this.finishTransactions();
    return minOf(
      Array.from(this.locks().values(), ({ id }) => id.stamp),
      entries,
    );
  }

  private locks(): Locks {
    return this.deps.server.keyspace.state.locked.select((row) => this.owns(slotOfRow(row)));
  }

  private owns(slot: number): boolean {
    const keeper = this.deps.cluster?.keeper;
    return keeper?.topology?.slots[slot]?.replicas.current.includes(keeper.self) === true;
  }

  private wake(): void {
    const hasWork = (): boolean => !this.tryToFollow() || this.isOn;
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
    const now = stampMs(env.clock) * STAMPS_PER_MS;
    const retentionMs = config.get('changes-retention') * 1000;
    const maxAge = retentionMs * STAMPS_PER_MS;
    const settled = this.settledTime.follow(now, monotonicMs(env.clock), retentionMs);
    changeLog.copiesSince = now - maxAge;
    const { endOffset } = changeLog;
    if (endOffset === this.emptyAt) return;
    this.oldest = await trimLog(changeLog, this.oldest, {
      now: settled,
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
    const nowMs = stampMs(server.env.clock);
    for (const [row, lock] of this.locks()) {
      if (lock.deadlineMs + LOCK_PATIENCE_MS < nowMs) coordinator.endLock(row, lock);
    }
    if (this.owned?.topology !== topology)
      this.owned = {
        topology,
        slots: stretchesOf(topology.slots).filter(({ from }) => this.owns(from)),
      };
    replica.journals.whenEntriesWritten(this.owned.slots)?.catch((error: unknown) => {
      if (!isStorageError(error)) throw error;
    });
  }
}
