/**
 * The Paxos acceptor: the rule by which a replica accepts a write, whether it comes from a client, a hint, read repair
 * or a slot move. This is CASPaxos (Rystsov 2018), where an ACCEPT also asks for a promise of the proposer's next
 * ballot. See docs/design/register.md.
 *
 * ```
 * a replica's state of a row: p (highest ballot promised), b (version stored), its cells
 * PREPARE(B)           B > p and B > b  → p := B, answer (b, cells)                              else CONFLICT(max)
 * ACCEPT(B, cells, q)  B = b            → p := max(p, q), OK       (a repetition, or repair came first)
 *                      B ≥ p and B > b  → b := B, apply cells (durable), p := q ≥ B, OK          else CONFLICT(max)
 *                      cells against the base m (row-delta.ts), B ≥ p and B > b, but b ≠ m     → NEED, nothing changes
 * DIRECT(B, cells, m)  b ≤ m, and no other node was promised more than b → as ACCEPT(B, cells, B)   else CONFLICT(max)
 * READ                 → (b, cells)
 * ```
 *
 * DIRECT is the fast path: PREPARE and ACCEPT in one message. The sender has promised B, stores version m and has
 * computed the new cells from it. Together with this replica it forms a majority whose highest version is m, so a
 * separate PREPARE would have led to the same cells. The second condition is not needed for safety. It protects a
 * ballot that a majority has promised to another node, whose ACCEPT would otherwise have an uncertain outcome.
 *
 * Invariants:
 * - p is at least every ballot ever promised for the row, by this process or an earlier one. Promises are kept in
 *   memory only, so after a restart everything up to the clock's persisted ceiling counts as promised. No promise may
 *   therefore exceed that ceiling: `clock.observe` persists a higher one before it returns true.
 * - b never decreases. For a row that is not stored, b is the purge watermark of its slot, so a purged version is never
 *   accepted again.
 *
 * This class only decides. The caller first reads the stored version from the engine and, on `apply`, writes the cells
 * in the same tick. It must not send an answer that reveals the stored version (promised, held, accepted) before that
 * version is durable.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { FinalRefusal, NeedsWhole, TemporaryRefusal } from './owner-message.ts';
import type { PromiseTable } from './promise-table.ts';
import { compareVersions, equalVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/** The part of the node's hybrid logical clock that the acceptor uses. */
export interface BallotClock {
  /**
   * Records a stamp issued by another node. If this returns true, all later stamps of this node are higher, and the
   * persisted ceiling is at least as high. Returns false if the stamp is too far ahead of the wall clock; the caller
   * must then refuse the request.
   */
  observe(stamp: number): boolean;
}

export type PrepareVerdict = { readonly kind: 'promise' } | FinalRefusal | TemporaryRefusal;

/**
 * `apply`: the caller must write the cells under this ballot. `repeat`: they are already stored. In both cases it
 * answers `accepted` once they are durable.
 */
export type AcceptVerdict =
  | { readonly kind: 'apply' }
  | { readonly kind: 'repeat' }
  | NeedsWhole
  | FinalRefusal
  | TemporaryRefusal;

const PROMISE = { kind: 'promise' } as const;
const APPLY = { kind: 'apply' } as const;
const REPEAT = { kind: 'repeat' } as const;
const NEED = { kind: 'need' } as const;
const AHEAD = { kind: 'unable', reason: 'ahead' } as const;

/** Checks the two extra conditions of DIRECT. `reservedFor` is the actor that holds an unused promise, or 0. */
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

  /** `held` is the row's stored version, or the slot's purge watermark if the row is not stored. */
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
   * `held` is the row's stored version, or the slot's purge watermark. `base` is given if the proposed state is a
   * delta, and is the version that the delta applies to. Requires: next ≥ ballot.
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

  /** Returns a refusal if a fast-path write violates the extra conditions of DIRECT. The caller also runs `accept`. */
  refuseDirect(row: RowName, ballot: Version, builtOn: Version, held: Version): FinalRefusal | undefined {
    if (equalVersions(ballot, held) || takesDirect(ballot, builtOn, held, this.promises.reserved(row, held)))
      return undefined;
    return { kind: 'conflict', max: maxVersion(this.promises.of(row), held), held };
  }

  /**
   * Whether a delta against `base` may be applied to the stored version. A mutant in test/sim/cluster/mutants.ts
   * overrides this method.
   */
  protected hasBase(base: Version, held: Version): boolean {
    return equalVersions(base, held);
  }
}
