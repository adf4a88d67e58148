/**
 * Active expiry in a cluster. One node per slot deletes the keys and hash fields whose deadline has passed: the
 * leaseholder if the slot is leased, and otherwise the first healthy replica. It does so by an ordinary replicated
 * write. The other replicas skip the due entries in their own expiry indexes (keyspace/rows/deadline-index.ts). Those
 * entries disappear when the replicated write arrives.
 *
 * Reads do not depend on active expiry. At every consistency level, commands treat an expired key as absent.
 *
 * Invariant: at most one expiry per row is in flight, and at most `MAX_IN_FLIGHT` in total.
 */

import { latin1 } from '../../util/bytes.ts';
import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Store } from '../../engine/store.ts';
import { packCollection, PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import {
  type DueEnding,
  DueWalk,
  type Ended,
  fieldDeadlines,
  rowDeadlines,
} from '../../keyspace/rows/deadline-index.ts';
import { earliestDeadline, removeDueFields, tidyDeadlines } from '../../keyspace/rows/field-deadlines.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Row } from '../../keyspace/rows/row.ts';
import { decodeRowState, deletedRowState, encodeRowState } from '../../keyspace/state/row-state.ts';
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

/** The maximum number of hash fields that one write removes. */
const REMOVED_FIELDS = 1_000;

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
  readonly change: Change;
  /** Like `change`, but does not load the elements of large collections. */
  readonly changeHead: Change;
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
    const endRow: DueEnding = (key) =>
      this.expire(latin1(key), options.changeHead, tombstoneIfExpired, (row) => options.onExpired(row));
    const endFields: DueEnding = (key) => {
      // The replicated write calls `expire` once for each attempt. `left` holds the result of the last attempt.
      let left: WithoutDueFields | undefined;
      const expire: Expire = (state, nowMs) => (left = withoutDueFields(state, nowMs))?.state;
      return this.expire(latin1(key), options.change, expire, (row) => {
        if (left !== undefined && left.removed.length > 0) options.onExpiredFields(row, left.removed, left.isGone);
      });
    };
    const more = await this.rows.sweep(options.nowMs(), mayWrite, endRow, most);
    const moreFields = await this.hashes.sweep(options.nowMs(), mayWrite, endFields, most);
    return more || moreFields;
  }

  /** Whether this node is responsible for expiring the keys of the slot. */
  sweeps(slot: number): boolean {
    return isSweeper(this.options, slot);
  }

  /** Starts to expire the row if this node is responsible for its slot. */
  private expire(row: RowName, change: Change, expired: Expire, ended: (row: RowName) => void): Ended {
    const { inFlight, options } = this;
    if (inFlight.size >= MAX_IN_FLIGHT) return 'stop';
    if (inFlight.has(row) || !isSweeper(options, slotOfRow(row))) return 'on';
    inFlight.add(row);
    const apply = (state: Uint8Array | undefined): { state: Uint8Array | undefined; reply: boolean } => {
      const after = expired(state, options.nowMs());
      return after === undefined ? { state, reply: false } : { state: after, reply: true };
    };
    change(row, apply, EXPIRY_TIMEOUT_MS, (outcome) => {
      inFlight.delete(row);
      if (outcome.kind === 'done' && outcome.reply) ended(row);
    });
    return 'on';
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

interface WithoutDueFields {
  readonly state: Uint8Array;
  readonly removed: readonly Uint8Array[];
  readonly isGone: boolean;
}

/** Returns the hash without up to `REMOVED_FIELDS` of its expired fields, or undefined if none has expired. */
export function withoutDueFields(state: Uint8Array | undefined, nowMs: number): WithoutDueFields | undefined {
  if (state === undefined) return undefined;
  const decoded = decodeRowState(state);
  // A transaction that has locked the hash may have read its fields, so no field is removed while the hash is locked.
  if (decoded.type !== rowType.HASH || decoded.lock !== undefined) return undefined;
  const { count, meta, end } = readCollectionHead(decoded.value);
  const dueMs = earliestDeadline(meta);
  if (dueMs === 0 || dueMs > nowMs) return undefined;
  const elements = new Elements(new Row(0), new PackedElements(decoded.value, end), count, meta);
  const removed = removeDueFields(elements, nowMs, REMOVED_FIELDS);
  tidyDeadlines(elements);
  if (elements.count === 0) return { state: deletedRowState(decoded.modified), removed, isGone: true };
  const value = packCollection(elements.count, elements.meta, elements.merged());
  return { state: encodeRowState({ ...decoded, value }), removed, isGone: false };
}
