/**
 * Turns writes that were chosen, but missed by an owner, into hints.
 *
 * A hint is delivered later as an ACCEPT, when the attempt is long forgotten; so only a version known to be chosen
 * may become one. A missed write is kept back until its attempt has succeeded; if an owner turns out to have missed
 * it only after that, the row is read again at a quorum, and what is chosen by then becomes the hint.
 *
 * An owner that has refused a direct change is mostly about to get a later one, with which that has collided. So it is asked a little
 * later, and gets a hint only if it is still behind.
 *
 * An owner that loses the slot, and is out of reach, gets no hints: while a lost node is forgotten, each row that is
 * settled would be stored once more for it. It is given up, which matters only if the move is cancelled.
 *
 * The hint of a large collection has only its name and version (row-delta.ts): what is chosen at delivery is sent.
 *
 * Invariants: no hint carries a version that was not seen chosen; what is kept back is bounded, and for `FORGET_MS`
 * only. What does not become a hint is given up: the owner must then be compared with others (anti-entropy.ts).
 */

import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest } from '../register/owner-message.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { markerOf } from '../../keyspace/state/row-whole.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/** Attempts kept back at most, and bytes of their names and states. */
const MAX_KEPT = 20_000;
export const MAX_KEPT_BYTES = 64 * 1024 * 1024;

/** Rows read again at a time, and rows that wait for that: while slots move, a new owner may miss many in a moment. */
const MAX_READS = 64;
const MAX_WAITING = 20_000;

/** For the change that a direct one has collided with to reach all owners. */
const COLLIDED_MS = 50;

/** An attempt is decided within a phase or two. */
const FORGET_MS = 5_000;

/**
 * Keeps a write for an owner that is out of reach. Nobody may change the state's bytes. `loose`: it is not known to
 * be chosen. False: it cannot be kept.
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
  /** A quorum read; `found` is called only when there is an answer, and before `over`. */
  readonly read: (
    row: RowName,
    found: (version: Version, state: Uint8Array | undefined) => void,
    over: () => void,
  ) => void;
  /** Asks for the target's version of the row; undefined: it does not tell. */
  readonly versionAt: (target: MemberId, row: RowName, told: (version: Version | undefined) => void) => void;
  /** The target may lack rows of the slot, and no hint will bring them. */
  readonly giveUp: (target: MemberId, slot: number) => void;
  /** It is out of reach, and the slot moves to owners among which it is not. */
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
  /** By the ballot object, of which an attempt has one; in the order in which they came. */
  private readonly kept = new Map<Version, Missed>();
  private keptBytes = 0;
  private reads = 0;
  private readonly waiting: { readonly target: MemberId; readonly row: RowName }[] = [];
  /** The oldest first. */
  private readonly refusals: Refused[] = [];
  private asking = 0;

  constructor(options: MissedWritesOptions) {
    this.options = options;
  }

  /** Refusals of which it is not known yet whether they need a hint. */
  get pending(): number {
    return this.refusals.length + this.asking;
  }

  /** The target has refused a direct change that another owner took. */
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

  /** `target` missed this ACCEPT, whose attempt is not decided yet. */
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

  /** What was proposed under this ballot is chosen. */
  chosen(ballot: Version): void {
    if (this.kept.size === 0) return;
    const missed = this.kept.get(ballot);
    if (missed === undefined) return;
    this.drop(ballot, missed);
    const { row, value } = missed.request;
    for (const target of missed.targets) this.options.keepHint(target, row, ballot, kept(value));
  }

  /** `target` missed an ACCEPT of the row whose attempt is over. */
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

  /** `target` has an older version of a large collection than this one, which is chosen. */
  repair(target: MemberId, { row, ballot, value }: AcceptRequest<Uint8Array>): void {
    this.options.keepHint(target, row, ballot, kept(value));
  }

  /** Gives up what was never decided: some owners may have it, and others not. */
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
  }
}

/** The state that a hint keeps: a large collection only by name, since its delta is against one version. */
function kept(state: Uint8Array | undefined): Uint8Array | undefined {
  return isDelta(state) ? markerOf(state) : state;
}

function bytesOf(request: AcceptRequest<Uint8Array>): number {
  return request.row.length + (request.value?.length ?? 0);
}
