/**
 * Active expiry in a cluster. One node per slot deletes the keys and hash fields whose deadline has passed: the
 * leaseholder if the slot is leased, and otherwise the first healthy replica. It does so by an ordinary replicated
 * write. The other replicas skip the due entries in their own expiry indexes (keyspace/rows/deadline-index.ts). Those
 * entries disappear when the replicated write arrives.
 *
 * Reads do not depend on active expiry. At every consistency level, commands treat an expired key as absent.
 *
 * Invariant: at most one expiry per row is in flight, and at most `MAX_IN_FLIGHT` plus `MAX_SLICED` in total.
 */

import { latin1 } from '../../util/bytes.ts';
import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Store } from '../../engine/store.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import {
  type DueEnding,
  DueWalk,
  type Ended,
  fieldDeadlines,
  rowDeadlines,
} from '../../keyspace/rows/deadline-index.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { type WithoutDueFields, withoutDueFields } from '../../keyspace/state/due-fields.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import { tombstoneOf } from '../../keyspace/state/given-rows.ts';
import { coordinatorOrder } from '../../cluster/staying-replicas.ts';

/** How many entries a sweep examines in each of the two expiry indexes: at most, and for each millisecond of its slice. */
const SWEPT_ROWS = 200;
const ROWS_PER_MS = 64;

/** Limits concurrent expiries, so that they leave capacity for clients. */
const MAX_IN_FLIGHT = 256;

/**
 * The timeout of the replicated write that deletes an expired key or field. After a timeout, a later sweep tries again.
 */
const EXPIRY_TIMEOUT_MS = 2_000;

/** The most fields that a sweep removes from one hash. They are few, because it may start on many hashes in one tick. */
const SWEPT_FIELDS = 16;

/** Further expired fields of a hash are removed in slices of this size, one write after another. */
const SLICE_FIELDS = 200;

/** What a slice is charged to the background budget: about its time at the coordinator. */
const SLICE_MS = 3;

/** The most hashes that are in slices at a time. The others are left to later sweeps, so that keys expire meanwhile. */
const MAX_SLICED = 16;

/** Returns the row's state after expiry, or undefined if nothing has expired. */
type Expire = (state: Uint8Array | undefined, nowMs: number) => Uint8Array | undefined;

/** Makes a replicated write, like `Coordinator.change`, but with a timeout instead of a deadline. */
type Change = (
  row: RowName,
  change: (state: Uint8Array | undefined) => { state: Uint8Array | undefined; reply: boolean },
  timeoutMs: number,
  done: (outcome: ChangeOutcome<boolean>) => void,
) => void;

export interface ClusterExpiryOptions {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'replicas' | 'isHealthy' | 'isLate' | 'supports'>;
  /**
   * Returns the slot's leaseholder, if any. Only the leaseholder expires the keys of a leased slot, because a write by
   * another node would revoke the lease.
   */
  leaseholderOf?(slot: number): MemberId | undefined;
  /** It passes a large collection as a reference to this node's copy. */
  readonly change: Change;
  /** Like `change`, but this node need not have the elements of a large collection. */
  readonly changeHead: Change;
  /** Waits for the background budget after so much work. Resolves to false if nothing may expire now. */
  rest(workedMs: number): Promise<boolean>;
  /** Returns the wall-clock time. */
  nowMs(): number;
  /** Called after this node has deleted an expired key. */
  onExpired(row: RowName): void;
  /** Called after this node has removed expired hash fields. `isGone` is true if the hash had no other fields. */
  onExpiredFields(row: RowName, fields: readonly Uint8Array[], isGone: boolean): void;
}

export class ClusterExpiry {
  private readonly options: ClusterExpiryOptions;
  private readonly rows: DueWalk;
  private readonly hashes: DueWalk;
  private readonly inFlight = new Set<RowName>();
  /** The hashes that are waiting for their next slice, or writing it. */
  private readonly sliced = new Set<RowName>();

  constructor(options: ClusterExpiryOptions) {
    this.options = options;
    const { store, state } = options;
    this.rows = new DueWalk({ store, state, index: rowDeadlines, most: SWEPT_ROWS });
    this.hashes = new DueWalk({ store, state, index: fieldDeadlines, most: SWEPT_ROWS });
  }

