/**
 * Estimates how many bytes a move of each slot would copy. One replica of each slot is asked. It knows the number of
 * keys in the slot, and measures a sample of its keys. The bus method is SLOT_SIZES, big-endian:
 *
 * ```
 * request  slots, as in replica/slot-list.ts
 * answer   u64 mean bytes of a key | u32 keys, for each slot
 * ```
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { tickEnd } from '../../env/env.ts';
import type { Replica } from '../replica/replica.ts';
import { ANY_DATABASE, readSlots, slotRanges, writeSlots } from '../replica/slot-list.ts';
import { listRows, type WalkDeps } from '../replica/slot-walk.ts';
import { heldAfterLoad, movedBytes } from './chosen-copies.ts';
import type { SlotMoveDeps } from './slot-move.ts';

/** A replica samples the first `SAMPLE_ROWS` keys of `SAMPLE_SLOTS` slots, but stops after reading `SAMPLE_BYTES`. */
const SAMPLE_SLOTS = 64;
const SAMPLE_ROWS = 8;
const SAMPLE_BYTES = 16 * 1024 * 1024;

const TIMEOUT_MS = 2_000;

export interface SlotSizesOptions extends WalkDeps {
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'supports'>;
  readonly replica: Pick<Replica, 'held' | 'load'>;
  readonly ask: SlotMoveDeps['ask'];
}

export class SlotSizes {
  private readonly options: SlotSizesOptions;

  constructor(options: SlotSizesOptions) {
    this.options = options;
  }

  /**
   * Returns the bytes of one replica of each slot. A slot for which no replica answers gets the mean of the others. The
   * result is empty if none answers at all.
   */
  async measure(): Promise<Float64Array> {
    const bytes = new Float64Array(SLOT_COUNT).fill(Number.NaN);
    const asks = [...this.slotsByReplica()].map(async ([member, slots]) => {
      (await this.sizesAt(member, slots)).forEach((size, i) => (bytes[slots[i] as number] = size));
    });
    await Promise.all(asks);
    const known = bytes.filter((size) => !Number.isNaN(size));
    if (known.length === 0) return known;
    const mean = known.reduce((sum, size) => sum + size, 0) / known.length;
    return bytes.map((size) => (Number.isNaN(size) ? mean : size));
  }

  /** Answers SLOT_SIZES. Throws `DamagedError` at once if the request is malformed, and never rejects. */
  answer(payload: Uint8Array): Promise<Uint8Array> {
    const reader = new ByteReader(payload);
    const slots: number[] = [];
    for (const { from, end } of readSlots(reader)) for (let slot = from; slot < end; slot++) slots.push(slot);
    reader.finish();
    const counts = slots.map((slot) => this.options.state.counts.ofSlot(slot));
    return this.meanKeyBytes(slots, counts).then((mean) => {
      const writer = new ByteWriter().u64(mean);
      for (const count of counts) writer.u32(count);
      return writer.finish();
    });
  }

  private slotsByReplica(): Map<MemberId, number[]> {
    const { view } = this.options;
    const able = (view.topology?.members ?? []).filter(({ id }) => view.isHealthy(id) && view.supports(id, 'steering'));
    const slotsOf = new Map(able.map(({ id }): [MemberId, number[]] => [id, []]));
    view.topology?.slots.forEach(({ replicas }, slot) => {
      slotsOf.get(replicas.current.find((id) => slotsOf.has(id)) ?? 0)?.push(slot);
    });
    return slotsOf;
  }

  /** Resolves to an empty list if the member gives no valid answer. */
  private sizesAt(member: MemberId, slots: readonly number[]): Promise<number[]> {
    const { view, ask } = this.options;
    if (slots.length === 0) return Promise.resolve([]);
    const writer = new ByteWriter();
    writeSlots(writer, slotRanges(slots));
    const payload = writer.finish();
    if (member === view.self) return this.answer(payload).then((answer) => sizesIn(answer, slots));
    const request = { method: busMethod.SLOT_SIZES, payload, epoch: view.topology?.epoch ?? 0, timeoutMs: TIMEOUT_MS };
    return new Promise((resolve) => ask(member, request, (answer) => resolve(answer ? sizesIn(answer, slots) : [])));
  }

  /** Samples slots at even distances in the sequence of all keys, so that a slot with more keys is more likely. */
  private async meanKeyBytes(slots: readonly number[], counts: readonly number[]): Promise<number> {
    const distance = counts.reduce((sum, count) => sum + count, 0) / SAMPLE_SLOTS;
    const sample = { rows: 0, bytes: 0, read: 0 };
    let ahead = distance / 2;
    for (let i = 0; i < slots.length; i++) {
      ahead -= counts[i] as number;
      if (ahead >= 0) continue;
      if (sample.read >= SAMPLE_BYTES || this.options.store.refusal?.code === 'closing') break;
      ahead = distance + (ahead % distance);
      try {
        await this.sampleSlot(slots[i] as number, sample);
      } catch (error) {
        if (!(error instanceof EngineError)) throw error;
        break;
      }
      await tickEnd(this.options.timers);
    }
    return Math.round(sample.bytes / Math.max(1, sample.rows));
  }

  private async sampleSlot(slot: number, sample: { rows: number; bytes: number; read: number }): Promise<void> {
    const slots = [{ from: slot, end: slot + 1 }];
    const request = { slots, database: ANY_DATABASE, deleted: false, limit: SAMPLE_ROWS, after: undefined };
    for (const { name } of (await listRows(this.options, request)).rows) {
      const state = (await heldAfterLoad(this.options.replica, name))?.value;
      if (state === undefined) continue;
      sample.rows++;
      sample.bytes += movedBytes(name, state);
      sample.read += state.length;
    }
  }
}

function sizesIn(answer: Uint8Array, slots: readonly number[]): number[] {
  try {
    const reader = new ByteReader(answer);
    const mean = reader.u64();
    return slots.map(() => mean * reader.u32());
  } catch (error) {
    if (error instanceof DamagedError) return [];
    throw error;
  }
}
