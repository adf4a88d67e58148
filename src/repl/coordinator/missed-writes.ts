/**
 * Creates hints for replicas that missed a chosen write.
 *
 * A hint is delivered as an ACCEPT long after its attempt has ended, so only a version that is known to be chosen may
 * become a hint. A missed write is therefore buffered until its attempt succeeds. If the miss is noticed only after the
 * attempt has ended, the row is read at a quorum, and the result becomes the hint.
 *
 * A replica that refused a fast-path write is usually about to receive the later write that it collided with. It is
 * asked for its version a little later, and gets a hint only if it is still behind.
 *
 * An unreachable replica that is losing the slot gets no hints. Otherwise, removing a dead node would store an extra
 * copy of every row that the move rewrites. This matters only if the move is cancelled.
 *
 * The hint for a large collection holds only a reference. The version that is chosen at delivery time is sent.
 *
 * Invariants: a hint carries only a version that was seen to be chosen. The buffer is bounded in size, and in time by
 * `FORGET_MS`. A miss that does not become a hint is reported to `giveUp`, which schedules anti-entropy repair.
 */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/owner-message.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { markerOf } from '../../keyspace/state/row-whole.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/** The buffer's limits: the number of attempts, and the total size of their names and states. */
const MAX_KEPT = 20_000;
export const MAX_KEPT_BYTES = 64 * 1024 * 1024;

/** The limits on concurrent and on queued quorum reads. During a move, a new replica may miss many writes at once. */
const MAX_READS = 64;
const MAX_WAITING = 20_000;

/** How long after a refusal the competing write is given to reach all replicas. */
const COLLIDED_MS = 50;

/** A buffered write is dropped after this long. An attempt is normally decided within one or two phases. */
const FORGET_MS = 5_000;

/**
 * Stores a hint for an unreachable replica, and returns false if it cannot. The state's bytes must not be modified
 * afterwards. `loose` marks a version that is not known to be chosen.
 */
export type KeepHint = (
  target: MemberId,
  row: RowName,
  version: Version,
  state: Uint8Array | undefined,
  loose?: boolean,
) => boolean;

export interface MissedWritesOptions {
  readonly keepHint: KeepHint;
  /** Makes a quorum read. Calls `found` only if it succeeds, and then always calls `over`. */
  readonly read: (
    row: RowName,
    found: (version: Version, state: Uint8Array | undefined) => void,
    over: () => void,
  ) => void;
  /** Asks the target for its version of the row. The callback gets undefined if the target does not report one. */
  readonly versionAt: (target: MemberId, row: RowName, told: (version: Version | undefined) => void) => void;
  /** Reports that the target may lack rows of the slot and no hint will bring them, so it needs anti-entropy repair. */
  readonly giveUp: (target: MemberId, slot: number) => void;
  /** Whether the target is unreachable and the slot is moving away from it. */
  readonly isLeaving: (target: MemberId, slot: number) => boolean;
}

interface Missed {
  readonly request: AcceptRequest<Uint8Array>;
  readonly targets: MemberId[];
  readonly sinceMs: number;
}

interface Refused {
  readonly target: MemberId;
  readonly row: RowName;
  readonly ballot: Version;
  readonly sinceMs: number;
}

export class MissedWrites {
  private readonly options: MissedWritesOptions;
  /** The buffered writes in order of arrival, keyed by the identity of their attempt's ballot object. */
  private readonly kept = new Map<Version, Missed>();
  private keptBytes = 0;
  private reads = 0;
  private readonly waiting: { readonly target: MemberId; readonly row: RowName }[] = [];
  /** Refused fast-path writes, oldest first. */
  private readonly refusals: Refused[] = [];
  private asking = 0;

  constructor(options: MissedWritesOptions) {
    this.options = options;
  }

  /** The number of refusals that may still need a hint. */
  get pending(): number {
    return this.refusals.length + this.asking;
  }

  /** Records that the target refused a fast-path write that another replica accepted. */
  refused(refusal: Refused): void {
    if (this.pending < MAX_WAITING) this.refusals.push(refusal);
    else this.options.giveUp(refusal.target, slotOfRow(refusal.row));
  }

