/**
 * Estimates how many bytes a move of each slot would copy. One replica of each slot is asked. It knows the number of
 * keys in the slot, and measures a sample of its keys. The bus method is SLOT_SIZES, big-endian:
 *
 * ```
 * request  slots, as in replica/slot-list.ts
 * answer   u64 mean bytes of a key | u32 keys, for each slot
 * ```
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { tickEnd } from '../../env/env.ts';
import type { Replica } from '../replica/replica.ts';
import { ANY_DATABASE, slotRanges, wireSlots, type SlotRange, slotsIn } from '../replica/slot-list.ts';
import { listRows, type WalkDeps } from '../replica/slot-walk.ts';
import { heldAfterLoad, movedBytes } from './chosen-copies.ts';
import { priority } from '../../cluster/frame.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** A replica samples the first `SAMPLE_ROWS` keys of `SAMPLE_SLOTS` slots, but stops after reading `SAMPLE_BYTES`. */
const SAMPLE_SLOTS = 64;
const SAMPLE_ROWS = 8;
const SAMPLE_BYTES = 16 * 1024 * 1024;

const TIMEOUT_MS = 2_000;

export const SLOT_SIZES = method({
  name: 'SLOT_SIZES',
  number: 105,
  since: '9acbb08',
  needs: 'steering',
  route: "rebalancer or client's node → replicas",
  purpose: 'estimate the bytes in each slot',
  priority: priority.REPAIR,
  timeoutMs: TIMEOUT_MS,
  request: wireSlots,
  answer: wire.struct({ meanKeyBytes: wire.u64, counts: wire.repeated(wire.u32) }),
});

export interface SlotSizesOptions extends WalkDeps {
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'supports'>;
  readonly replica: Pick<Replica, 'held' | 'load'>;
  readonly peers: Pick<Peers, 'ask'>;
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

  /** Answers SLOT_SIZES. Never rejects. */
  async answer(ranges: readonly SlotRange[]): Promise<{ meanKeyBytes: number; counts: number[] }> {
    const slots = slotsIn(ranges);
    const counts = slots.map((slot) => this.options.state.counts.ofSlot(slot));
    return { meanKeyBytes: await this.meanKeyBytes(slots, counts), counts };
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
  private async sizesAt(member: MemberId, slots: readonly number[]): Promise<number[]> {
    if (slots.length === 0) return [];
    const sizes = await this.options.peers.ask(member, SLOT_SIZES, slotRanges(slots));
    return sizes?.counts.length === slots.length ? sizes.counts.map((count) => count * sizes.meanKeyBytes) : [];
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
        if (!isStorageError(error)) throw error;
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
