/**
 * Learns which rows other members write (change-feed.ts), for client-side caching (CLIENT TRACKING).
 *
 * Why no change is missed: a value returned by a quorum read can only be overwritten by a majority of the row's owners.
 * That majority includes an owner that was asked by the read, and which accepts the new value after it has answered. It
 * reports the change, since this node follows every member that it can read from. When a member starts or stops
 * reporting, or a notice is missing, a change may have been missed; then clients are told to forget everything
 * (`anyChanged`). This is repeated every `DOUBT_MS` while a member is unreachable for this node, since others may still
 * reach it.
 *
 * Several owners report the same change. If this node owns the row too, those reports are dropped once its own copy has
 * the version, because later reads return at least that version.
 *
 * ```
 * silent ── answer to FOLLOW ─▶ reporting ── no answer for TRUST_MS ─▶ silent
 *                                  └── a notice is missing ─▶ reporting          each arrow: anyChanged
 * ```
 */

import { latin1 } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import { sleep, type Timer, type Timers } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/** How often the leases are renewed. */
const ASK_MS = 1_000;

/** How long a member is trusted to report, from when it was asked. */
const TRUST_MS = 3_000;

/** How long members report without being asked again; longer than they are trusted. */
const LEASE_MS = 10_000;

/** How often everything is invalidated while a member is unreachable. */
const DOUBT_MS = 30_000;

/** A flush is reported slot by slot, so reports that any row may have changed are collected for this long. */
const GATHER_MS = 20;

/** Length of an answer to FOLLOW. */
const ANSWER_BYTES = 16;

/** Limit of remembered versions of this node's own copies; they are kept for a second or two. */
const MAX_OWN = 100_000;

export interface ChangeFollowerDeps {
  readonly timers: Pick<Timers, 'after' | 'every'>;
  /** Of the monotonic clock. */
  nowMs(): number;
  /** The other members, as the bus names them. */
  members(): readonly string[];
  /** Calls `answered(undefined)` if there is no answer in time. */
  ask(name: string, method: number, payload: Uint8Array, answered: (answer: Uint8Array | undefined) => void): void;
  /** Starts or stops the reports of this node's own feed. */
  followSelf(follows: boolean): void;
  changed(row: RowName): void;
  /** Any row may have changed. */
  anyChanged(): void;
}

/** A member that reports. */
interface Source {
  feed: number;
  /** Number of the next notice. */
  next: number;
  /** Notices that it had sent by its last answer. */
  sent: number;
  trustedUntilMs: number;
}

export class ChangeFollower {
  private readonly deps: ChangeFollowerDeps;
  private readonly sources = new Map<string, Source>();
  /** Versions written to this node's own copies, since the last renewal and between the two before. */
  private own = new Map<RowName, Version>();
  private ownBefore = new Map<RowName, Version>();
  private timer: Timer | undefined = undefined;
  private started: Promise<void> | undefined = undefined;
  private isDoubtful = false;
  private doubtedAtMs = 0;

  constructor(deps: ChangeFollowerDeps) {
    this.deps = deps;
  }

  /**
   * Follows from now on. Settles once all members have answered or timed out, and clients know what that invalidates;
   * called again, it settles with the first call.
   */
  start(): Promise<void> {
    this.started ??= this.begin();
    return this.started;
  }

  private async begin(): Promise<void> {
    this.timer = this.deps.timers.every(ASK_MS, () => void this.askAll());
    this.deps.followSelf(true);
    await this.askAll();
    if (this.isDoubtful) await sleep(this.deps.timers, GATHER_MS);
  }

  stop(): void {
    if (this.timer === undefined) return;
    this.timer.cancel();
    this.timer = undefined;
    this.started = undefined;
    this.sources.clear();
    this.own.clear();
    this.ownBefore.clear();
    this.deps.followSelf(false);
  }

  /** Handles the notice ROWS_WRITTEN. Throws `DamagedError`. */
  onWritten(from: string, payload: Uint8Array): void {
    if (this.timer === undefined) return;
    const reader = new ByteReader(payload);
    const feed = reader.u64();
    const number = reader.u64();
    const source = this.sources.get(from);
    if (source === undefined || source.feed !== feed || source.next !== number) {
      const trustedUntilMs = source?.trustedUntilMs ?? this.deps.nowMs() + TRUST_MS;
      this.sources.set(from, { feed, next: number + 1, sent: 0, trustedUntilMs });
      this.doubt();
    } else source.next = number + 1;
    this.read(reader, (row, version) => {
      const known = this.own.get(row) ?? this.ownBefore.get(row);
      if (known === undefined || compareVersions(known, version) < 0) this.deps.changed(row);
    });
  }

  /** This node has written a row itself; `undefined`: a flush. */
  onOwn(row: RowName | undefined, version: Version): void {
    if (row === undefined) this.doubt();
    else {
      if (this.own.size >= MAX_OWN) this.turnOwn();
      this.own.set(row, version);
      this.deps.changed(row);
    }
  }

  private read(reader: ByteReader, visit: (row: RowName, version: Version) => void): void {
    if (reader.u8() !== 0) this.doubt();
    while (reader.left > 0) {
      const version = { stamp: reader.u64(), actor: reader.u32() };
      visit(latin1(reader.block()), version);
    }
  }

  private turnOwn(): void {
    this.ownBefore = this.own;
    this.own = new Map();
  }

  /** Renews all leases, and drops members that have not answered for too long. */
  private async askAll(): Promise<void> {
    const { deps, sources } = this;
    this.turnOwn();
    const nowMs = deps.nowMs();
    const members = new Set(deps.members());
    for (const [name, { trustedUntilMs }] of sources) {
      if (trustedUntilMs >= nowMs && members.has(name)) continue;
      sources.delete(name);
      this.doubt();
    }
    if (sources.size < members.size && nowMs - this.doubtedAtMs >= DOUBT_MS) this.doubt();
    const request = new ByteWriter().u32(LEASE_MS).finish();
    await Promise.all(
      [...members].map(
        (name) =>
          new Promise<void>((resolve) => {
            deps.ask(name, busMethod.FOLLOW, request, (answer) => {
              if (answer?.length === ANSWER_BYTES && this.timer !== undefined) this.answered(name, answer, nowMs);
              resolve();
            });
          }),
      ),
    );
  }

  private answered(name: string, answer: Uint8Array, askedAtMs: number): void {
    const reader = new ByteReader(answer);
    const feed = reader.u64();
    const sent = reader.u64();
    const trustedUntilMs = askedAtMs + TRUST_MS;
    const source = this.sources.get(name);
    if (source === undefined || source.feed !== feed) {
      this.sources.set(name, { feed, next: sent, sent, trustedUntilMs });
      this.doubt();
      return;
    }
    // What it had sent before its last answer has arrived by now, or never will.
    if (source.next < source.sent) {
      source.next = sent;
      this.doubt();
    }
    source.sent = sent;
    source.trustedUntilMs = trustedUntilMs;
  }

  private doubt(): void {
    if (this.isDoubtful) return;
    this.isDoubtful = true;
    this.deps.timers.after(GATHER_MS, () => {
      this.isDoubtful = false;
      this.doubtedAtMs = this.deps.nowMs();
      if (this.timer !== undefined) this.deps.anyChanged();
    });
  }
}
