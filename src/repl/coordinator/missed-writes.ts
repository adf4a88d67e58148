/**
 * Creates hints for replicas that missed a chosen write.
 *
 * A hint is delivered as an ACCEPT long after its attempt has ended, so only a version that is known to be chosen may
 * become a hint. A missed write is therefore buffered until its attempt succeeds. If the miss is noticed only after the
 * attempt has ended, the row is read at a quorum, and the result becomes the hint.
 *
 * A replica that refused a fast-path write is usually about to receive the later write that it collided with. That
 * replica is asked for its version a little later, and gets a hint only if it is still behind.
 *
 * An unreachable replica that is losing the slot gets no hints. Otherwise, removing a dead node would store an extra
 * copy of every row that the move rewrites. The replica needs the missed writes only if the move is cancelled.
 *
 * The hint for a large collection does not hold the elements. When the hint is delivered, the version that is chosen at
 * that time is read and sent.
 *
 * Invariants: a hint carries only a version that was seen to be chosen. The buffer is bounded in size, and in time by
 * `FORGET_MS`. A miss that does not become a hint is reported to `giveUp`, which schedules anti-entropy repair.
 */

import { assert } from '../../util/assert.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isJournalRow, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/replica-message.ts';
import { slotsWrittenBy } from '../replica/journal-state.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { markerOf } from '../../keyspace/state/row-whole.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/**
 * A write that a replica has missed is buffered until it is known to be chosen, and only then becomes a hint. These are
 * the buffer's limits: the number of Paxos attempts, and the total size of their row names and states.
 */
const MAX_KEPT = 20_000;
export const MAX_KEPT_BYTES = 64 * 1024 * 1024;

/**
 * The limits on concurrent and on queued quorum reads that fetch the state for a hint. They are needed because a new
 * replica may miss many writes at once while a slot moves.
 */
const MAX_READS = 64;
const MAX_WAITING = 20_000;

/**
 * How long to wait, after a replica has refused a direct write, before asking for its version of the row. In that time
 * the competing write usually reaches the replica, which then needs no hint.
 */
const COLLIDED_MS = 50;

/**
 * A missed write whose attempt has not succeeded after this long is dropped from the buffer. An attempt is normally
 * decided within one or two Paxos phases.
 */
const FORGET_MS = 5_000;

/**
 * Stores a hint for an unreachable replica, and returns false if it cannot. The state's bytes must not be modified
 * afterwards. `loose` is true for a version that is not known to be chosen.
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
  /**
   * Makes a quorum read of the row. Calls `found` if the read succeeds. Calls `over` at the end, whether or not the
   * read succeeded.
   */
  readonly read: (
    row: RowName,
    found: (version: Version, state: Uint8Array | undefined) => void,
    over: () => void,
  ) => void;
  /** Asks the target for its version of the row. The callback gets undefined if the target does not report one. */
  readonly versionAt: (target: MemberId, row: RowName, told: (version: Version | undefined) => void) => void;
  /**
   * Reports that the replica `target` needs anti-entropy repair of the slot, because it may lack writes for which no
   * hint is stored.
   */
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
  /**
   * The missed writes whose attempts are not decided yet, in order of arrival. The key is the attempt's ballot object,
   * compared by identity.
   */
  private readonly kept = new Map<Version, Missed>();
  private keptBytes = 0;
  private reads = 0;
  private readonly waiting: { readonly target: MemberId; readonly row: RowName }[] = [];
  /**
   * The fast-path writes that a replica has refused, oldest first. `sweep` later checks whether that replica needs a
   * hint.
   */
  private readonly refusals: Refused[] = [];
  private asking = 0;

  constructor(options: MissedWritesOptions) {
    this.options = options;
  }

  /**
   * The number of writes that a replica has refused, and for which it is not yet known whether the replica needs a
   * hint.
   */
  get pending(): number {
    return this.refusals.length + this.asking;
  }

  /** Records that the target refused a fast-path write that another replica accepted, or that a read found it behind. */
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

  /**
   * Records that `target` missed a state of a journal. It gets no hint, because what it lacks are the entry's rows. While
   * the entry is undecided, a comparison would not find those. So it is reported again when it is chosen.
   */
  entry(target: MemberId, request: AcceptRequest<Uint8Array>, undecidedAtMs?: number): void {
    const { row, value } = request;
    if (undecidedAtMs !== undefined) this.undecided(target, request, undecidedAtMs);
    for (const slot of [slotOfRow(row), ...slotsWrittenBy(value)]) this.options.giveUp(target, slot);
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

  /**
   * Called when the write under this ballot is chosen. Creates a hint for each replica that is recorded as having
   * missed the write.
   */
  chosen(ballot: Version): void {
    if (this.kept.size === 0) return;
    const missed = this.kept.get(ballot);
    if (missed === undefined) return;
    this.drop(ballot, missed);
    const { row, value } = missed.request;
    for (const target of missed.targets) {
      if (isJournalRow(row)) this.entry(target, missed.request);
      else this.options.keepHint(target, row, ballot, kept(value));
    }
  }

  /**
   * Handles a replica that is found to have missed an ACCEPT after the Paxos attempt has ended. Reads the row at a
   * quorum, and stores the result as a hint for `target`.
   */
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

  /** Stores a hint for `target`, which is behind this chosen version. */
  repair(target: MemberId, { row, ballot, value }: AcceptRequest<Uint8Array>): void {
    this.options.keepHint(target, row, ballot, kept(value));
  }

  /**
   * Called periodically. Checks whether the replicas that refused a direct write are still behind. Also drops buffered
   * writes that were never seen to be chosen. Some replicas may have stored such a write, so anti-entropy repair is
   * scheduled for those that missed it.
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

/**
 * Returns the state to store in a hint. A delta of a large collection is useless there, because it applies to one
 * version only, which the replica may not have. So the hint only identifies the collection, whose elements are read
 * when the hint is delivered.
 */
function kept(state: Uint8Array | undefined): Uint8Array | undefined {
  return isDelta(state) ? markerOf(state) : state;
}

function bytesOf(request: AcceptRequest<Uint8Array>): number {
  return request.row.length + (request.value?.length ?? 0);
}
