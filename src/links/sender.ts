/**
 * Sends one peer the unsent rows of the slots that this node coordinates.
 *
 * ```
 * mark ─▶ due ─▶ read at quorum ─▶ ROWS ─▶ the peer's majority has merged it ─▶ clear the mark
 * ```
 * The marks in the rows are the only durable state. `due` merely saves reading their index while the link keeps up.
 * Whatever is not in memory, after an outage, a restart, a refusal or a change of coordinator, is found by a scan of
 * the index. New changes go first, so catching up does not delay them.
 *
 * Invariant: a row is in at most one batch at a time. Sending it twice would be harmless, but wasteful.
 */

import { isStorageError } from '../engine/engine-error.ts';
import { type Timer, tickEnd, stampMs } from '../env/env.ts';
import { WHOLE } from '../keyspace/linked/link-header.ts';
import { readUnsentKey } from '../keyspace/linked/link-index.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { msOfStamp } from '../keyspace/versions/hlc.ts';
import type { Part } from './linked-rows.ts';
import { maxOf, minOf } from '../util/arrays.ts';
import { latin1 } from '../util/bytes.ts';
import type { Channel } from './channel.ts';
import type { LinkDeps } from './link-deps.ts';
import { encodeRowsCall, readRowsAnswer } from './messages.ts';
import type { PeerConnection } from './peer-connection.ts';
import { assert } from '../util/assert.ts';

/** How long changes are collected. Writes to one row within this time, or within a round trip, are sent once. */
const GATHER_MS = 10;

/** The rows that are read together. Their sizes are not known before, so batches start small and grow while rows are. */
const FIRST_BATCH_ROWS = 16;
const MAX_BATCH_ROWS = 256;

/** A call ends after the row that reaches this size. */
const CALL_BYTES = 1024 * 1024;

/** No further batch starts while this much is unconfirmed. It is enough for 20,000 rows a second over 200 ms. */
const WINDOW_ROWS = 4_096;
const WINDOW_BYTES = 8 * 1024 * 1024;
const WINDOW_CALLS = 128;

/** The most rows that `sendNow` has unconfirmed, each in a call of its own. */
const MAX_URGENT = 1_024;

/** Beyond this many waiting rows, new marks are left to the next scan. */
const MAX_DUE = 16_384;

interface Outgoing extends Part {
  readonly row: RowName;
}

export class Sender {
  sentRows = 0;
  /** Why the peer has last refused a row, until everything is sent. */
  refusal: string | undefined = undefined;
  private readonly deps: LinkDeps;
  private readonly peer: CentreId;
  private readonly connection: PeerConnection;
  /** The rows that wait and those that are in a batch, each with the stamp of its oldest unsent change. */
  private readonly due = new Map<RowName, number>();
  private readonly inFlight = new Map<RowName, number>();
  private batchRows = FIRST_BATCH_ROWS;
  private bytesInFlight = 0;
  private callsInFlight = 0;
  private urgentRows = 0;
  /** The scan of the index, if one is running, and the last entry that it has read. */
  private scan: { after: Uint8Array | undefined } | undefined = undefined;
  /** The oldest stamp in the index at the last check, if it had rows that were not in memory. */
  private backlogSince = Infinity;
  private timer: Timer | undefined = undefined;
  private isPumping = false;

  constructor(deps: LinkDeps, peer: CentreId, connection: PeerConnection) {
    this.deps = deps;
    this.peer = peer;
    this.connection = connection;
  }

  get unsentRows(): number {
    return this.deps.unsent.count(this.peer, (slot) => this.sends(slot));
  }

  /** The age of the oldest change that the peer has not confirmed. Rows that a comparison has marked have no age. */
  get lagMs(): number {
    if (this.unsentRows === 0) return 0;
    const stamps = [this.backlogSince, ...this.inFlight.values(), ...this.due.values()];
    const oldest = minOf(stamps.filter((since) => since > WHOLE));
    return oldest === Infinity ? 0 : Math.max(0, stampMs(this.deps.server.env.clock) - msOfStamp(oldest));
  }

  marked(row: RowName, since: number): void {
    if (this.due.size < MAX_DUE && this.sends(slotOfRow(row))) this.due.set(row, since);
    this.wake();
  }

  /** Starts a scan if the index has rows that are not in memory. To be called periodically. */
  check(): void {
    const { unsentRows, due, inFlight } = this;
    if (unsentRows === 0) this.refusal = undefined;
    if (unsentRows <= due.size + inFlight.size) this.backlogSince = Infinity;
    else {
      this.scan ??= { after: undefined };
      void this.deps.unsent.oldest(this.peer).then((since) => (this.backlogSince = since), ignoreReadError);
    }
    this.wake();
  }

  /**
   * Sends a row at once, whichever node coordinates it. Resolves to true when the peer has every change that was made
   * before the call, and to false if an attempt fails.
   */
  async sendNow(row: RowName): Promise<boolean> {
    if (this.urgentRows >= MAX_URGENT) return false;
    this.urgentRows++;
    return await this.sendParts(row).finally(() => this.urgentRows--);
  }

  private async sendParts(row: RowName): Promise<boolean> {
    const { deps, peer } = this;
    for (let channel = this.connection.channel; channel !== undefined; channel = this.connection.channel) {
      const { agreed } = this;
      const part = await deps.rows.read(row, peer);
      if (typeof part !== 'object') return part === 'clean';
      if ((await this.send(channel, agreed, [{ ...part, row }])).length === 0) return false;
      const isCleared = await deps.rows.clear(row, peer, part.receipt);
      if (part.isLast || !isCleared) return part.isLast;
    }
    return false;
  }

