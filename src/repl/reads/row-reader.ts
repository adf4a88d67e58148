/**
 * The single entry point through which commands read a replicated row.
 *
 * 1. Find the newest version at a quorum (row-reads.ts), or at as many replicas as the level asks for
 *    (level-runner.ts).
 * 2. If the row is locked, look up what its transaction has decided (transactions/transaction.ts). Levels that accept
 *    any copy skip this step, and show this node's pending writes instead.
 * 3. If the version is older than what the session has seen, ask a majority, and finally all replicas: the session's
 *    own write may have reached only one.
 * 4. The state of a large collection is only a reference to its elements. Use this node's snapshot of that version
 *    (replica/row-history.ts).
 *
 * The replication protocols treat such a reference like any other value. Only this file (for reads) and
 * handler-runner.ts (for writes) replace it by the local copy of the collection.
 */

import { baseOf, isDelta, isLockedState, unlockedState } from '../../keyspace/state/row-state.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Transactions } from '../transactions/transaction.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Level, levelOfCounts, QUORUM } from '../coordinator/level.ts';
import type { LevelRunner } from '../eventual/level-runner.ts';
import type { ElementsNeeded, ElementsSent, ReadDone, ReadOutcome } from '../coordinator/row-tasks.ts';
import type { Reach, SessionToken } from '../eventual/session-token.ts';
import type { SnapshotCells } from '../../keyspace/cells/snapshot-cells.ts';
import type { KeptVersions } from '../replica/row-history.ts';

export interface ReadOptions<E extends ElementsNeeded = ElementsNeeded> {
  readonly level: Level;
  readonly elements: E;
  readonly deadlineMs: number;
  /** The versions that the connection has read and written so far. Only reads at level `session` use them. */
  readonly session?: SessionToken | undefined;
  /** Whether, at a level that takes any copy, the row may count as absent if no replica is reachable. */
  readonly needsNoReplica?: boolean;
}

/** Reads that include this node's pending writes to keys with siblings (handoff/pending-writes.ts). */
export interface PendingReads {
  has(row: RowName): boolean;
  /** Like `LevelRunner.read`, but succeeds even if no replica answers. */
  read(row: RowName, options: ReadOptions, elements: ElementsSent, done: ReadDone): void;
}

/**
 * The result of a read that needs the elements of a large collection, when this node has no copy of the collection or
 * has another version. `isLarge` says that the collection is so large that replicas normally copy it in parts instead
 * of sending it whole (replica/row-copies.ts).
 */
export interface Elsewhere {
  readonly kind: 'elsewhere';
  readonly isLarge: boolean;
}

/** A read of a large collection, with its elements. `cells.snapshot` keeps them readable after the read's callback. */
export type FoundHere = Extract<ReadOutcome, { kind: 'done' }> & { readonly cells?: SnapshotCells | undefined };

export type RowRead<E extends ElementsNeeded = ElementsNeeded> =
  | FoundHere
  | Exclude<ReadOutcome, { kind: 'done' }>
  | (E extends 'here' ? Elsewhere : never);

export interface RowReaderOptions {
  readonly view: Pick<CoordinatorView, 'replicas'>;
  readonly coordinator: Pick<Coordinator, 'read' | 'held' | 'isCopied' | 'history' | 'nowMs'>;
  readonly levelRunner: Pick<LevelRunner, 'read'>;
  readonly transactions: Pick<Transactions, 'readLocked'>;
  readonly pending?: PendingReads | undefined;
}

/** For how long, and for how many rows, this node remembers that it has lacked their elements. */
const LACKED_MS = 1_000;
const MAX_LACKED = 10_000;

export class RowReader {
  private readonly options: RowReaderOptions;
  /** When a read of each row last ended with `elsewhere`. */
  private readonly lacked = new Map<RowName, number>();

  constructor(options: RowReaderOptions) {
    this.options = options;
  }

  /**
   * Reads a row and calls `done` once, possibly synchronously. With `elements: 'here'`, the caller reads the elements
   * of a large collection from the result's `cells`. To read them from the store instead, it must check with `isHere`.
   */
  read(row: RowName, options: ReadOptions, done: (read: RowRead) => void): void {
    if (options.elements !== 'here') {
      this.readState(row, options, done);
      return;
    }
    const kept = this.options.coordinator.history?.keep(row);
    this.readState(row, options, (outcome) => {
      try {
        done(outcome.kind === 'done' ? this.withOwnCopy(row, outcome, kept) : outcome);
      } finally {
        kept?.close();
      }
    });
  }

