/**
 * What a transaction assumes of rows that it has not locked, so that a script which computes the names of its keys runs to
 * its end and names them all at once:
 *
 * ```
 * a row that this node owns    what this node's copy shows, without a lock
 * any other row                that it is absent; a limited number of them, since a script that looks for a row which is
 *                              there would never end
 * ```
 *
 * Invariant: what was computed on guesses counts only if every row, when all are locked, is what was guessed. So it does
 * not matter how old a copy is, or whether the owners will agree on it.
 */

import { equalBytes } from '../../util/bytes.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import { markOfState } from '../../keyspace/state/given-rows.ts';
import { isLockedState, unlockedState } from '../../keyspace/state/row-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { LockingDeps, States } from './row-locking.ts';

/** Returns what is assumed of a row; undefined: nothing is, and the run must end there. */
export type Guess = (row: RowName) => { readonly value: Uint8Array | undefined } | undefined;

/** Rows without a copy here that a first run may take for absent; four times as many in each further one. */
const BLIND_GUESSES = 64;
const MORE_BLIND = 4;

const ABSENT = { value: undefined } as const;

export class RowGuesses {
  private readonly deps: Pick<LockingDeps, 'hasCopy' | 'copyOf' | 'wallMs'>;
  private readonly guessed = new Map<RowName, Uint8Array | undefined>();
  private readonly madeAtMs: number;
  private blindLeft: number;

  /** `round`: the number of runs before this one. */
  constructor(deps: RowGuesses['deps'], round: number) {
    this.deps = deps;
    this.madeAtMs = deps.wallMs();
    this.blindLeft = BLIND_GUESSES * MORE_BLIND ** Math.min(round, 8);
  }

  readonly at: Guess = (row) => {
    const copy = this.deps.hasCopy(row) ? this.deps.copyOf(row) : undefined;
    if (copy === undefined) {
      if (this.blindLeft-- <= 0) return undefined;
      this.guessed.set(row, undefined);
      return ABSENT;
    }
    const { value } = copy;
    if (!isLockedState(value)) {
      this.guessed.set(row, value);
      return copy;
    }
    const free = unlockedState(value);
    this.guessed.set(row, free);
    return { value: free };
  };

  /** All rows that were guessed. */
  get rows(): Iterable<RowName> {
    return this.guessed.keys();
  }

  get count(): number {
    return this.guessed.size;
  }

  /** Whether all rows that were guessed are so. Requires: `found` has them, as they were told when they were locked. */
  hold(found: States): boolean {
    const nowMs = this.deps.wallMs();
    try {
      for (const [row, state] of this.guessed) if (!this.isSame(state, found.get(row), nowMs)) return false;
      return true;
    } catch (thrown) {
      // The next run will meet it, and say so.
      if (thrown instanceof DamagedError) return false;
      throw thrown;
    }
  }

  /**
   * Not all changes show in the modification version: those of a stream's consumer groups do not. So bytes are compared; those
   * of a large collection name the version of the copy that has its elements.
   */
  private isSame(guessed: Uint8Array | undefined, found: Uint8Array | undefined, nowMs: number): boolean {
    const wasLive = markOfState(guessed, this.madeAtMs).live;
    if (wasLive !== markOfState(found, nowMs).live) return false;
    return !wasLive || equalBytes(guessed as Uint8Array, found as Uint8Array);
  }
}