  /** It must be taken before the rows are read (floor-core.ts). */
  private get agreed(): number {
    return this.deps.records.known?.progress.agreed ?? 0;
  }

  private wake(): void {
    if (this.timer !== undefined || this.isPumping || (this.due.size === 0 && this.scan === undefined)) return;
    this.timer = this.deps.server.env.timers.after(GATHER_MS, () => {
      this.timer = undefined;
      void this.pump();
    });
  }

  private sends(slot: number): boolean {
    const { site } = this.deps;
    return site.coordinatorOf(slot) === site.self;
  }

  private get hasRoom(): boolean {
    return this.inFlight.size < WINDOW_ROWS && this.bytesInFlight < WINDOW_BYTES && this.callsInFlight < WINDOW_CALLS;
  }

  /** Starts batches, without waiting for the peer's answers, until the window is full or too few rows are left. */
  private async pump(): Promise<void> {
    assert(!this.isPumping, 'one loop at a time starts the batches for a peer');
    this.isPumping = true;
    try {
      for (let channel = this.connection.channel; channel && this.hasRoom; channel = this.connection.channel) {
        const rows = this.takeDue();
        if (rows.length < this.batchRows) await this.takeScanned(rows);
        const isFull = rows.length === this.batchRows;
        await this.start(channel, rows);
        if (!isFull && this.scan === undefined) break;
        await tickEnd(this.deps.server.env.timers);
      }
    } finally {
      this.isPumping = false;
    }
    if (this.connection.channel !== undefined && this.hasRoom) this.wake();
  }

  private take(row: RowName, since: number): void {
    assert(!this.inFlight.has(row), 'a row is in at most one batch at a time');
    this.due.delete(row);
    this.inFlight.set(row, since);
  }

  private release(row: RowName): void {
    const wasInFlight = this.inFlight.delete(row);
    assert(wasInFlight, 'a row leaves its batch once');
  }

  private takeDue(): RowName[] {
    const { due, inFlight } = this;
    const rows: RowName[] = [];
    for (const [row, since] of due) {
      if (inFlight.has(row)) continue;
      this.take(row, since);
      if (rows.push(row) === this.batchRows) break;
    }
    return rows;
  }

  private async takeScanned(rows: RowName[]): Promise<void> {
    const { scan, inFlight } = this;
    if (scan === undefined) return;
    const most = this.batchRows - rows.length;
    const entries = (await this.deps.unsent.page(this.peer, scan.after, most).catch(ignoreReadError)) ?? [];
    scan.after = entries.at(-1);
    if (entries.length < most) this.scan = undefined;
    for (const entry of entries) {
      const { head, since } = readUnsentKey(entry);
      const row = latin1(head);
      if (inFlight.has(row) || !this.sends(slotOfRow(row))) continue;
      this.take(row, since);
      rows.push(row);
    }
  }

  /** Reads the rows, and starts the calls that carry them. */
  private async start(channel: Channel, rows: readonly RowName[]): Promise<void> {
    const { deps, peer, agreed } = this;
    const parts = await Promise.all(rows.map((row) => deps.rows.read(row, peer)));
    const largest = maxOf(
      parts.map((part) => (typeof part === 'object' ? part.payload.length : 0)),
      1,
    );
    this.batchRows = Math.min(2 * this.batchRows, MAX_BATCH_ROWS, Math.ceil(WINDOW_BYTES / largest));
    let call: Outgoing[] = [];
    let bytes = 0;
    for (const [i, row] of rows.entries()) {
      const part = parts[i];
      if (part === undefined || part === 'clean') this.release(row);
      else {
        call.push({ ...part, row });
        bytes += part.payload.length;
      }
      if (call.length > 0 && (bytes >= CALL_BYTES || i === rows.length - 1)) {
        void this.deliver(channel, agreed, call, bytes);
        call = [];
        bytes = 0;
      }
    }
  }

  private async deliver(channel: Channel, agreed: number, call: readonly Outgoing[], bytes: number): Promise<void> {
    const { deps, peer, inFlight } = this;
    this.bytesInFlight += bytes;
    this.callsInFlight++;
    const merged = await this.send(channel, agreed, call);
    const cleared = await Promise.all(merged.map(({ row, receipt }) => deps.rows.clear(row, peer, receipt)));
    for (const [i, { row, isLast }] of merged.entries()) {
      if (!isLast && cleared[i] === true) this.due.set(row, inFlight.get(row) as number);
    }
    for (const { row } of call) this.release(row);
    this.bytesInFlight -= bytes;
    this.callsInFlight--;
    assert(this.callsInFlight > 0 || this.bytesInFlight === 0, 'the window is empty when no call is in flight');
    this.wake();
  }

  /** Returns the rows that the peer has merged. The others keep their marks, and the next scan finds them. */
  private async send(channel: Channel, agreed: number, rows: readonly Outgoing[]): Promise<readonly Outgoing[]> {
    try {
      const call = encodeRowsCall({ beat: await this.deps.secure(), agreed, rows });
      const { beat, refused } = readRowsAnswer(await channel.call(call));
      this.deps.greetings.see(this.peer, beat);
      this.refusal = refused[0]?.reason ?? this.refusal;
      const left = new Set(refused.map(({ index }) => index));
      const merged = rows.filter((_, index) => !left.has(index));
      for (const { isLast } of merged) this.sentRows += Number(isLast);
      return merged;
    } catch (error) {
      this.connection.broken(channel, error);
      return [];
    }
  }
}

/** The engine reports its own failures, and the next check reads the index again. */
function ignoreReadError(error: unknown): undefined {
  if (!isStorageError(error)) throw error;
}
