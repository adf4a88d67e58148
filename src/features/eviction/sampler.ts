/**
 * Samples the evictable rows of this node. Like the hand of a clock, it moves through the heads of all slots and starts
 * over. Slots are hash values, so neighbouring heads are a fair sample, and reading them is sequential.
 *
 * A slot in which a whole pass found nothing evictable is *barren*, and is skipped until an evictable row is written
 * to it. So a node that is full of durable keys does not scan them again and again.
 */

import { type Bytes, copyOf, latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Cursor, lookup, type Store } from '../../engine/store.ts';
import { type Timers, tickEnd } from '../../env/env.ts';
import { Head, readHead, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import {
  databaseEnd,
  databaseOfHead,
  databaseStart,
  headEnd,
  headKey,
  keyOfHead,
  rowEnd,
  slotOfHead,
} from '../../keyspace/rows/row-key.ts';
import type { Evictable } from './evictable.ts';

/** A record costs one unit of work, and so does this much of a value, since it shares its block with the head. */
const BYTES_PER_UNIT = 1_024;

/** The work of one tick, which takes about a millisecond. */
const WORK_PER_TICK = 400;

/**
 * After this much work a sample ends with what it has, so that writes do not wait long if values are large or few keys
 * are evictable.
 */
const MAX_WORK = 8_000;

/** After stepping over this many cells of one row, the scan seeks to the next row. */
const CELLS_STEPPED = 2;

const END = databaseStart(SLOT_COUNT, 0);

export interface SamplerDeps {
  readonly timers: Pick<Timers, 'atTickEnd'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  /** Whether this node is a replica of the slot. Evicting the rows of another slot would free nothing here. */
  owns(slot: number): boolean;
}

/** Receives an evictable row. The key and the head are valid only during the call. */
export type SampleVisitor = (key: Bytes, head: Head) => void;

export class Sampler {
  readonly rule: Evictable;
  private readonly deps: SamplerDeps;
  private readonly head = new Head();
  private readonly barren = new Uint8Array(SLOT_COUNT);
  private barrenCount = 0;
  /** The slots to which an evictable row was written since the cursor was opened, and which it may not show. */
  private readonly written = new Uint8Array(SLOT_COUNT);
  private slot: number;
  /** The key in `slot` at which the next sample begins, or undefined if it begins with the slot. */
  private resumeAt: Uint8Array | undefined = undefined;
  /** Whether the current pass over `slot` has met an evictable row. */
  private hasFound = false;
  private cursor: Cursor | undefined = undefined;
  /** The key at which the cursor stands, if the scan of the next slot may use it without a seek. */
  private ahead: Bytes | undefined = undefined;
  private work = 0;
  private restsAtWork = 0;
  private wanted = 0;

  constructor(deps: SamplerDeps, rule: Evictable, firstSlot: number) {
    this.deps = deps;
    this.rule = rule;
    this.slot = firstSlot;
  }

  /** Whether this node has nothing that may be evicted. */
  get isExhausted(): boolean {
    return this.barrenCount === SLOT_COUNT;
  }

  /** Reports that an evictable row was written to the slot, or may have appeared in it. */
  wrote(slot: number): void {
    this.written[slot] = 1;
    if (slot === this.slot) this.hasFound = true;
    this.barrenCount -= this.barren[slot] as number;
    this.barren[slot] = 0;
  }

  /** Visits the next `wanted` evictable rows, or fewer if they are rare. No row is visited twice. */
  async sample(wanted: number, visit: SampleVisitor): Promise<void> {
    const { counts } = this.deps.state;
    const { databases } = counts;
    this.wanted = wanted;
    this.work = 0;
    this.restsAtWork = WORK_PER_TICK;
    try {
      for (let slots = 0; slots < SLOT_COUNT && !this.isEnough; slots++) {
        const { slot } = this;
        const hasRows = this.barren[slot] === 0 && databases.some((database) => counts.inSlot(database, slot) > 0);
        if (hasRows && this.deps.owns(slot) && !(await this.scanUnlessDamaged(visit))) return;
        this.leaveSlot();
      }
    } finally {
      this.closeCursor();
    }
  }

  private get isEnough(): boolean {
    return this.wanted <= 0 || this.work >= MAX_WORK;
  }

  private leaveSlot(): void {
    const { slot } = this;
    if (!this.hasFound && this.written[slot] === 0 && this.barren[slot] === 0) {
      this.barren[slot] = 1;
      this.barrenCount++;
    }
    this.written[slot] = 0;
    this.slot = (slot + 1) % SLOT_COUNT;
    this.resumeAt = undefined;
    this.hasFound = false;
    if (this.slot === 0) this.closeCursor();
  }

  private closeCursor(): void {
    this.cursor?.close();
    this.cursor = this.ahead = undefined;
  }

  /** The rows of a damaged SSTable can be neither read nor deleted, so the rest of their slot is skipped. */
  private async scanUnlessDamaged(visit: SampleVisitor): Promise<boolean> {
    try {
      return await this.scan(visit);
    } catch (error) {
      if (!isStorageError(error)) throw error;
      this.closeCursor();
      return true;
    }
  }

  /** Scans the rest of the current slot. Returns false if the sample was complete before the slot's end. */
  private async scan(visit: SampleVisitor): Promise<boolean> {
    const { slot, ahead } = this;
    const { store, timers } = this.deps;
    let target: Uint8Array | undefined = this.resumeAt ?? databaseStart(slot, 0);
    if (this.cursor === undefined) {
      this.written.fill(0);
      this.cursor = store.cursor({
        lower: target,
        upper: END,
        skipsTombstones: true,
        mostPassed: WORK_PER_TICK,
        headersOnly: true,
      });
    }
    const { cursor } = this;
    let isThere = ahead !== undefined && slotOfHead(ahead) >= slot;
    let cells = 0;
    for (this.ahead = undefined; ; isThere = false) {
      const step = isThere ? lookup.FOUND : target === undefined ? cursor.next() : cursor.seek(target);
      if (step === lookup.MISS) {
        await cursor.load();
        continue;
      }
      if (step === lookup.ABSENT) return true;
      const { key } = cursor;
      if (slotOfHead(key) !== slot) {
        this.ahead = key;
        return true;
      }
      const end = headEnd(key);
      if (end < key.length) target = ++cells > CELLS_STEPPED ? rowEnd(key.subarray(0, end)) : undefined;
      else if (this.isEnough) {
        this.resumeAt = copyOf(key);
        return false;
      } else {
        cells = 0;
        target = this.examine(key, cursor, visit);
      }
      if (++this.work < this.restsAtWork) continue;
      this.restsAtWork = this.work + WORK_PER_TICK;
      await tickEnd(timers);
    }
  }

  /** Visits the row if it is evictable. Returns the key to seek to, if the rows that follow are not. */
  private examine(key: Bytes, { value, valueLength }: Cursor, visit: SampleVisitor): Uint8Array | undefined {
    const { head, rule, slot } = this;
    readHead(head, value, 0, valueLength);
    this.work += (value.length + head.apartLength) / BYTES_PER_UNIT;
    const database = databaseOfHead(key);
    if (head.type === rowType.DELETED || this.deps.state.isFlushed(database, slot, head.stamp, head.actor)) {
      return undefined;
    }
    if (rule.allows(key, head)) {
      this.hasFound = true;
      this.wanted--;
      visit(key, head);
      return undefined;
    }
    if (!rule.isByPrefix) return undefined;
    const text = latin1(keyOfHead(key));
    const next = rule.firstFrom(text);
    if (next === text) return undefined;
    if (next === undefined) return databaseEnd(slot, database);
    const target = headKey(database, Buffer.from(next, 'latin1'));
    target.set(key.subarray(0, 2));
    return target;
  }
}
