/**
 * The one way in which commands read a shared row.
 *
 * ```
 * which version?    a quorum (row-reads.ts), or as many owners as another level asks for (level-run.ts)
 * is it locked?     then what its transaction has decided, unless the level takes any copy (transactions/transaction.ts)
 * too old?          for its session: then a majority is asked, and at last all, since its own write may have reached only one owner
 * a reference?      a collection in cells comes without its elements; they are this node's, if its copy has that version
 * ```
 *
 * Whatever finds the version carries a reference like a value; only this file resolves one for a read, as change-runner.ts does
 * for a change.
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
  /** At level `session`: what the connection has seen. */
  readonly session?: SessionToken | undefined;
}

/** This node has no copy of the collection, or another version. `isLarge`: it is not sent whole without need (owner/row-copies.ts). */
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
   * `done` is called once, perhaps at once. Elements that are `here` are so during that call; later `isHere` tells.
   * Returns false, having done nothing, if `task` wants to join a series and cannot. Only reads at `quorum` may want to.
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

  /** As `read`, as a promise. */
  readLater<E extends ElementsNeeded>(row: RowName, options: ReadOptions<E>): Promise<RowRead<E>> {
    return new Promise((resolve) => this.read(row, options, (read) => resolve(read as RowRead<E>)));
  }

  /** Whether a handler can run on this state now: it is a value, or refers to the version that this node's copy has. */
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
    // The copy still has the lock that the read has seen through.
    return { kind: 'done', version, state: isLockedState(own) && !isLockedState(state) ? unlockedState(own) : own };
  }

  private ownCopy(row: RowName, version: Version): Uint8Array | undefined {
    const held = this.options.coordinator.held(row);
    return held !== undefined && equalVersions(held.version, version) ? held.value : undefined;
  }
}

/** Of the levels that a session's read goes through. */
function reachOf(level: Level): Reach {
  if (level.name === 'session') return 'few';
  return level === QUORUM ? 'majority' : 'all';
}
