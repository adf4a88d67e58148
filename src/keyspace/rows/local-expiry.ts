/**
 * Expiry on a standalone node, which simply writes the tombstones. In a cluster, expiry is a replicated write
 * (repl/replica/cluster-expiry.ts).
 */

import { latin1 } from '../../util/bytes.ts';
import { DueWalk, type Ended, fieldDeadlines, type DueState, rowDeadlines } from './deadline-index.ts';
import { earliestDeadline, removeDueFields, tidyDeadlines } from './field-deadlines.ts';
import type { Store } from '../../engine/store.ts';
import { type Head, rowType } from './head.ts';
import { Miss } from './miss.ts';
import { databaseOfHead, keyOfHead } from './row-key.ts';
import type { View } from './view.ts';
import type { Emitter } from '../../util/emitter.ts';

/** Rows expired per tick, which takes about a millisecond. */
export const SWEPT_ROWS = 200;

/** Fields removed per tick, which takes about half a millisecond. */
const SWEPT_FIELDS = 200;

/** A hash whose blocks cannot be kept in memory long enough is left to a later sweep. */
const MAX_ROUNDS = 100;

/** The part of the keyspace that expiry uses. */
interface ExpiringKeyspace {
  readonly store: Store;
  /** By head key: rows that a long change holds. */
  readonly held: ReadonlyMap<string, unknown>;
  expiredFields: number;
  readonly onExpiredFields: Emitter<[head: Uint8Array, fields: readonly Uint8Array[], isGone: boolean]>;
  newView(): View;
  logicalDatabase(physical: number): number;
  commit(view: View): number;
  /** Writes the tombstone of an expired row. Throws `EngineError`. */
  expire(key: Uint8Array, before: Head): void;
}

export class LocalExpiry {
  private readonly keyspace: ExpiringKeyspace;
  private readonly view: View;
  private readonly rows: DueWalk;
  private readonly hashes: DueWalk;

  constructor(keyspace: ExpiringKeyspace, state: DueState) {
    const { store } = keyspace;
    this.keyspace = keyspace;
    this.view = keyspace.newView();
    this.rows = new DueWalk({ store, state, index: rowDeadlines, most: SWEPT_ROWS });
    this.hashes = new DueWalk({ store, state, index: fieldDeadlines, most: 1 });
  }

  /** Expires the next due rows. Returns true if there may be more. */
  sweepRows(nowMs: number, mayWrite: () => boolean): Promise<boolean> {
    return this.rows.sweep(nowMs, mayWrite, (key, head) => {
      this.keyspace.expire(key, head);
      return 'on';
    });
  }

  /** Removes the expired fields of the next due hash. Returns true if there may be more. */
  sweepFields(nowMs: number, mayWrite: () => boolean): Promise<boolean> {
    return this.hashes.sweep(nowMs, mayWrite, (key) => this.endFields(key, nowMs, mayWrite));
  }

  private async endFields(key: Uint8Array, nowMs: number, mayWrite: () => boolean): Promise<Ended> {
    const { held, store } = this.keyspace;
    for (let round = 0; round < MAX_ROUNDS; round++) {
      // Skip a hash that a long change holds, or the sweep would have to wait for it.
      if (held.has(latin1(key))) return 'on';
      if (store.refusal !== undefined || !mayWrite()) return 'stop';
      try {
        return this.removeFields(key, nowMs) ? 'again' : 'on';
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
    return 'on';
  }

  /** Returns true if more fields are due. Throws `Miss`. */
  private removeFields(key: Uint8Array, nowMs: number): boolean {
    const { keyspace, view } = this;
    view.begin(0, nowMs);
    const row = view.row(keyOfHead(key), keyspace.logicalDatabase(databaseOfHead(key)));
    if (!row.live || row.type !== rowType.HASH) return false;
    const elements = view.elements(row);
    const removed = removeDueFields(elements, nowMs, SWEPT_FIELDS);
    tidyDeadlines(elements);
    const dueMs = earliestDeadline(elements.meta);
    view.removeIfEmpty(row);
    keyspace.commit(view);
    keyspace.expiredFields += removed.length;
    if (removed.length > 0) keyspace.onExpiredFields.emit(key, removed, !row.live);
    return dueMs !== 0 && dueMs <= nowMs;
  }
}