  private readState(row: RowName, options: ReadOptions, done: ReadDone): void {
    const { coordinator, levelRunner, transactions, pending } = this.options;
    const { level, elements, deadlineMs, session } = options;
    const sent = elements === 'whole' ? 'whole' : 'none';
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done') done(outcome);
      else if (isLockedState(outcome.state) && level.takesAnyCopy !== true) {
        const again = (): Promise<ReadOutcome> =>
          new Promise((resolve) => coordinator.read(row, sent, deadlineMs, resolve));
        void transactions.readLocked(row, outcome.state, deadlineMs, again).then(found);
      } else if (session?.isCovered(row, modifiedOf(outcome.state), reachOf(level)) === false) {
        const more = this.levelAbove(level, row);
        if (more === undefined) done({ kind: 'no-quorum' });
        else this.readState(row, { level: more, elements, deadlineMs, session }, done);
      } else done(outcome);
    };
    if (level === QUORUM) coordinator.read(row, sent, deadlineMs, found);
    else if (
      level.takesAnyCopy === true &&
      pending !== undefined &&
      (options.needsNoReplica === true || pending.has(row))
    )
      pending.read(row, options, sent, found);
    else levelRunner.read(row, level, sent, deadlineMs, found);
  }

  /** Reads a row like `read`, but returns a promise. */
  readLater<E extends ElementsNeeded>(row: RowName, options: ReadOptions<E>): Promise<RowRead<E>> {
    return new Promise((resolve) => this.read(row, options, (read) => resolve(read as RowRead<E>)));
  }

  /**
   * Whether a command handler can run on `state` at this node now. It can if the state contains the whole value, or if
   * it refers to a large collection in the version that this node stores.
   */
  isHere(row: RowName, state: Uint8Array | undefined): boolean {
    return !isDelta(state) || this.ownCopy(row, baseOf(state)) !== undefined;
  }

  /** Whether a read of the row has recently ended with `elsewhere`. */
  wasElsewhere(row: RowName): boolean {
    const atMs = this.lacked.size === 0 ? undefined : this.lacked.get(row);
    return atMs !== undefined && this.options.coordinator.nowMs() - atMs < LACKED_MS;
  }

  private elsewhere(row: RowName, state: Uint8Array): Elsewhere {
    const { coordinator } = this.options;
    if (this.lacked.size >= MAX_LACKED) this.lacked.clear();
    this.lacked.set(row, coordinator.nowMs());
    return { kind: 'elsewhere', isLarge: coordinator.isCopied(state) };
  }

  private levelAbove(level: Level, row: RowName): Level | undefined {
    if (level.name === 'session') return QUORUM;
    return level === QUORUM
      ? levelOfCounts(this.options.view.replicas(slotOfRow(row)).current.length, undefined)
      : undefined;
  }

  private withOwnCopy(row: RowName, outcome: FoundHere, kept: KeptVersions | undefined): RowRead {
    if (!isDelta(outcome.state)) return outcome;
    const { version, state } = outcome;
    const found = kept?.at(version);
    const cells = found?.cells.isGone === false ? found.cells : undefined;
    const own = cells === undefined ? this.ownCopy(row, version) : found?.value;
    if (own === undefined) return this.elsewhere(row, state);
    // This node's copy may still carry a transaction's lock that the read has already resolved and removed from its
    // result. In that case, return the copy without the lock too.
    return {
      kind: 'done',
      version,
      state: isLockedState(own) && !isLockedState(state) ? unlockedState(own) : own,
      cells,
    };
  }

  private ownCopy(row: RowName, version: Version): Uint8Array | undefined {
    const held = this.options.coordinator.held(row);
    return held !== undefined && equalVersions(held.version, version) ? held.value : undefined;
  }
}

/** Returns how many replicas a read at `level` asks. A session uses this to judge whether the result is new enough. */
function reachOf(level: Level): Reach {
  if (level.name === 'session') return 'few';
  return level === QUORUM ? 'majority' : 'all';
}
