/**
 * Tells all members of the long writes that are making progress at this node (docs/design/long-writes.md). They then leave
 * its locks alone, however old, and a write that has waited for one of its keys does not time out.
 *
 * A lost notice costs a retry or a timeout, never a guarantee: only the transaction record decides an outcome.
 */

import type { Peers } from '../cluster/peers.ts';
import { notice } from '../cluster/rpc.ts';
import { type Env, monotonicMs, type Timer } from '../env/env.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { type Version, versionText } from '../keyspace/versions/version.ts';
import { wire } from '../util/wire.ts';

interface Running extends Version {
  readonly slots: readonly number[];
}

export const RUNNING = notice({
  name: 'RUNNING',
  number: 72,
  since: 'next',
  route: "transaction's node → all",
  purpose: 'report that a long write is making progress, and in which slots',
  request: wire.struct<Running>({ stamp: wire.u64, actor: wire.u32, slots: wire.list(wire.u16) }),
});

/** The interval of the notices, unless that is more than a quarter of `request-timeout`. */
const NOTICE_MS = 500;

/** A lock outlives its deadline by this much after each notice. */
const SPARED_MS = 5_000;

/** An attempt of a transaction in parts. */
export interface OwnWrite {
  readonly id: Version;
  readonly slots: ReadonlySet<number>;
  /** When it last made progress, on the monotonic clock. */
  readonly progressMs: number;
}

export interface RunningWritesOptions {
  readonly env: Pick<Env, 'clock' | 'jobs'>;
  readonly peers: Pick<Peers, 'tell' | 'others'>;
  requestTimeoutMs(): number;
}

export class RunningWrites {
  private readonly options: RunningWritesOptions;
  /** With the time at which each was last reported, or began. */
  private readonly own = new Map<OwnWrite, number>();
  /** The last notice of each write, including this node's. */
  private readonly heard = new Map<string, { readonly atMs: number; readonly slots: ReadonlySet<number> }>();
  private timer: Timer | undefined = undefined;

  constructor(options: RunningWritesOptions) {
    this.options = options;
  }

  begin(write: OwnWrite): void {
    const { env } = this.options;
    this.own.set(write, this.nowMs());
    this.timer ??= env.jobs.every({ name: 'long-write-notice', intervalMs: this.intervalMs }, () => this.tellAll());
  }

  end(write: OwnWrite, hasFailed: boolean): void {
    // Its own notices must not keep a failed write trying for ever.
    if (this.own.delete(write) && hasFailed) this.heard.delete(versionText(write.id));
    if (this.own.size > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }

  hear(running: Running): void {
    const nowMs = this.nowMs();
    const keptMs = Math.max(SPARED_MS, 2 * this.options.requestTimeoutMs());
    for (const [id, { atMs }] of this.heard) if (nowMs - atMs > keptMs) this.heard.delete(id);
    this.heard.set(versionText(running), { atMs: nowMs, slots: new Set(running.slots) });
  }

  /** Whether the transaction with this id should keep its locks after their deadline. */
  isRunning(id: Version): boolean {
    return this.nowMs() - (this.heard.get(versionText(id))?.atMs ?? -Infinity) < SPARED_MS;
  }

  /** Whether a write of these rows, which has failed without effect, may have spent its time waiting for a long write. */
  hasDelayed(rows: Iterable<RowName>, deadlineMs: number): boolean {
    const timeoutMs = this.options.requestTimeoutMs();
    // One that fails early has another cause.
    if (deadlineMs - this.nowMs() > timeoutMs / 2) return false;
    const sinceMs = deadlineMs - timeoutMs;
    const recent = [...this.heard.values()].filter(({ atMs }) => atMs > sinceMs);
    if (recent.length === 0) return false;
    for (const row of rows) if (recent.some(({ slots }) => slots.has(slotOfRow(row)))) return true;
    return false;
  }

  private get intervalMs(): number {
    return Math.min(NOTICE_MS, Math.ceil(this.options.requestTimeoutMs() / 4));
  }

  private tellAll(): void {
    const { peers } = this.options;
    const nowMs = this.nowMs();
    for (const [write, sinceMs] of this.own) {
      if (nowMs - sinceMs < this.intervalMs / 2 || write.progressMs < sinceMs) continue;
      this.own.set(write, nowMs);
      const running = { ...write.id, slots: [...write.slots] };
      this.hear(running);
      for (const member of peers.others()) peers.tell(member, RUNNING, running);
    }
  }

  private nowMs(): number {
    return monotonicMs(this.options.env.clock);
  }
}
