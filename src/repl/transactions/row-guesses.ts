/**
 * Speculative reads of rows that a transaction has not locked. They let a script that computes its key names run to the
 * end, so that all its rows can then be locked in one round.
 *
 * ```
 * a row with a local copy   the state of that copy, ignoring any lock
 * a row used here recently  the state in which this node's last script left it (recent-states.ts)
 * any other row             absent; the number of such guesses is limited, because a script that searches for an
 *                           existing row would never end
 * ```
 *
 * Invariant: a speculative result is used only if every row, once all are locked, equals its guess. So it does not
 * matter how stale a guess is, or whether its version is ever chosen.
 */

import { equalBytes } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { markOfState } from '../../keyspace/state/given-rows.ts';
import {
  decodeRowState,
  encodeRowState,
  hasCausalHistory,
  isDeletedState,
  isDelta,
  isLockedState,
  unlockedState,
} from '../../keyspace/state/row-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RecentStates } from './recent-states.ts';
import type { LockingDeps, States } from './row-locking.ts';

/**
 * Returns a speculative state for a row that the transaction has not locked. Returns undefined if the limit on guesses
 * is reached; the caller must then stop running the transaction's commands.
 */
export type Guess = (row: RowName) => { readonly value: Uint8Array | undefined } | undefined;

/**
 * Limits how many rows a speculative run of a transaction may assume to be absent, because this node has no copy of
 * them. `BLIND_GUESSES` is the limit for the first run, and each further run multiplies it by `MORE_BLIND`.
 */
const BLIND_GUESSES = 64;
const MORE_BLIND = 4;

const ABSENT = { value: undefined } as const;

export class RowGuesses {
  private readonly deps: Pick<LockingDeps, 'hasCopy' | 'copyOf' | 'wallMs'>;
  private readonly recent: RecentStates;
  private readonly guessed = new Map<RowName, Uint8Array | undefined>();
  private readonly madeAtMs: number;
  private blindLeft: number;

  /** `round` is the number of times that the transaction's commands have already run. */
  constructor(deps: RowGuesses['deps'], recent: RecentStates, round: number) {
    this.deps = deps;
    this.recent = recent;
    this.madeAtMs = deps.wallMs();
    this.blindLeft = BLIND_GUESSES * MORE_BLIND ** Math.min(round, 8);
  }

  readonly at: Guess = (row) => {
    // Only one guess of a row is checked, so all transactions of a batch must get the same. A second lookup could find a
    // copy that the first has missed in the cache.
    if (this.guessed.has(row)) return { value: this.guessed.get(row) };
    const copy = this.deps.hasCopy(row) ? this.deps.copyOf(row) : this.recent.get(row);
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

  /** The rows that the transaction has read speculatively, without a lock. */
  get rows(): Iterable<RowName> {
    return this.guessed.keys();
  }

  /**
   * Whether every row that was read speculatively turned out to have the same state once it was locked. `found` must
   * contain the states of the locked rows.
   */
  hold(found: States): boolean {
    const nowMs = this.deps.wallMs();
    try {
      for (const [row, state] of this.guessed) if (!this.isSame(state, found.get(row), nowMs)) return false;
      return true;
    } catch (thrown) {
      // A corrupt row counts as a wrong guess. The commands then run again, read the same row, and report the error.
      if (thrown instanceof DamagedError) return false;
      throw thrown;
    }
  }

  /**
   * Whether a guessed state matches the state that was found under the lock. Comparing modification versions would not
   * do, because some changes, such as those to a stream's consumer groups, keep that version. So the bytes are
   * compared. For a large collection, the bytes include the version of the copy that holds its elements.
   */
  private isSame(guessed: Uint8Array | undefined, found: Uint8Array | undefined, nowMs: number): boolean {
    const wasLive = markOfState(guessed, this.madeAtMs).live;
    if (wasLive !== markOfState(found, nowMs).live) return false;
    if (isBlank(guessed) && isBlank(found)) return true;
    return guessed !== undefined && found !== undefined && equalBytes(comparable(guessed), comparable(found));
  }
}

/**
 * Whether commands treat the row like one that was never written. An expired row is not blank, because the command that
 * finds it deletes it and publishes the `expired` event.
 */
function isBlank(state: Uint8Array | undefined): boolean {
  return state === undefined || (isDeletedState(state) && !hasCausalHistory(state));
}

/** Clears the generation in the state of a large collection, because it differs between replicas of the same version. */
function comparable(state: Uint8Array): Uint8Array {
  const decoded = isDelta(state) ? decodeRowState(state) : undefined;
  return decoded?.cells === undefined
    ? state
    : encodeRowState({ ...decoded, cells: { ...decoded.cells, generation: 0 } });
}
