/**
 * The slots that an owner may answer for: those that it owns by the document in force, once old rows were removed,
 * and that are not suspect.
 *
 * Invariants:
 * - A slot that was owned before, and left, has none of its rows when it is owned again (slot-drop.ts): they might be
 *   newer than what was chosen meanwhile. So a newly owned slot is emptied before anything is said about it. The
 *   node's local row "cluster" (cluster id as text of 32 characters, u64 BE epoch) says up to which document that was
 *   done.
 * - A suspect slot (owner-recall.ts) is ready, but not answered for.
 */

import { latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { distinctOwners, type Owners } from '../../cluster/owners.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import type { OwnerRecall } from './owner-recall.ts';
import { localKey, readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import { SlotDrop } from './slot-drop.ts';

/** Wait before a failed write is tried again. */
const UNBLOCK_RETRY_MS = 500;

const CLUSTER_KEY = localKey('cluster');

export interface OwnerSlotsOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isShared'>;
  readonly recall: Pick<
    OwnerRecall,
    'isSuspect' | 'suspectAll' | 'trust' | 'isUnconfirmed' | 'awaitRollCall' | 'heard'
  >;
  /** Writes of earlier processes may have been forgotten: every slot owned at the start is suspect. */
  readonly mayHaveForgotten: boolean;
  /** Other owners of the slots owned at the start must be heard first: see roll-call.ts. */
  readonly awaitsOthers: boolean;
  /** Rows that this node may have written alone are shared from now on: nobody was promised anything for them. */
  onShare(): void;
  /** It is followed. */
  onFollowed(topology: Topology): void;
  /** Notes an error of the engine. Rethrows what is a bug. */
  noteError(error: unknown): void;
}

export class OwnerSlots {
  private readonly options: OwnerSlotsOptions;
  private readonly drop: SlotDrop;
  private wasShared = false;
  /** Slots that this node owns by `known`. */
  private readonly owned = new Uint8Array(SLOT_COUNT);
  /** Newly owned slots that are not emptied yet, and so not answered for. */
  private readonly blocked = new Set<number>();
  /** The document up to which newly owned slots were emptied; undefined until it was read. */
  private emptied: { readonly clusterId: string; readonly epoch: number } | undefined = undefined;
  private mayHaveForgotten: boolean;
  private awaitsOthers: boolean;
  private followed: Topology | undefined = undefined;
  private followedSelf = 0;
  private isReading = false;
  private isClosed = false;

  constructor(options: OwnerSlotsOptions) {
    const { env, store, state } = options;
    this.options = options;
    this.mayHaveForgotten = options.mayHaveForgotten;
    this.awaitsOthers = options.awaitsOthers;
    this.drop = new SlotDrop({ env, store, state });
  }

  /** The document that is followed; it lags behind the one in force only until it is known what was emptied. */
  get topology(): Topology | undefined {
    return this.followed;
  }

  /** Whether it is still unknown which slots are suspect. */
  get isUndecided(): boolean {
    return this.mayHaveForgotten;
  }

  /** Slots whose rows are still to be deleted here, since this node no longer owns them. */
  get slotsToDrop(): number {
    return this.drop.pending;
  }

  /** Settles once nothing is left to delete. */
  whenIdle(): Promise<void> {
    return this.drop.whenIdle();
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.drop.close();
  }

  isOwned(slot: number): boolean {
    return this.owned[slot] === 1;
  }

  /** Whether it is being emptied of rows from an earlier ownership. */
  isBlocked(slot: number): boolean {
    return this.blocked.size > 0 && this.blocked.has(slot);
  }

  /** Whether it is owned and emptied of old rows; it may be suspect. */
  isReady(slot: number): boolean {
    return this.owned[slot] === 1 && !this.isBlocked(slot);
  }

  /** Follows the document in force: which slots are owned, and which are to be deleted. */
  follow(): void {
    const { recall, view, onFollowed } = this.options;
    const { topology, self } = view;
    if (topology === undefined || (topology === this.followed && self === this.followedSelf)) return;
    if (!this.readEmptied()) return;
    const emptied = this.emptied?.clusterId === topology.clusterId ? this.emptied.epoch : 0;
    const before = this.followed?.clusterId === topology.clusterId ? this.followed : undefined;
    this.noteShared(topology);
    this.followed = topology;
    this.followedSelf = self;
    const owning = new Map<Owners, boolean>();
    const left: number[] = [];
    const fresh: number[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const entry = topology.slots[slot] as SlotEntry;
      let isOwner = owning.get(entry.owners);
      if (isOwner === undefined) {
        isOwner = distinctOwners(entry.owners).includes(self);
        owning.set(entry.owners, isOwner);
      }
      // A slot that was not owned before is gone already, or going.
      if (!isOwner && (before === undefined || this.owned[slot] === 1)) left.push(slot);
      if (isOwner && entry.since > emptied && this.isNew(entry, before?.slots[slot], this.owned[slot] === 1)) {
        fresh.push(slot);
      }
      this.owned[slot] = Number(isOwner);
      if (!isOwner && recall.isSuspect(slot)) recall.trust([slot]);
      if (!isOwner && recall.isUnconfirmed(slot)) recall.heard([slot]);
    }
    if (this.mayHaveForgotten) recall.suspectAll(this.owned);
    this.mayHaveForgotten = false;
    if (this.awaitsOthers) recall.awaitRollCall(this.owned);
    this.awaitsOthers = false;
    for (const slot of fresh) this.blocked.add(slot);
    this.drop.add(left, fresh, () => this.unblock(topology));
    onFollowed(topology);
  }

  /** A newcomer, which owns nothing yet, has written nothing: it can take any version of the rows that come to it. */
  private noteShared({ slots }: Topology): void {
    const { view, onShare } = this.options;
    const hasWritten = this.followed !== undefined || slots.some(({ owners }) => owners.current.includes(view.self));
    if (view.isShared && !this.wasShared && hasWritten) onShare();
    this.wasShared = view.isShared;
  }

  /**
   * Whether the slot is newly owned, so that any rows here are left from an earlier ownership: it is being moved to
   * this node, and was not in the document before; or it was moved while this node knew only documents in which it
   * was no owner.
   */
  private isNew(entry: SlotEntry, before: SlotEntry | undefined, wasOwner: boolean): boolean {
    if (before !== undefined && before.since === entry.since) return false;
    if (before !== undefined && !wasOwner) return true;
    return !entry.owners.current.includes(this.followedSelf);
  }

  /** The slots that are newly owned by this document have been emptied. */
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
      env.timers.after(UNBLOCK_RETRY_MS, () => this.unblock(topology));
      return;
    }
    this.emptied = { clusterId, epoch };
    this.blocked.clear();
  }

  /** Reads up to which document slots were emptied. False: it is being loaded from disk. */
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
    if (!this.isClosed) this.follow();
  }

  /** Until it can be read, this node answers for no slot. Rethrows what is a bug. */
  private readLater(error: unknown): void {
    const { env, noteError } = this.options;
    this.isReading = true;
    env.log.error('failed to read which slots are newly assigned to this node; retrying', { cause: String(error) });
    noteError(error);
    env.timers.after(UNBLOCK_RETRY_MS, () => this.readAgain());
  }
}
