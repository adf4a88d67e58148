/**
 * The one way in which commands read a shared row.
 *
 * ```
 * which version?    a quorum (row-reads.ts), or as many owners as another level asks for (level-run.ts)
 * is it locked?     then what its transaction has decided, unless the level takes any copy (transactions/transaction.ts)
 * a reference?      a collection in cells comes without its elements; they are this node's, if its copy has that version
 * ```
 *
 * Whatever finds the version carries a reference like a value; only this file resolves one for a read, as change-runner.ts does
 * for a change.
 */

import { baseOf, isDelta, isLockedState, unlockedState } from '../owner/row-state.ts';
import type { RowName } from '../register/owner-message.ts';
import { equalVersions, type Version } from '../register/version.ts';
import type { Transactions } from '../transactions/transaction.ts';
import type { Coordinator } from './coordinator.ts';
import { type Level, QUORUM, takesAnyCopy } from './level.ts';
import type { LevelRun } from './level-run.ts';
import type { ElementsNeeded, ReadOutcome } from './row-tasks.ts';

export interface ReadOptions<E extends ElementsNeeded = ElementsNeeded> {
  readonly level: Level;
  readonly elements: E;
  readonly deadlineMs: number;
}

/** This node has no copy of the collection, or another version. `isLarge`: it is not sent whole without need (owner/row-copies.ts). */
export interface Elsewhere {
  readonly kind: 'elsewhere';
  readonly isLarge: boolean;
}

export type RowRead<E extends ElementsNeeded = ElementsNeeded> = ReadOutcome | (E extends 'here' ? Elsewhere : never);

export interface RowReaderOptions {
  readonly coordinator: Pick<Coordinator, 'read' | 'held' | 'isCopied'>;
  readonly levelRun: Pick<LevelRun, 'read'>;
  readonly transactions: Pick<Transactions, 'readLocked'>;
}

export class RowReader {
  private readonly options: RowReaderOptions;

  constructor(options: RowReaderOptions) {
    this.options = options;
  }

  /** `done` is called once, perhaps at once. Elements that are `here` are so during that call; later `isHere` tells. */
  read(row: RowName, { level, elements, deadlineMs }: ReadOptions, done: (read: RowRead) => void): void {
    const { coordinator, levelRun, transactions } = this.options;
    const sent = elements === 'whole' ? 'whole' : 'none';
    const found = (outcome: ReadOutcome): void => {
      if (outcome.kind !== 'done' || !isLockedState(outcome.state) || takesAnyCopy(level)) {
        done(elements === 'here' ? this.withOwnCopy(row, outcome) : outcome);
        return;
      }
      const again = (): Promise<ReadOutcome> =>
        new Promise((resolve) => coordinator.read(row, sent, deadlineMs, resolve));
      void transactions.readLocked(row, outcome.version, outcome.state, deadlineMs, again).then(found);
    };
    if (level === QUORUM) coordinator.read(row, sent, deadlineMs, found);
    else levelRun.read(row, level, sent, deadlineMs, found);
  }

  /** As `read`, as a promise. */
  readLater<E extends ElementsNeeded>(row: RowName, options: ReadOptions<E>): Promise<RowRead<E>> {
    return new Promise((resolve) => this.read(row, options, (read) => resolve(read as RowRead<E>)));
  }

  /** Whether a handler can run on this state now: it is a value, or refers to the version that this node's copy has. */
  isHere(row: RowName, state: Uint8Array | undefined): boolean {
    return !isDelta(state) || this.ownCopy(row, baseOf(state)) !== undefined;
  }

  private withOwnCopy(row: RowName, outcome: ReadOutcome): RowRead {
    if (outcome.kind !== 'done' || !isDelta(outcome.state)) return outcome;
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
