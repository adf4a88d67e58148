/**
 * Expiry of rows that are shared: a row past its deadline, or a hash with such fields, is changed by the first healthy
 * owner of its slot, or by the writer of its journal, as by any client. The other owners have it in their indexes too (keyspace/rows/deadline-index.ts) and leave
 * it alone; their entries go when the change reaches them.
 *
 * Readers do not wait for this: to them what is past its deadline is gone (commands/), at every level.
 *
 * Invariant: one expiry of a row is under way at a time, and a bounded number in all.
 */

import { latin1 } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Store } from '../../engine/store.ts';
import { packCollection, PackedElements, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { Elements } from '../../keyspace/cells/elements.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { DueWalk, type Ended, fieldDeadlines, rowDeadlines } from '../../keyspace/rows/deadline-index.ts';
import { earliestDeadline, removeDueFields, tidyDeadlines } from '../../keyspace/rows/field-deadlines.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Row } from '../../keyspace/rows/row.ts';
import { decodeRowState, deletedRowState, encodeRowState } from '../../keyspace/state/row-state.ts';

/** Entries of an index looked at in one sweep. */
const SWEPT_ROWS = 200;

/** Expiries under way at a time, so that clients get their share of the owners. */
const MAX_IN_FLIGHT = 256;

/** Time limit of one expiry; a later sweep tries again. */
const EXPIRY_TIMEOUT_MS = 2_000;

/** Fields that one change removes. */
const REMOVED_FIELDS = 1_000;

/** The state after an expiry; undefined: nothing is due. */
type Expire = (state: Uint8Array | undefined, nowMs: number) => Uint8Array | undefined;

/** As `Coordinator.change`, with a time limit from now. */
type Change = (
  row: RowName,
  change: (state: Uint8Array | undefined) => { state: Uint8Array | undefined; reply: boolean },
  timeoutMs: number,
  done: (outcome: ChangeOutcome<boolean>) => void,
) => void;

export interface ClusterExpiryOptions {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'owners' | 'isHealthy'>;
  /** The node that writes the journal which covers the slot: a change by any other would have it closed. */
  leaseholderOf?(slot: number): MemberId | undefined;
  readonly change: Change;
  /** As `change`, without the elements of large collections. */
  readonly changeHead: Change;
  /** Wall clock in ms. */
  nowMs(): number;
  /** A change of this node has ended a row. */
  onExpired(row: RowName): void;
  /** A change of this node has removed so many fields; `isGone`: the hash had no others. */
  onExpiredFields(row: RowName, fields: number, isGone: boolean): void;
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

  /** Expires some rows and fields that are due. True: there are more. Rejects with an `EngineError`. */
  async sweep(): Promise<boolean> {
    const { options } = this;
    const mayWrite = (): boolean => true;
    const more = await this.rows.sweep(options.nowMs(), mayWrite, (key) =>
      this.expire(latin1(key), options.changeHead, tombstoneIfExpired, (row) => options.onExpired(row)),
    );
    const moreFields = await this.hashes.sweep(options.nowMs(), mayWrite, (key) => {
      // Of the last run of the change, whose outcome counts.
      let left: WithoutDueFields | undefined;
      const expire: Expire = (state, nowMs) => (left = withoutDueFields(state, nowMs))?.state;
      return this.expire(latin1(key), options.change, expire, (row) => {
        if (left !== undefined && left.removed > 0) options.onExpiredFields(row, left.removed, left.isGone);
      });
    });
    return more || moreFields;
  }

  /** Begins the expiry, if that is up to this node. */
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

/** Whether the expiries of the slot are up to this node. */
function isSweeper(options: ClusterExpiryOptions, slot: number): boolean {
  const { view } = options;
  if (view.topology === undefined) return false;
  const writer = options.leaseholderOf?.(slot);
  if (writer !== undefined) return writer === view.self;
  for (const owner of view.owners(slot).current) {
    if (owner === view.self) return true;
    if (view.isHealthy(owner)) return false;
  }
  return false;
}

/**
 * The tombstone of a row past its deadline; undefined: it is not past it. Expiry is not a change by a user: the
 * modification version stays, so WATCH does not see it, as in Redis.
 */
function tombstoneIfExpired(state: Uint8Array | undefined, nowMs: number): Uint8Array | undefined {
  if (state === undefined) return undefined;
  const { type, expiresAtMs, modified, lock } = decodeRowState(state);
  // The lock's holder ends the row, or whoever meets it once the lock is gone.
  if (lock !== undefined) return undefined;
  if (type === rowType.DELETED || expiresAtMs === 0 || expiresAtMs > nowMs) return undefined;
  return deletedRowState(modified);
}

interface WithoutDueFields {
  readonly state: Uint8Array;
  readonly removed: number;
  readonly isGone: boolean;
}

/** The hash without some or all of the fields past their deadline; undefined: it has none. */
export function withoutDueFields(state: Uint8Array | undefined, nowMs: number): WithoutDueFields | undefined {
  if (state === undefined) return undefined;
  const decoded = decodeRowState(state);
  // The lock's holder has seen the fields; they go once the lock is gone.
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
