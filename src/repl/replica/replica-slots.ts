/**
 * Tracks which slots this replica owns according to the current topology, and which of them are ready to be served.
 *
 * Invariants:
 * - A newly assigned slot is emptied before the replica answers for it (slot-drop.ts). Rows left from an earlier
 *   assignment might have higher versions than what was chosen in the meantime. The local row "cluster" (the cluster id
 *   as 32 characters, then a u64 BE epoch) records the topology up to which new slots have been emptied.
 * - A recovering slot (replica-recall.ts) counts as ready here, but the replica does not vote on it.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { changedStretches, stretchesOf } from '../../cluster/slot-stretches.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import type { ReplicaRecall } from './replica-recall.ts';
import { localKey, readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import { SlotDrop } from './slot-drop.ts';

const CLUSTER_KEY = localKey('cluster');

export interface ReplicaSlotsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared'>;
  readonly recall: Pick<
    ReplicaRecall,
    'isSlotRecovering' | 'markAllRecovering' | 'markRecovered' | 'isUnconfirmed' | 'awaitRollCall' | 'heard'
  >;
  /**
   * Whether this node may have lost writes before this start. If so, it must recover every slot that it owns at
   * startup.
   */
  readonly mayHaveLostWrites: boolean;
  /**
   * If true, this node votes on the slots that it owns at startup only after their other replicas have confirmed that
   * its data directory was not rolled back (recovery/roll-call.ts).
   */
  readonly awaitsRollCall: boolean;
  /**
   * Called when a standalone node becomes part of a cluster. The node wrote its existing rows without Paxos, so the
   * callback must raise its promises above their versions.
   */
  onShare(): void;
  /** Called after a new topology has been applied. */
  onFollowed(topology: Topology): void;
  /** Counts an engine error. Rethrows any other error, which is a bug. */
  noteError(error: unknown): void;
}

export class ReplicaSlots {
  private readonly options: ReplicaSlotsOptions;
  private readonly drop: SlotDrop;
  private wasShared = false;
  /** Has a 1 for each slot of which this node is a replica, according to the last topology that it applied. */
  private readonly owned = Buffer.alloc(SLOT_COUNT);
  /** Newly assigned slots that are not served yet, because their stale local rows are still being deleted. */
  private readonly blocked = new Set<number>();
  /**
   * Before this node serves a newly assigned slot, it deletes the slot's stale local rows. This is the latest topology
   * for which it has finished doing so. Undefined until the value has been read from disk.
   */
  private emptied: { readonly clusterId: string; readonly epoch: number } | undefined = undefined;
  private mayHaveLostWrites: boolean;
  private awaitsRollCall: boolean;
  private followed: Topology | undefined = undefined;
  private followedSelf = 0;
  private isReading = false;
  private readonly life = new Lifetime();

  constructor(options: ReplicaSlotsOptions) {
    const { env, store, state } = options;
    this.options = options;
    this.mayHaveLostWrites = options.mayHaveLostWrites;
    this.awaitsRollCall = options.awaitsRollCall;
    this.drop = new SlotDrop({ env, store, state });
  }

  /**
   * The last topology that this replica has applied. It lags behind the cluster's current topology only at startup,
   * while the replica is still reading its record of emptied slots from disk.
   */
  get topology(): Topology | undefined {
    return this.followed;
  }

  /**
   * Whether this node may have lost writes but has not marked its slots as recovering yet. It marks them when it
   * applies its first topology.
   */
  get isUndecided(): boolean {
    return this.mayHaveLostWrites;
  }

  /** The number of slots whose local rows still have to be deleted, for example because the slots have moved away. */
  get slotsToDrop(): number {
    return this.drop.pending;
  }

  /** Resolves when no slot is left to delete. */
  whenIdle(): Promise<void> {
    return this.drop.whenIdle();
  }

  async close(): Promise<void> {
    this.life.end();
    await this.drop.close();
  }

  isOwned(slot: number): boolean {
    return this.owned[slot] === 1;
  }

  /** Whether all the slots [from, end) are owned. A Buffer searches many bytes at a time. */
  areOwned(from: number, end: number): boolean {
    const other = this.owned.indexOf(0, from);
    return other < 0 || other >= end;
  }

  /** Whether the slot is newly assigned to this node, and its stale local rows are still being deleted. */
  isBlocked(slot: number): boolean {
    return this.blocked.size > 0 && this.blocked.has(slot);
  }

  /** Whether the stale local rows of any newly assigned slot are still being deleted. */
  get hasBlocked(): boolean {
    return this.blocked.size > 0;
  }

  /** Whether this node is a replica of the slot and has deleted its stale rows. The slot may still be recovering. */
  isReady(slot: number): boolean {
    return this.owned[slot] === 1 && !this.isBlocked(slot);
  }