  /** Starts expiring some keys and fields that are due. Returns true if more are due. Rejects with an `EngineError`. */
  async sweep(sliceMs = Infinity): Promise<boolean> {
    const { options } = this;
    const mayWrite = (): boolean => true;
    const most = Math.min(SWEPT_ROWS, Math.ceil(ROWS_PER_MS * sliceMs));
    const endRow: DueEnding = (key) => this.ifResponsible(latin1(key), (row) => this.expireRow(row));
    const endFields: DueEnding = (key) =>
      this.ifResponsible(latin1(key), (row) => this.expireFields(row, SWEPT_FIELDS));
    const more = await this.rows.sweep(options.nowMs(), mayWrite, endRow, most);
    const moreFields = await this.hashes.sweep(options.nowMs(), mayWrite, endFields, most);
    return more || moreFields;
  }

  /** Whether this node is responsible for expiring the keys of the slot. */
  sweeps(slot: number): boolean {
    return isSweeper(this.options, slot);
  }

  private ifResponsible(row: RowName, start: (row: RowName) => void): Ended {
    const { inFlight } = this;
    if (inFlight.size >= MAX_IN_FLIGHT) return 'stop';
    if (!inFlight.has(row) && !this.sliced.has(row) && this.sweeps(slotOfRow(row))) start(row);
    return 'on';
  }

  private expireRow(row: RowName): void {
    const { options } = this;
    this.write(row, options.changeHead, tombstoneIfExpired, (isChanged) => {
      if (isChanged) options.onExpired(row);
    });
  }

  private expireFields(row: RowName, most: number): void {
    const { options, sliced } = this;
    const { store } = options;
    // The replicated write calls `expire` once for each attempt. `left` holds the result of the last attempt.
    let left: WithoutDueFields | undefined;
    const expire: Expire = (state, nowMs) => (left = withoutDueFields(state, { store, row, nowMs, most }))?.state;
    this.write(row, options.change, expire, (isChanged) => {
      sliced.delete(row);
      if (!isChanged || left === undefined) return;
      if (left.removed.length > 0) options.onExpiredFields(row, left.removed, left.isGone);
      if (left.hasMore && sliced.size < MAX_SLICED) void this.nextSlice(row);
    });
  }

  private async nextSlice(row: RowName): Promise<void> {
    this.sliced.add(row);
    const mayGoOn = await this.options.rest(SLICE_MS);
    if (mayGoOn && this.sweeps(slotOfRow(row))) this.expireFields(row, SLICE_FIELDS);
    else this.sliced.delete(row);
  }

  private write(row: RowName, change: Change, expired: Expire, ended: (isChanged: boolean) => void): void {
    const { inFlight, options } = this;
    inFlight.add(row);
    const apply = (state: Uint8Array | undefined): { state: Uint8Array | undefined; reply: boolean } => {
      const after = expired(state, options.nowMs());
      return after === undefined ? { state, reply: false } : { state: after, reply: true };
    };
    change(row, apply, EXPIRY_TIMEOUT_MS, (outcome) => {
      inFlight.delete(row);
      ended(outcome.kind === 'done' && outcome.reply);
    });
  }
}

function isSweeper(options: ClusterExpiryOptions, slot: number): boolean {
  const { view } = options;
  if (view.topology === undefined) return false;
  const writer = options.leaseholderOf?.(slot);
  if (writer !== undefined) return writer === view.self;
  const order = coordinatorOrder(view, view.replicas(slot));
  return (order.find((id) => isPrompt(view, id)) ?? order.find((id) => view.isHealthy(id))) === view.self;
}

/**
 * Returns a tombstone if the row has expired, and undefined otherwise. The tombstone keeps the row's `modified`
 * version, which is what WATCH compares. An expiry therefore does not abort a watching transaction, as in Redis.
 */
function tombstoneIfExpired(state: Uint8Array | undefined, nowMs: number): Uint8Array | undefined {
  if (state === undefined) return undefined;
  const { type, expiresAtMs, lock } = decodeRowState(state);
  // A row that a transaction has locked is not expired now. Either the transaction overwrites the row, or a sweep or a
  // read expires it after the lock is released.
  if (lock !== undefined) return undefined;
  if (type === rowType.DELETED || expiresAtMs === 0 || expiresAtMs > nowMs) return undefined;
  return tombstoneOf(state);
}
