/**
 * Hinted handoff (Dynamo 2007, section 4.6). This node stores a write that a replica has missed, and delivers it when
 * that replica, the *target*, is reachable again. A hint is delivered as an ordinary ACCEPT (register/acceptor.ts).
 *
 * Hints are stored in the engine under their target and row, so a newer hint replaces an older one. This core keeps an
 * index of them, and decides which are stored, dropped and delivered. A hint is *loose* if its version is not known to
 * be chosen. That is the case for an eventual write, of which the hint may be the only copy.
 *
 * This is a pure state machine: `step(event, nowMs)` returns effects, and hints.ts carries them out.
 *
 * Invariants:
 * - There is at most one hint for each target and row, and it has the newest version.
 * - The size of the hints is bounded, in total and for each target. Beyond that, new hints are refused, and the target
 *   is marked incomplete until anti-entropy has compared it. Refusing a hint loses no acknowledged write: a hint counts
 *   as an acknowledgement only at level `available`, and only if it was stored.
 * - Hints are delivered only to a reachable target, in the order in which they were stored, and a bounded number at a
 *   time.
 * - A hint is removed only when the target has its version or a newer one, or no longer owns the row. If the target no
 *   longer owns the row, the new replicas already have every chosen version, and a loose hint is first stored again for
 *   them. (When late-hints.ts has applied or discarded a hint, the shell reports the hint as accepted.)
 */

import { retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import { compareVersions, equalVersions, type Version } from '../../keyspace/versions/version.ts';

/**
 * Limits on the size of the stored hints, in total and for one replica. They leave room for a ten-minute outage under
 * 2,000 writes a second that are spread over 100,000 keys.
 */
const MAX_HINT_BYTES = 1024 * 1024 * 1024;
const MAX_TARGET_BYTES = 256 * 1024 * 1024;

/** The size of a hint besides its value: its key, its version and its entry in the index. */
export const HINT_OVERHEAD_BYTES = 200;

/** The most hints in flight to one replica. This many keep a LAN busy, and still leave room for client traffic. */
const DELIVERY_WINDOW = 64;

/**
 * Hints that have been sent stay at the front of a replica's delivery queue. They are cut off once there are this many.
 */
const QUEUE_SLACK = 8_192;

/**
 * Once a replica has refused this many hints in a row, for example because its disk is full, it is sent only one hint
 * in each retry interval.
 */
const MAX_REFUSALS = 16;

export type HintEvent =
  /** A write that `target` has missed. `bytes` is the size of the row's state. */
  | {
      readonly kind: 'keep';
      readonly target: MemberId;
      readonly row: RowName;
      readonly version: Version;
      readonly bytes: number;
      /** True if the version is not known to be chosen, so that the hint may be the only copy of the write. */
      readonly loose: boolean;
    }
  /** A hint that is already on disk. It is reported once, when the node starts. */
  | {
      readonly kind: 'found';
      readonly target: MemberId;
      readonly row: RowName;
      readonly version: Version;
      readonly bytes: number;
      readonly loose: boolean;
    }
  | { readonly kind: 'reachable'; readonly target: MemberId }
  | { readonly kind: 'unreachable'; readonly target: MemberId }
  /**
   * `target` has left the cluster, so its hints are deleted. A hint that may be the only copy of its write (`loose`)
   * must first have been stored for other replicas, by way of the event `displaced`.
   */
  | { readonly kind: 'gone'; readonly target: MemberId }
  /** The topology has changed, so `target` may have lost slots. `owns` says whether it is still a replica of a row. */
  | { readonly kind: 'displaced'; readonly target: MemberId; readonly owns: (row: RowName) => boolean }
  | {
      readonly kind: 'answer';
      readonly target: MemberId;
      readonly row: RowName;
      readonly version: Version;
      readonly answer: ReplicaAnswer<unknown>;
    }
  /** Anti-entropy has compared `target` with other replicas, which makes up for any hints that could not be stored. */
  | { readonly kind: 'repaired'; readonly target: MemberId }
  | { readonly kind: 'wake' };

export type HintEffect =
  /** Store this version of the row's state under (target, row). */
  | { readonly kind: 'store'; readonly target: MemberId; readonly row: RowName; readonly version: Version }
  /** Remove the hint stored under (target, row). */
  | { readonly kind: 'remove'; readonly target: MemberId; readonly row: RowName }
  /**
   * Send the stored hint to the replica `target` as an ACCEPT of this version. Then report the result in the event
   * `answer`, as `unable` if the replica did not respond.
   */
  | { readonly kind: 'deliver'; readonly target: MemberId; readonly row: RowName; readonly version: Version }
  /**
   * `target` is no longer a replica of the row, so store its hint again for the current replicas. Then report the
   * result in the event `answer`: `accepted`, or `unable` on failure.
   */
  | { readonly kind: 'redirect'; readonly target: MemberId; readonly row: RowName; readonly version: Version }
  /**
   * Make a no-op write of the row. This is needed when a replica lacks a hint's version but refuses the hint, because
   * it has promised a higher ballot. The replica may refuse the no-op write too, since after a restart its promises are
   * ahead of the clocks. So the hint is kept until the replica has that version or a newer one.
   */
  | { readonly kind: 'settle'; readonly row: RowName }
  /** There was no room to store a hint for `target`, so anti-entropy must repair that replica when it is back. */
  | { readonly kind: 'incomplete'; readonly target: MemberId };

interface Hint {
  readonly row: RowName;
  version: Version;
  bytes: number;
  loose: boolean;
  state: 'queued' | 'sent' | 'backoff';
}

interface Target {
  readonly hints: Map<RowName, Hint>;
  /** The rows to deliver, in order, from index `first` on. Some of their hints may have been removed already. */
  queue: RowName[];
  first: number;
  bytes: number;
  /** The number of hints whose version is not known to be chosen, so that each may be the only copy of its write. */
  loose: number;
  sent: number;
  /**
   * How many consecutive hints the replica has refused. Once this reaches `MAX_REFUSALS`, the replica is sent no hint
   * before `backoffUntilMs`.
   */
  refusals: number;
  backoffUntilMs: number;
  reachable: boolean;
  incomplete: boolean;
}

export interface HintLimits {
  readonly maxBytes: number;
  readonly maxTargetBytes: number;
  readonly window: number;
  readonly retryMs: number;
}

const DEFAULT_LIMITS: HintLimits = {
  maxBytes: MAX_HINT_BYTES,
  maxTargetBytes: MAX_TARGET_BYTES,
  window: DELIVERY_WINDOW,
  retryMs: retryMs.OUTAGE,
};

export class HintCore {
  private readonly limits: HintLimits;
  private readonly targets = new Map<MemberId, Target>();
  private readonly alarms = new DueHeap<{ target: MemberId; row: RowName }>();
  private allBytes = 0;
  private effects: HintEffect[] = [];

  constructor(limits: Partial<HintLimits> = {}) {
    this.limits = { ...DEFAULT_LIMITS, ...limits };
  }

  get wakeAtMs(): number {
    return this.alarms.nextMs;
  }

  get bytes(): number {
    return this.allBytes;
  }

  /** Returns the number of hints stored for the replica `target`. */
  count(target: MemberId): number {
    return this.targets.get(target)?.hints.size ?? 0;
  }

  /**
   * Returns how many of the hints for `target` may be the only copy of their write, because their version is not known
   * to be chosen.
   */
  looseCount(target: MemberId): number {
    return this.targets.get(target)?.loose ?? 0;
  }

  /** Returns whether any hint, for any target, satisfies the predicate. */
  some(is: (row: RowName, version: Version) => boolean): boolean {
    for (const { hints } of this.targets.values()) {
      for (const { row, version } of hints.values()) if (is(row, version)) return true;
    }
    return false;
  }

  /** Returns whether the target is reachable but keeps refusing hints. */
  isRefusing(target: MemberId): boolean {
    return (this.targets.get(target)?.refusals ?? 0) >= MAX_REFUSALS;
  }

  /** Returns how many hints for `target` are being delivered, or are being stored again for other replicas. */
  onTheWay(target: MemberId): number {
    return this.targets.get(target)?.sent ?? 0;
  }

  /** Returns whether a hint with this version of the row, or a newer one, is stored for `target`. */
  isKept(target: MemberId, row: RowName, version: Version): boolean {
    const hint = this.targets.get(target)?.hints.get(row);
    return hint !== undefined && compareVersions(hint.version, version) >= 0;
  }

  /**
   * Returns the version of the hint for `target` and `row` if that version is not known to be chosen, as with an
   * eventual write. Returns undefined for any other hint, or if there is none.
   */
  looseVersion(target: MemberId, row: RowName): Version | undefined {
    const hint = this.targets.get(target)?.hints.get(row);
    return hint?.loose === true ? hint.version : undefined;
  }

  /**
   * Returns false if a hint for `target` could not be stored for lack of room, and anti-entropy has not compared that
   * replica since.
   */
  isComplete(target: MemberId): boolean {
    return this.targets.get(target)?.incomplete !== true;
  }

  step(event: HintEvent, nowMs: number): HintEffect[] {
    switch (event.kind) {
      case 'keep':
      case 'found':
        this.keep(event.target, event, event.kind === 'keep', nowMs);
        break;
      case 'reachable':
        this.targetOf(event.target).reachable = true;
        this.deliver(event.target, nowMs);
        break;
      case 'unreachable':
        this.targetOf(event.target).reachable = false;
        break;
      case 'gone':
        this.forget(event.target);
        break;
      case 'displaced':
        this.displace(event.target, event.owns);
        break;
      case 'answer':
        this.answered(event.target, event.row, event.version, event.answer, nowMs);
        break;
      case 'repaired':
        this.targetOf(event.target).incomplete = false;
        break;
      case 'wake':
        this.wake(nowMs);
        break;
    }
    const effects = this.effects;
    this.effects = [];
    return effects;
  }

  private keep(
    id: MemberId,
    write: { row: RowName; version: Version; bytes: number; loose: boolean },
    isNew: boolean,
    nowMs: number,
  ): void {
    const target = this.targetOf(id);
    const { row, version, loose } = write;
    const bytes = write.bytes + HINT_OVERHEAD_BYTES;
    const before = target.hints.get(row);
    if (before !== undefined && compareVersions(before.version, version) >= 0) return;
    const more = bytes - (before?.bytes ?? 0);
    if (target.bytes + more > this.limits.maxTargetBytes || this.allBytes + more > this.limits.maxBytes) {
      if (!target.incomplete) this.effects.push({ kind: 'incomplete', target: id });
      target.incomplete = true;
      return;
    }
    target.bytes += more;
    this.allBytes += more;
    target.loose += Number(loose) - Number(before?.loose ?? false);
    if (before === undefined) {
      target.hints.set(row, { row, version, bytes, loose, state: 'queued' });
      target.queue.push(row);
    } else {
      before.version = version;
      before.bytes = bytes;
      before.loose = loose;
    }
    if (isNew) this.effects.push({ kind: 'store', target: id, row, version });
    this.deliver(id, nowMs);
  }

  private deliver(id: MemberId, nowMs: number): void {
    const target = this.targetOf(id);
    const isRefusing = this.isRefusing(id);
    if (isRefusing && nowMs < target.backoffUntilMs) return;
    const window = isRefusing ? 1 : this.limits.window;
    while (target.reachable && target.sent < window && target.first < target.queue.length) {
      const hint = target.hints.get(target.queue[target.first++] as RowName);
      if (hint?.state !== 'queued') continue;
      hint.state = 'sent';
      target.sent++;
      this.effects.push({ kind: 'deliver', target: id, row: hint.row, version: hint.version });
    }
    // Remove the sent entries from the front of the queue. That copies the rest, so it is done only occasionally.
    if (target.first < QUEUE_SLACK && target.first < target.queue.length) return;
    target.queue = target.queue.slice(target.first);
    target.first = 0;
  }

  private displace(id: MemberId, owns: (row: RowName) => boolean): void {
    const target = this.targets.get(id);
    if (target === undefined || target.loose === 0) return;
    for (const hint of target.hints.values()) {
      if (target.sent >= this.limits.window) break;
      if (!hint.loose || hint.state === 'sent' || owns(hint.row)) continue;
      hint.state = 'sent';
      target.sent++;
      this.effects.push({ kind: 'redirect', target: id, row: hint.row, version: hint.version });
    }
  }

  private answered(id: MemberId, row: RowName, version: Version, answer: ReplicaAnswer<unknown>, nowMs: number): void {
    const target = this.targetOf(id);
    const hint = target.hints.get(row);
    if (hint?.state !== 'sent') return;
    assert(target.sent > 0 && target.sent <= this.limits.window, 'the number of hints in flight is out of range');
    target.sent--;
    const isSame = equalVersions(hint.version, version);
    const lacks = answer.kind === 'conflict' && compareVersions(answer.held, version) < 0;
    if (lacks) this.effects.push({ kind: 'settle', row });
    if (answer.kind === 'accepted' || answer.kind === 'conflict') target.refusals = 0;
    if (!lacks && (answer.kind === 'accepted' || answer.kind === 'conflict')) {
      if (isSame) this.remove(id, target, hint);
      else {
        // A newer version of the row was stored while the older one was in flight.
        hint.state = 'queued';
        target.queue.push(row);
      }
    } else {
      if (answer.kind === 'unsent') target.reachable = false;
      if (answer.kind === 'unable') target.refusals++;
      hint.state = 'backoff';
      target.backoffUntilMs = nowMs + this.limits.retryMs;
      this.alarms.add(target.backoffUntilMs, { target: id, row });
    }
    this.deliver(id, nowMs);
  }

  private wake(nowMs: number): void {
    for (;;) {
      const due = this.alarms.take(nowMs);
      if (due === undefined) return;
      const target = this.targets.get(due.target);
      const hint = target?.hints.get(due.row);
      if (target === undefined || hint?.state !== 'backoff') continue;
      hint.state = 'queued';
      target.queue.push(due.row);
      this.deliver(due.target, nowMs);
    }
  }

  private remove(id: MemberId, target: Target, hint: Hint): void {
    target.hints.delete(hint.row);
    target.loose -= Number(hint.loose);
    target.bytes -= hint.bytes;
    this.allBytes -= hint.bytes;
    assert(target.hints.size > 0 || (target.bytes === 0 && target.loose === 0), 'the totals of hints are inconsistent');
    this.effects.push({ kind: 'remove', target: id, row: hint.row });
  }

  private forget(id: MemberId): void {
    const target = this.targets.get(id);
    if (target === undefined) return;
    for (const hint of target.hints.values()) this.remove(id, target, hint);
    this.targets.delete(id);
  }

  private targetOf(id: MemberId): Target {
    let target = this.targets.get(id);
    if (target === undefined) {
      target = {
        hints: new Map(),
        queue: [],
        first: 0,
        bytes: 0,
        loose: 0,
        sent: 0,
        refusals: 0,
        backoffUntilMs: 0,
        reachable: false,
        incomplete: false,
      };
      this.targets.set(id, target);
    }
    return target;
  }
}
