/**
 * The floors of slots, kept durably: see purge.ts. A slot is *fenced* when this node brings nothing up to there to its owners
 * any more; a floor is *agreed* when this node has made everything up to it durable, and *in force*
 * (`KeyspaceState.floors`) when all members have agreed. A fence is kept in memory only: what it holds back does not outlive
 * the process either.
 *
 * Durable value "slot-floors": `agreed, u64 BE for each slot | in force, likewise | the cluster's id`. In another cluster
 * they mean nothing.
 *
 * Invariant: no floor goes down within a cluster, and none is in force before it is durable.
 */

import { assert } from '../../util/assert.ts';
import { latin1 } from '../../util/bytes.ts';
import { readU64, writeU64 } from '../../cluster/big-endian.ts';
import type { DurableValues } from '../../cluster/durable-values.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { SlotRange } from '../owner/slot-list.ts';

const SLOT_FLOORS = 'slot-floors';
const BYTES = 8 * SLOT_COUNT;

export class SlotFloors {
  private readonly fences = new Float64Array(SLOT_COUNT);
  private readonly agreed = new Float64Array(SLOT_COUNT);
  private readonly inForce: Float64Array;
  /** Of these floors all members have agreed; they are in force once that is durable here. */
  private readonly confirmed = new Float64Array(SLOT_COUNT);
  private readonly values: DurableValues;
  private clusterId = '';

  /** `inForce`: filled by this. */
  constructor(options: { inForce: Float64Array; values: DurableValues }) {
    this.inForce = options.inForce;
    this.values = options.values;
  }

  /** This node belongs to this cluster now; undefined: to none. */
  follow(clusterId: string | undefined): void {
    if (clusterId === undefined || clusterId === this.clusterId) return;
    this.clusterId = clusterId;
    this.fences.fill(0);
    this.agreed.fill(0);
    this.confirmed.fill(0);
    this.inForce.fill(0);
    const value = this.values.getValue(SLOT_FLOORS);
    if (value === undefined || value.length < 2 * BYTES || latin1(value, 2 * BYTES) !== clusterId) return;
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      this.agreed[slot] = readU64(value, 8 * slot);
      this.confirmed[slot] = this.inForce[slot] = readU64(value, BYTES + 8 * slot);
    }
  }

  /** From now on this node brings the slots' owners nothing up to this stamp. */
  fence(slots: readonly SlotRange[], floor: number): void {
    raise(this.fences, slots, floor);
  }

  isFenced(slot: number, stamp: number): boolean {
    return stamp <= (this.fences[slot] as number);
  }

  hasAgreed(slots: readonly SlotRange[], floor: number): boolean {
    return slots.every(({ from, end }) => this.agreed.subarray(from, end).every((each) => each >= floor));
  }

  /** Everything up to this floor is durable here. */
  async agree(slots: readonly SlotRange[], floor: number): Promise<void> {
    raise(this.agreed, slots, floor);
    await this.write();
  }

  /** All members have agreed. False: this one has not, in all of the slots; nothing has changed. */
  async enforce(slots: readonly SlotRange[], floor: number): Promise<boolean> {
    if (!this.hasAgreed(slots, floor)) return false;
    const { clusterId } = this;
    raise(this.confirmed, slots, floor);
    await this.write();
    // A watermark of one cluster must not take effect in another that this node has joined meanwhile.
    if (this.clusterId !== clusterId) return false;
    raise(this.inForce, slots, floor);
    return true;
  }

  private async write(): Promise<void> {
    const value = new Uint8Array(2 * BYTES + this.clusterId.length);
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const agreed = this.agreed[slot] as number;
      const confirmed = this.confirmed[slot] as number;
      assert(confirmed <= agreed, 'a purge watermark was confirmed before this node agreed to it');
      assert((this.inForce[slot] as number) <= confirmed, 'a purge watermark took effect before it was confirmed');
      writeU64(value, 8 * slot, agreed);
      writeU64(value, BYTES + 8 * slot, confirmed);
    }
    value.set(Buffer.from(this.clusterId, 'latin1'), 2 * BYTES);
    await this.values.setValue(SLOT_FLOORS, value);
  }
}

function raise(floors: Float64Array, slots: readonly SlotRange[], floor: number): void {
  for (const { from, end } of slots) {
    for (let slot = from; slot < end; slot++) floors[slot] = Math.max(floors[slot] as number, floor);
  }
}