  private askAgain(nowMs: number): void {
    const young = this.refusals.findIndex(({ sinceMs }) => nowMs - sinceMs < COLLIDED_MS);
    for (const { target, row, ballot } of this.refusals.splice(0, young < 0 ? this.refusals.length : young)) {
      this.asking++;
      this.options.versionAt(target, row, (version) => {
        this.asking--;
        if (version === undefined || compareVersions(version, ballot) < 0) this.late(target, row);
      });
    }
  }

  /** Records that `target` missed an ACCEPT whose attempt is not decided yet. */
  undecided(target: MemberId, request: AcceptRequest<Uint8Array>, nowMs: number): void {
    if (this.isLeft(target, request.row)) return;
    const missed = this.kept.get(request.ballot);
    if (missed !== undefined) {
      missed.targets.push(target);
      return;
    }
    const bytes = bytesOf(request);
    if (this.kept.size >= MAX_KEPT || this.keptBytes + bytes > MAX_KEPT_BYTES) {
      this.options.giveUp(target, slotOfRow(request.row));
      return;
    }
    this.keptBytes += bytes;
    this.kept.set(request.ballot, { request, targets: [target], sinceMs: nowMs });
  }

  /** Creates hints for the buffered write under this ballot, which is now chosen. */
  chosen(ballot: Version): void {
    if (this.kept.size === 0) return;
    const missed = this.kept.get(ballot);
    if (missed === undefined) return;
    this.drop(ballot, missed);
    const { row, value } = missed.request;
    for (const target of missed.targets) this.options.keepHint(target, row, ballot, kept(value));
  }

  /** Records that `target` missed an ACCEPT of the row whose attempt has already ended. */
  late(target: MemberId, row: RowName): void {
    if (this.isLeft(target, row)) return;
    if (this.reads < MAX_READS) this.readAgain(target, row);
    else if (this.waiting.length < MAX_WAITING) this.waiting.push({ target, row });
    else this.options.giveUp(target, slotOfRow(row));
  }

  private isLeft(target: MemberId, row: RowName): boolean {
    const slot = slotOfRow(row);
    const isLeaving = this.options.isLeaving(target, slot);
    if (isLeaving) this.options.giveUp(target, slot);
    return isLeaving;
  }

  private readAgain(target: MemberId, row: RowName): void {
    const { options } = this;
    this.reads++;
    let isFound = false;
    options.read(
      row,
      (version, state) => {
        isFound = true;
        options.keepHint(target, row, version, kept(state));
      },
      () => {
        this.reads--;
        if (!isFound) options.giveUp(target, slotOfRow(row));
        const next = this.waiting.shift();
        if (next !== undefined) this.readAgain(next.target, next.row);
      },
    );
  }

  /** Read repair of a large collection: stores a hint for `target`, which is behind this chosen version. */
  repair(target: MemberId, { row, ballot, value }: AcceptRequest<Uint8Array>): void {
    this.options.keepHint(target, row, ballot, kept(value));
  }

  /**
   * Follows up on refusals, and hands writes that were never decided to anti-entropy, since some replicas may have
   * them.
   */
  sweep(nowMs: number): void {
    this.askAgain(nowMs);
    for (const [ballot, missed] of this.kept) {
      if (nowMs - missed.sinceMs < FORGET_MS) return;
      this.drop(ballot, missed);
      for (const target of missed.targets) this.options.giveUp(target, slotOfRow(missed.request.row));
    }
  }

  private drop(ballot: Version, missed: Missed): void {
    this.kept.delete(ballot);
    this.keptBytes -= bytesOf(missed.request);
    assert(this.kept.size > 0 || this.keptBytes === 0, 'an empty buffer of missed writes must account for no bytes');
  }
}

/** Returns the state to store in a hint. A delta becomes a reference, because it applies to one version only. */
function kept(state: Uint8Array | undefined): Uint8Array | undefined {
  return isDelta(state) ? markerOf(state) : state;
}

function bytesOf(request: AcceptRequest<Uint8Array>): number {
  return request.row.length + (request.value?.length ?? 0);
}
