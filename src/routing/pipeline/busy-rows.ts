/**
 * The rows that this node keeps out of its batches for a while, because a replica has found them busy. Their commands take
 * their usual route, so the writes of all nodes meet at the row's coordinator, which combines them.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';

/** The first pause also lasts this many times as long as the batch took to find the row busy. */
const BATCH_FACTOR = 4;
const MIN_PAUSE_MS = 20;

/** The pause doubles up to this while the row stays busy. */
const MAX_PAUSE_MS = 1_000;

/** For this long after its pause, a row is expected to be busy again. */
const SUSPECT_MS = 10_000;

const MAX_ROWS = 10_000;

export class BusyRows {
  private readonly pauses = new Map<RowName, { readonly untilMs: number; readonly ms: number }>();
  private lastUntilMs = Number.NEGATIVE_INFINITY;

  has(row: RowName, nowMs: number): boolean {
    return nowMs < this.lastUntilMs && nowMs < (this.pauses.get(row)?.untilMs ?? nowMs);
  }

  /** Whether one of these commands has a row that was busy not long ago. */
  suspects(commands: readonly { readonly rows: readonly RowName[] }[], nowMs: number): boolean {
    const thenMs = nowMs - SUSPECT_MS;
    return thenMs < this.lastUntilMs && commands.some(({ rows }) => rows.some((row) => this.has(row, thenMs)));
  }

  note(row: RowName, batchMs: number, nowMs: number): void {
    const { pauses } = this;
    if (this.has(row, nowMs)) return;
    const last = pauses.get(row);
    const isStillBusy = last !== undefined && nowMs < last.untilMs + last.ms;
    const ms = Math.min(MAX_PAUSE_MS, isStillBusy ? 2 * last.ms : MIN_PAUSE_MS + BATCH_FACTOR * batchMs);
    if (pauses.size >= MAX_ROWS) pauses.clear();
    pauses.set(row, { untilMs: nowMs + ms, ms });
    this.lastUntilMs = Math.max(this.lastUntilMs, nowMs + ms);
  }
}
