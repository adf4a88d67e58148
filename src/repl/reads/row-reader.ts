/**
 * The single entry point through which commands read a replicated row.
 *
 * 1. Find the newest version at a quorum (row-reads.ts), or at as many replicas as the level asks for (level-run.ts).
 * 2. If the row is locked, look up what its transaction has decided (transactions/transaction.ts). Levels that accept
 *    any copy skip this step.
 * 3. If the version is older than what the session has seen, ask a majority, and finally all replicas: the session's
 *    own write may have reached only one.
 * 4. The state of a large collection is only a reference to its elements. Use this node's copy if it has that version.
 *
 * The layers below treat such a reference like any other value. For reads, only this file replaces a reference by the
 * local copy. For writes, only change-runner.ts does.
 */

import { baseOf, isDelta, isLockedState, unlockedState } from '../../keyspace/state/row-state.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Transactions } from '../transactions/transaction.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { CoordinatorView } from '../coordinator/coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Level, levelOfCounts, QUORUM } from '../coordinator/level.ts';
import type { LevelRun } from '../eventual/level-run.ts';
import type { ElementsNeeded, ReadOutcome, SeriesRead } from '../coordinator/row-tasks.ts';
import type { Reach, SessionToken } from '../eventual/session-token.ts';

export interface ReadOptions<E extends ElementsNeeded = ElementsNeeded> {
  readonly level: Level;
  readonly elements: E;
  readonly deadlineMs: number;
  /** The versions that the connection has read and written so far. Only reads at level `session` use them. */
  readonly session?: SessionToken | undefined;
}

/**
 * The result of a read that needs a large collection's elements on this node, if this node has no copy or a different
 * version. `isLarge` says that the collection is so large that it is normally copied in parts instead of being sent
 * whole (owner/row-copies.ts).
 */
export interface Elsewhere {
  readonly kind: 'elsewhere';
  readonly isLarge: boolean;
}

export type RowRead<E extends ElementsNeeded = ElementsNeeded> = ReadOutcome | (E extends 'here' ? Elsewhere : never);

export interface RowReaderOptions {
  readonly view: Pick<CoordinatorView, 'owners'>;
  readonly coordinator: Pick<Coordinator, 'read' | 'held' | 'isCopied'>;
  readonly levelRun: Pick<LevelRun, 'read'>;
  readonly transactions: Pick<Transactions, 'readLocked'>;
}

export class RowReader {
  private readonly options: RowReaderOptions;

  constructor(options: RowReaderOptions) {
    this.options = options;
  }

  /**
   * Reads a row and calls `done` once, possibly synchronously. With `elements: 'here'`, the elements in this node's
   * copy are guaranteed to match the returned state only during that callback. Later, the caller must check with
   * `isHere`.
   *
   * Returns false, having done nothing, if `task` asks to join a series (pipelined reads that are sent together and
   * take effect in order) and cannot. Only reads at `quorum` may ask to join one.
   */
  read(row: RowName, options: ReadOptions, done: (read: RowRead) => void, task?: SeriesRead): boolean {
    const { coordinator, levelRun, transactions } = this.options;
    const { level, elements, deadlineMs, session } = options;
    const sent = elements === 'whole' ? 'whole' : 'none';
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done') done(outcome);
      else if (isLockedState(outcome.state) && level.takesAnyCopy !== true) {
        const again = (): Promise<ReadOutcome> =>
          new Promise((resolve) => coordinator.read(row, sent, deadlineMs, resolve));
        void transactions.readLocked(row, outcome.version, outcome.state, deadlineMs, again).then(found);
      } else if (session?.isCovered(row, modifiedOf(outcome.state), reachOf(level)) === false) {
        const more = this.levelAbove(level, row);
        if (more === undefined) done({ kind: 'no-quorum' });
        else this.read(row, { level: more, elements, deadlineMs, session }, done);
      } else done(elements === 'here' ? this.withOwnCopy(row, outcome) : outcome);
    };
    if (level === QUORUM) return coordinator.read(row, sent, deadlineMs, found, task);
    levelRun.read(row, level, sent, deadlineMs, found);
    return true;
  }

  /** Reads a row like `read`, but returns a promise. */
  readLater<E extends ElementsNeeded>(row: RowName, options: ReadOptions<E>): Promise<RowRead<E>> {
    return new Promise((resolve) => this.read(row, options, (read) => resolve(read as RowRead<E>)));
  }

  /**
   * Whether a command handler can run on this state now. It can if the state is complete, or if it refers to a large
   * collection in the version that this node stores.
   */
  isHere(row: RowName, state: Uint8Array | undefined): boolean {
    return !isDelta(state) || this.ownCopy(row, baseOf(state)) !== undefined;
  }

  private levelAbove(level: Level, row: RowName): Level | undefined {
    if (level.name === 'session') return QUORUM;
    return level === QUORUM
      ? levelOfCounts(this.options.view.owners(slotOfRow(row)).current.length, undefined)
      : undefined;
  }

  private withOwnCopy(row: RowName, outcome: Extract<ReadOutcome, { kind: 'done' }>): RowRead {
    if (!isDelta(outcome.state)) return outcome;
    const { version, state } = outcome;
    const own = this.ownCopy(row, version);
    if (own === undefined) return { kind: 'elsewhere', isLarge: this.options.coordinator.isCopied(state) };
    // The local copy may still carry a lock that the read has already checked and removed from its result. In that
    // case, remove the lock from the returned state too.
    return { kind: 'done', version, state: isLockedState(own) && !isLockedState(state) ? unlockedState(own) : own };
  }

  private ownCopy(row: RowName, version: Version): Uint8Array | undefined {
    const held = this.options.coordinator.held(row);
    return held !== undefined && equalVersions(held.version, version) ? held.value : undefined;
  }
}

/** Returns how many replicas a session's read has asked at this level. */
function reachOf(level: Level): Reach {
  if (level.name === 'session') return 'few';
  return level === QUORUM ? 'majority' : 'all';
}
