/**
 * Runs a transaction that is expected only to read, under claims in memory instead of locks (docs/design/reads.md). It stores
 * nothing, so it can end with `elsewhere` at any point, and two-phase commit then takes over.
 */

import { isRowChanged } from '../../keyspace/rows/row.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { markOfState } from '../../keyspace/state/given-rows.ts';
import type { RowGuesses } from './row-guesses.ts';
import type { States } from './row-locking.ts';
import type { TransactionRun } from './transaction-run.ts';
import type { RemoteCollections } from './remote-collections.ts';

/** A second attempt follows a lost claim. */
const MAX_ATTEMPTS = 2;

/** How often its commands may ask for further rows, elements or the disk. */
const MAX_ROUNDS = 64;

/** A replica reads the rows of one request in one tick. */
const MAX_ROWS = 10_000;

/** Rows that writers are kept away from (reads/held-keys.ts). */
export interface StillRows {
  /** The elements of those that this node lacks. */
  readonly remote: RemoteCollections;
  /** Whether this node's own large collections have the versions of their states in this tick. */
  readonly isCurrent: boolean;
  /** Adds rows. Resolves to the states of all rows so far, or to undefined if one of them cannot be read. */
  take(rows: readonly RowName[]): Promise<States | undefined>;
  /** Lets the writers go on. Resolves to true if the last states were those of one moment. Must be called once. */
  release(): Promise<boolean>;
}

export interface ReadingDeps {
  /** Returns undefined if some member cannot take part. */
  newStillRows(): StillRows | undefined;
  newGuesses(round: number): RowGuesses;
  wallMs(): number;
}

type Outcome = 'committed' | 'stale' | 'elsewhere';

export async function runReading(deps: ReadingDeps, transaction: TransactionRun): Promise<Outcome> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const still = deps.newStillRows();
    if (still === undefined) break;
    let outcome: Outcome | undefined;
    let isConfirmed: boolean;
    try {
      outcome = await runOn(still, deps, transaction);
    } finally {
      isConfirmed = await still.release();
    }
    if (outcome === 'elsewhere' || (outcome !== undefined && isConfirmed)) return outcome;
  }
  return 'elsewhere';
}

/** Resolves to undefined if a row could not be read. */
async function runOn(still: StillRows, deps: ReadingDeps, transaction: TransactionRun): Promise<Outcome | undefined> {
  const { rows, scouts, mayEndAsRead } = transaction;
  const wanted = new Set(rows.keys());
  let states: States | undefined = new Map();
  for (let round = 0; round < MAX_ROUNDS && states.size + wanted.size <= MAX_ROWS; round++) {
    if (round > 0 || scouts !== true) {
      states = await still.take([...wanted]);
      if (states === undefined || !still.isCurrent) return undefined;
      if (isStale(rows, states, deps.wallMs())) return 'stale';
      wanted.clear();
    }
    const guesses = deps.newGuesses(round);
    const result = transaction.body(states, guesses.at, still.remote);
    for (const row of guesses.rows) wanted.add(row);
    if ('missed' in result) for (const row of result.missed) wanted.add(row);
    else if ('load' in result) await result.load();
    else if (wanted.size === 0 && !still.remote.isIncomplete)
      return result.size === 0 && mayEndAsRead?.() === true ? 'committed' : 'elsewhere';
    if (still.remote.isIncomplete) await still.remote.fetch();
  }
  return 'elsewhere';
}

function isStale(rows: TransactionRun['rows'], states: States, wallMs: number): boolean {
  for (const [row, marks] of rows)
    if (marks.some((then) => isRowChanged(then, markOfState(states.get(row), wallMs)))) return true;
  return false;
}
