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
 * separate PREPARE would have led to the same cells. DIRECT's second condition, that no other node was promised more
 * than b, is not needed for safety. It protects a ballot that a majority has promised to another node, whose ACCEPT
 * would otherwise have an uncertain outcome.
 *
 * Invariants:
 * - p is at least every ballot ever promised for the row, by this process or an earlier one. Promises are kept in
 *   memory only, so after a restart every ballot up to the clock's ceiling counts as promised. The ceiling is an upper
 *   bound of the clock's timestamps that is stored on disk. No promise may therefore exceed that ceiling:
 *   `clock.observe` persists a higher one before it returns true.
 * - b never decreases. For a row that is not stored, b is the purge watermark of its slot, the version up to which
 *   tombstones have been removed. So a purged version is never accepted again.
 *
 * This class only decides. The caller first reads the stored version from the engine and, on `apply`, writes the cells
 * in the same tick. It must not send an answer that reveals the stored version (promised, held, accepted) before that
 * version is durable.
 */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { FinalRefusal, NeedsWhole, TemporaryRefusal } from './replica-message.ts';
import type { PromiseTable } from './promise-table.ts';
import { compareVersions, equalVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/** The part of the node's hybrid logical clock that the acceptor uses. */
export interface BallotClock {
  /**
   * Records a timestamp that another node issued. After a result of true, all later timestamps of this node are higher,
   * and the clock's ceiling (its upper bound on disk) is at least as high. Returns false if the timestamp is too far
   * ahead of the wall clock; the caller must then refuse the request.
   */
  observe(stamp: number): boolean;
}

export type PrepareVerdict = { readonly kind: 'promise' } | FinalRefusal | TemporaryRefusal;

/**
 * The acceptor's decision on an ACCEPT. With `apply`, the caller must write the proposed state under the request's
 * ballot. With `repeat`, that state is already stored. In both cases the caller answers `accepted` once the state is
 * durable.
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

/**
 * Checks the two conditions that a direct write must meet besides those of an ACCEPT. The stored version (`held`) must
 * not be newer than the version from which the write was computed (`builtOn`). And no other node may hold an unused
 * promise for the row: `reservedFor` is the id of the node that holds one, or 0 if none does.
 */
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

  /**
   * Decides on a PREPARE. `held` is the row's stored version. For a row that is not stored, `held` is the slot's purge
   * watermark, the version up to which tombstones have been removed.
   */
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
   * Decides on an ACCEPT. `held` is the row's stored version or, for a row that is not stored, the version up to which
   * the slot's tombstones have been purged. If the proposed state is a delta, `base` is the version that the delta
   * applies to. `next` is the ballot to promise along with the acceptance. Requires: next ≥ ballot.
   */
  accept(row: RowName, ballot: Version, next: Version, held: Version, base?: Version): AcceptVerdict {
    return this.decide(row, ballot, next, held, this.promises.isAbove(row, ballot), base);
  }

  /**
   * Decides on an ACCEPT of a slot-wide register whose new state affects no row, so that the promises for single rows do
   * not count. Otherwise a busy key would outbid every such write between its two phases.
   */
  acceptAlone(row: RowName, ballot: Version, next: Version, held: Version): AcceptVerdict {
    const isOutbid = compareVersions(this.promises.ofSlot(slotOfRow(row)), ballot) > 0;
    return this.decide(row, ballot, next, held, isOutbid, undefined);
  }

  private decide(
    row: RowName,
    ballot: Version,
    next: Version,
    held: Version,
    isOutbid: boolean,
    base: Version | undefined,
  ): AcceptVerdict {
    const isRepeated = equalVersions(ballot, held);
    if (!isRepeated) {
      if (isOutbid || compareVersions(ballot, held) < 0)
        return { kind: 'conflict', max: maxVersion(this.promises.of(row), held), held };
      if (base !== undefined && !this.hasBase(base, held)) return NEED;
    }
    if (!this.clock.observe(next.stamp)) return AHEAD;
    this.promises.raise(row, next);
    return isRepeated ? REPEAT : APPLY;
  }

  /**
   * Returns a refusal if this replica must reject a direct write: it stores a newer version than the one from which the
   * write was computed, or it has promised a ballot to another node. Otherwise returns undefined, and the caller must
   * still call `accept`.
   */
  refuseDirect(row: RowName, ballot: Version, builtOn: Version, held: Version): FinalRefusal | undefined {
    if (equalVersions(ballot, held) || takesDirect(ballot, builtOn, held, this.promises.reserved(row, held)))
      return undefined;
    return { kind: 'conflict', max: maxVersion(this.promises.of(row), held), held };
  }

  /**
   * Whether a delta against `base` may be applied to the stored version. This is a method so that a mutant (a
   * deliberately broken subclass in test/sim/cluster/mutants.ts) can override it.
   */
  protected hasBase(base: Version, held: Version): boolean {
    return equalVersions(base, held);
  }
}
