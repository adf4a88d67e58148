/**
 * Stores the purge watermark (`floor`) of each slot: the timestamp at or below which the slot's tombstones are removed
 * (purge.ts). A watermark passes through these stages:
 *
 * - *fenced*: this node stores no new hint at or below the watermark. The fence is kept only in memory. It guards
 *   against hints from writes that are still in flight, and those writes do not survive a restart either.
 * - *agreed*: this node has made all its rows at or below the watermark durable.
 * - *confirmed*: all members have agreed.
 * - *in force*: the confirmation is durable here, and `KeyspaceState.floors` has the watermark.
 *
 * The durable value "slot-floors" is `agreed, u64 BE for each slot | confirmed, likewise | cluster id`. A value with
 * the id of another cluster is ignored.
 *
 * Invariants: within one cluster, a watermark never decreases. In force ≤ confirmed ≤ agreed.
 */

import { assert } from '../../util/assert.ts';
import { latin1 } from '../../util/bytes.ts';
import { SharedWrite } from '../../util/shared-write.ts';
import { readU64, writeU64 } from '../../util/big-endian.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import { Lifetime } from '../../background/lifetime.ts';

const SLOT_FLOORS = 'slot-floors';
const BYTES = 8 * SLOT_COUNT;

export class PurgeWatermarks {
  private readonly fences = new Float64Array(SLOT_COUNT);
  private readonly agreed = new Float64Array(SLOT_COUNT);
  private readonly inForce: Float64Array;
  /** Each slot's purge watermark to which all members have agreed. It comes into force once it is durable here. */
  private readonly confirmed = new Float64Array(SLOT_COUNT);
  private readonly values: DurableValues;
  /** A purge sends one request for each replica set, and a large cluster has hundreds of them at each node. */
  private readonly writes = new SharedWrite(() => this.write());
  private clusterId = '';
  private readonly life = new Lifetime();

  /**
   * `inForce` holds the purge watermark in effect for each slot. The caller shares the array, and this class updates it
   * in place.
   */
  constructor(options: { inForce: Float64Array; values: DurableValues }) {
    this.inForce = options.inForce;
    this.values = options.values;
  }

  /**
   * Loads the purge watermarks when this node's cluster changes. `clusterId` is undefined while the node is in no
   * cluster.
   */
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

  /** Makes this node stop storing hints for these slots whose timestamp is at or below the purge watermark `floor`. */
  fence(slots: readonly SlotRange[], floor: number): void {
    raise(this.fences, slots, floor);
  }

  isFenced(slot: number, stamp: number): boolean {
    return stamp <= (this.fences[slot] as number);
  }

  hasAgreed(slots: readonly SlotRange[], floor: number): boolean {
    return slots.every(({ from, end }) => this.agreed.subarray(from, end).every((each) => each >= floor));
  }

  isUnfinished(slot: number): boolean {
    return (this.agreed[slot] as number) > (this.inForce[slot] as number);
  }

  /** Records that all rows of these slots at or below the purge watermark `floor` are durable at this node. */
  async agree(slots: readonly SlotRange[], floor: number): Promise<void> {
    raise(this.agreed, slots, floor);
    await this.writes.request();
  }

  /**
   * Stores the purge watermark `floor` durably and then puts it into effect. All members must have agreed to it.
   * Returns false if this node has no record of having agreed.
   */
  async enforce(slots: readonly SlotRange[], floor: number): Promise<boolean> {
    if (this.life.isOver || !this.hasAgreed(slots, floor)) return false;
    const { clusterId } = this;
    raise(this.confirmed, slots, floor);
    await this.writes.request();
    // This node may have joined another cluster during the write. The old cluster's watermark must not apply there.
    if (this.clusterId !== clusterId) return false;
    raise(this.inForce, slots, floor);
    return true;
  }

  /** Takes no further watermark. Returns the slots whose watermark may be higher at the next start than it is now. */
  close(): number[] {
    this.life.end();
    return [...this.confirmed.keys()].filter((slot) => this.confirmed[slot] !== this.inForce[slot]);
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