  /**
   * Applies the current topology: updates the owned slots and schedules the deletion of the rows in slots that this
   * node no longer owns.
   */
  follow(): void {
    const { recall, view, onFollowed } = this.options;
    const { topology, self } = view;
    if (topology === undefined || (topology === this.followed && self === this.followedSelf)) return;
    if (!this.readEmptied()) return;
    const emptied = this.emptied?.clusterId === topology.clusterId ? this.emptied.epoch : 0;
    const before = this.followed?.clusterId === topology.clusterId ? this.followed : undefined;
    const isSequel = before !== undefined && self === this.followedSelf;
    this.noteShared(topology);
    this.followed = topology;
    this.followedSelf = self;
    const left: number[] = [];
    const fresh: number[] = [];
    for (const { from, end, entry } of isSequel
      ? changedStretches(topology.slots, before.slots)
      : stretchesOf(topology.slots)) {
      const isReplica = distinctReplicas(entry.replicas).includes(self);
      for (let slot = from; slot < end; slot++) {
        // Schedule the deletion of a slot that this node does not own, unless it did not own the slot in the previous
        // topology either. In that case the slot is already deleted or scheduled for deletion.
        if (!isReplica && (before === undefined || this.owned[slot] === 1)) left.push(slot);
        if (isReplica && entry.since > emptied && this.isNew(entry, before?.slots[slot], this.owned[slot] === 1)) {
          fresh.push(slot);
        }
        if (!isReplica && recall.isSlotRecovering(slot)) recall.markRecovered([slot]);
        if (!isReplica && recall.isUnconfirmed(slot)) recall.heard([slot]);
      }
      this.owned.fill(Number(isReplica), from, end);
    }
    if (this.mayHaveLostWrites) recall.markAllRecovering(this.owned);
    this.mayHaveLostWrites = false;
    if (this.awaitsRollCall) recall.awaitRollCall(this.owned);
    this.awaitsRollCall = false;
    for (const slot of fresh) this.blocked.add(slot);
    this.drop.add(left, fresh, () => this.unblock(topology));
    onFollowed(topology);
  }

  /**
   * Calls `onShare` when a standalone node becomes part of a cluster. That callback raises the node's Paxos promises
   * above all versions that it has written. The call is skipped for a joining node that owns no slot yet: such a node
   * has written nothing, and must be able to accept rows of any version.
   */
  private noteShared({ slots }: Topology): void {
    const { view, onShare } = this.options;
    const hasWritten =
      this.followed !== undefined || slots.some(({ replicas }) => replicas.current.includes(view.self));
    if (view.isShared && !this.wasShared && hasWritten) onShare();
    this.wasShared = view.isShared;
  }

  /**
   * Whether the slot is newly assigned, so that any local rows are left from an earlier assignment. A slot is newly
   * assigned if a move to this node has just begun, or if the slot has moved here since the last topology that this
   * node applied.
   */
  private isNew(entry: SlotEntry, before: SlotEntry | undefined, wasReplica: boolean): boolean {
    if (before !== undefined && before.since === entry.since) return false;
    if (before !== undefined && !wasReplica) return true;
    return !entry.replicas.current.includes(this.followedSelf);
  }

  /**
   * Records on disk that the stale rows of all slots newly assigned in this topology have been deleted, and starts
   * serving those slots.
   */
  private unblock(topology: Topology): void {
    if (this.followed !== topology) return;
    const { env, store, noteError } = this.options;
    const { clusterId, epoch } = topology;
    const value = new Uint8Array(clusterId.length + 8);
    value.set(Buffer.from(clusterId, 'latin1'));
    writeStamp(value, clusterId.length, epoch);
    const batch = store.newBatch();
    batch.put(CLUSTER_KEY, value);
    try {
      store.write(batch);
    } catch (error) {
      noteError(error);
      this.life.after(env.timers, retryMs.UPKEEP, () => this.unblock(topology));
      return;
    }
    this.emptied = { clusterId, epoch };
    this.blocked.clear();
  }

  /**
   * Reads from the store the latest topology whose newly assigned slots this node has emptied (`emptied`). Returns
   * false if the record is still being loaded from disk.
   */
  private readEmptied(): boolean {
    if (this.emptied !== undefined) return true;
    if (this.isReading) return false;
    const { store } = this.options;
    const found = new Found();
    let outcome;
    try {
      outcome = store.get(CLUSTER_KEY, CLUSTER_KEY.length, found);
    } catch (error) {
      this.readLater(error);
      return false;
    }
    if (outcome === lookup.MISS) {
      this.isReading = true;
      store.fetch(CLUSTER_KEY).then(
        () => this.readAgain(),
        (error: unknown) => this.readLater(error),
      );
      return false;
    }
    const end = found.end - 8;
    this.emptied =
      outcome === lookup.FOUND
        ? { clusterId: latin1(found.bytes, found.start, end), epoch: readStamp(found.bytes, end) }
        : { clusterId: '', epoch: 0 };
    return true;
  }

  private readAgain(): void {
    this.isReading = false;
    if (!this.life.isOver) this.follow();
  }

  /**
   * Schedules a retry after a failure to read which newly assigned slots have been emptied. Until the read succeeds,
   * this node serves no slot.
   */
  private readLater(error: unknown): void {
    const { env, noteError } = this.options;
    this.isReading = true;
    env.log.error('failed to read which slots are newly assigned to this node; retrying', { cause: String(error) });
    noteError(error);
    this.life.after(env.timers, retryMs.UPKEEP, () => this.readAgain());
  }
}
