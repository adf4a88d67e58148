/**
 * The one rule by which an owner takes a write, whether it comes from a client, a hint, read repair or a move
 * (DESIGN.md, section 8; CASPaxos, Rystsov 2018, with the next ballot promised along).
 *
 * ```
 * an owner's state of a row: p (highest ballot promised), b (version held), its cells
 * PREPARE(B)           B > p and B > b  → p := B, answer (b, cells)                              else CONFLICT(max)
 * ACCEPT(B, cells, q)  B = b            → p := max(p, q), OK       (a repetition, or repair came first)
 *                      B ≥ p and B > b  → b := B, apply cells (durable), p := q ≥ B, OK          else CONFLICT(max)
 *                      cells against the base m (row-delta.ts), B ≥ p and B > b, but b ≠ m     → NEED, nothing changes
 * DIRECT(B, cells, m)  b ≤ m, and no other node was promised more than b → as ACCEPT(B, cells, B)   else CONFLICT(max)
 * READ                 → (b, cells)
 * ```
 *
 * DIRECT is PREPARE and ACCEPT at once. Its sender has promised B, holds m and has made the cells of it; with this owner that is a
 * majority whose highest version is m, so the cells are what PREPARE would have led to. The second condition is not needed for that: it keeps
 * a ballot that a majority has promised good for its ACCEPT, which would otherwise be uncertain.
 *
 * Invariants:
 * - p ≥ every ballot ever promised for the row, by this process or an earlier one. Promises live in memory; after a
 *   restart everything up to the persisted clock ceiling counts as promised. So no promise above that ceiling is ever
 *   made: `clock.observe` persists a higher one before it says yes.
 * - b never goes down. A row without a record has b = its slot's floor: what was purged at or below the floor is
 *   never taken again.
 *
 * This class only decides. Its caller reads the held version from the engine first and, on `apply`, writes the cells
 * in the same turn. An answer that reveals the held version (promised, held, accepted) must not leave before that
 * version is durable.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { FinalRefusal, NeedsWhole, PassingRefusal } from './owner-message.ts';
import type { PromiseTable } from './promise-table.ts';
import { compareVersions, equalVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/** What the rule needs of the node's hybrid logical clock. */
export interface BallotClock {
  /**
   * Notes a stamp given elsewhere: later stamps of this node are above it, and the persisted ceiling is at or above
   * it when this returns true. False: it is too far ahead of the wall clock and must be refused.
   */
  observe(stamp: number): boolean;
}

export type PrepareVerdict = { readonly kind: 'promise' } | FinalRefusal | PassingRefusal;

/**
 * `apply`: write the cells under this ballot. `repeat`: they are there already. Either way answer accepted once they
 * are durable.
 */
export type AcceptVerdict =
  | { readonly kind: 'apply' }
  | { readonly kind: 'repeat' }
  | NeedsWhole
  | FinalRefusal
  | PassingRefusal;

const PROMISE = { kind: 'promise' } as const;
const APPLY = { kind: 'apply' } as const;
const REPEAT = { kind: 'repeat' } as const;
const NEED = { kind: 'need' } as const;
const AHEAD = { kind: 'unable', reason: 'ahead' } as const;

/** The conditions of DIRECT. `reservedFor`: as `PromiseTable.reserved`. */
export function takesDirect(ballot: Version, builtOn: Version, held: Version, reservedFor: number): boolean {
  return compareVersions(held, builtOn) <= 0 && (reservedFor === 0 || reservedFor === ballot.actor);
}

export class Acceptor {
  private readonly promises: PromiseTable;
  private readonly clock: BallotClock;

  constructor(options: { promises: PromiseTable; clock: BallotClock }) {
    this.promises = options.promises;
    this.clock = options.clock;
  }

  /** `held`: the version of the row's record, or the slot's floor when there is none. */
  prepare(row: RowName, ballot: Version, held: Version): PrepareVerdict {
    const promised = this.promises.of(row);
    if (compareVersions(ballot, promised) <= 0 || compareVersions(ballot, held) <= 0) {
      return { kind: 'conflict', max: maxVersion(promised, held), held };
    }
    if (!this.clock.observe(ballot.stamp)) return AHEAD;
    this.promises.raise(row, ballot);
    return PROMISE;
  }

  /**
   * Requires: next ≥ ballot. `held` as in `prepare`. `base`: the version that the state is a delta against;
   * undefined: it is whole.
   */
  accept(row: RowName, ballot: Version, next: Version, held: Version, base?: Version): AcceptVerdict {
    if (equalVersions(ballot, held)) {
      if (!this.clock.observe(next.stamp)) return AHEAD;
      this.promises.raise(row, next);
      return REPEAT;
    }
    if (this.promises.isAbove(row, ballot) || compareVersions(ballot, held) <= 0) {
      return { kind: 'conflict', max: maxVersion(this.promises.of(row), held), held };
    }
    if (base !== undefined && !this.hasBase(base, held)) return NEED;
    if (!this.clock.observe(next.stamp)) return AHEAD;
    this.promises.raise(row, next);
    return APPLY;
  }

  /** What stands against a direct change besides the rule of `accept`; undefined: nothing. `held`: the row's version. */
  refuseDirect(row: RowName, ballot: Version, builtOn: Version, held: Version): FinalRefusal | undefined {
    if (equalVersions(ballot, held) || takesDirect(ballot, builtOn, held, this.promises.reserved(row, held)))
      return undefined;
    return { kind: 'conflict', max: maxVersion(this.promises.of(row), held), held };
  }

  /**
   * Whether a delta against this base may be applied to what is held. Broken by a mutant of
   * test/sim/cluster/mutants.ts.
   */
  protected hasBase(base: Version, held: Version): boolean {
    return equalVersions(base, held);
  }
}
