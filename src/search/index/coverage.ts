/**
 * Divides the keys of the asked slots into three parts, as of one snapshot: those whose entries can be trusted, those that
 * are read one by one because they are pending or due, and those in unbuilt slots, which are scanned.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type Buckets, NOT_ASKED, slotOfKey } from '../../keyspace/rows/buckets.ts';

/** Beyond this many pending and due keys, the slot of a due key is scanned instead. */
const MAX_RECHECKED_KEYS = 20_000;

/** The result of `slotOfEntry` for an entry that must be ignored. */
export const IGNORED = -1;

/** See stored-index.ts. */
interface Trust {
  readonly frontier: number;
  readonly stale: ReadonlySet<number>;
  readonly pending: ReadonlyMap<ByteText, number>;
}

export class Coverage {
  private readonly buckets: Buckets | undefined;
  private frontier: number;
  private readonly scanned: Set<number>;
  /** With their slots. */
  private readonly unsure: Map<ByteText, number>;

  /** Requires: it is called in the tick of the snapshot. */
  constructor(index: Trust | undefined, buckets: Buckets | undefined) {
    this.buckets = buckets;
    this.frontier = index?.frontier ?? 0;
    this.scanned = new Set(index?.stale);
    this.unsure = new Map(index?.pending);
  }

  get usesAnyEntries(): boolean {
    return this.frontier > 0;
  }

  get scansAnySlot(): boolean {
    return this.frontier < SLOT_COUNT || this.scanned.size > 0;
  }

  /** Whether the entries of all slots are used. */
  get isWhole(): boolean {
    return this.buckets === undefined && !this.scansAnySlot;
  }

  /** Like `isWhole`, but there may be buckets. */
  get usesAllSlots(): boolean {
    return !this.scansAnySlot && (this.buckets === undefined || this.buckets.hasAllSlots === true);
  }

  isAsked(slot: number): boolean {
    return this.buckets?.ofSlot[slot] !== NOT_ASKED;
  }

  usesEntries(slot: number): boolean {
    return this.isBuilt(slot) && this.isAsked(slot);
  }

  scans(slot: number): boolean {
    return !this.isBuilt(slot) && this.isAsked(slot);
  }

  scanEverything(): void {
    this.frontier = 0;
  }

  /** The keys that must be read one by one, with their slots. */
  rechecked(): [ByteText, number][] {
    return [...this.unsure].filter(([, slot]) => this.usesEntries(slot));
  }

  /** Returns IGNORED, or else the slot of an entry's key. Where no slot matters, it saves the work and returns 0. */
  slotOfEntry(key: ByteText): number {
    if (this.unsure.size > 0 && this.unsure.has(key)) return IGNORED;
    if (this.isWhole) return 0;
    const slot = slotOfKey(key);
    return this.usesEntries(slot) ? slot : IGNORED;
  }

  /** Has these keys read one by one. */
  distrust(keys: Iterable<ByteText>): void {
    for (const key of keys) this.unsure.set(key, slotOfKey(key));
  }

  /** Like `distrust`, but has the key's slot scanned if there are many such keys. */
  addDue(key: ByteText): void {
    if (this.unsure.size < MAX_RECHECKED_KEYS) this.unsure.set(key, slotOfKey(key));
    else this.scanned.add(slotOfKey(key));
  }

  private isBuilt(slot: number): boolean {
    return slot < this.frontier && (this.scanned.size === 0 || !this.scanned.has(slot));
  }
}
