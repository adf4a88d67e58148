/**
 * Which records survive a flush or a compaction.
 *
 * Live snapshots divide the sequences into stripes: two records of a key in one stripe are seen by the same
 * snapshots, so only the newer one can ever be read. Stripe i ends at the i-th smallest snapshot; the last one is
 * open and holds what readers of the present see.
 *
 * A record is dropped if and only if its stripe has a newer record of its key or a range tombstone over it; or if it is
 * a tombstone in the first stripe and nothing older can exist below ("bottommost"). There the sequences of the first
 * stripe become 0, which every reader may see and which takes no bytes. The caller's filter may turn records that no
 * snapshot sees into tombstones, but never drops them at once: an older record further down must not reappear.
 */

import { RangeTombstones, type TombstoneFragment } from '../table/range-tombstones.ts';
import { kind, type Kind, type StoredRecord } from '../log/record.ts';
import { Reference } from '../blob/reference.ts';

/**
 * The caller's rule about a live record, key[keyStart, keyEnd) and value[valueStart, valueEnd).
 * Of a value in a blob file it sees the header.
 */
export type Filter = (
  key: Uint8Array,
  keyStart: number,
  keyEnd: number,
  value: Uint8Array,
  valueStart: number,
  valueEnd: number,
  bottommost: boolean,
) => 'keep' | 'drop';

export interface SieveOptions {
  /** Sequences of live snapshots, ascending. */
  readonly snapshots: readonly number[];
  /** All range tombstones among the records, and those known to be newer. */
  readonly tombstones: RangeTombstones;
  /** Whether no older record exists anywhere for any of these keys. */
  readonly bottommost: boolean;
  readonly filter: Filter | undefined;
}

const reference = new Reference();

export class RecordSieve {
  /** How a kept record is written. */
  kind: Kind = kind.DELETE;
  sequence = 0;
  /** The filter has turned the record into a tombstone without a value. */
  filtered = false;
  /** Counts of what was dropped and why. */
  shadowed = 0;
  filteredCount = 0;
  readonly #options: SieveOptions;
  readonly #hasTombstones: boolean;
  /** Stripe of the newer record of the same key. */
  #stripe = -1;

  constructor(options: SieveOptions) {
    this.#options = options;
    this.#hasTombstones = options.tombstones.count > 0;
  }

  /**
   * Whether a record survives; `kind`, `sequence` and `filtered` then say in which form. Records must come in order.
   */
  keeps(record: StoredRecord, sameKey: boolean): boolean {
    const { snapshots, bottommost, filter, tombstones } = this.#options;
    const stripe = stripeOf(snapshots, record.sequence);
    const newer = sameKey ? this.#stripe : -1;
    this.#stripe = stripe;
    if (newer === stripe) return this.#drop();
    if (this.#hasTombstones) {
      const limit = snapshots[stripe] ?? Number.MAX_SAFE_INTEGER;
      const { keyBytes, keyStart, keyEnd } = record;
      if (tombstones.coveringSequence(keyBytes, keyStart, keyEnd, limit) > record.sequence) return this.#drop();
    }
    this.kind = record.kind;
    this.sequence = record.sequence;
    this.filtered = false;
    if (filter !== undefined && this.kind !== kind.DELETE && stripe === snapshots.length) {
      const { keyBytes, keyStart, keyEnd, valueBytes, valueStart, valueEnd } = record;
      const start = this.kind === kind.REFERENCE ? reference.read(valueBytes, valueStart).headerStart : valueStart;
      if (filter(keyBytes, keyStart, keyEnd, valueBytes, start, valueEnd, bottommost) === 'drop') {
        this.kind = kind.DELETE;
        this.filtered = true;
        this.filteredCount++;
      }
    }
    if (bottommost && stripe === 0) {
      if (this.kind === kind.DELETE) return this.#drop();
      this.sequence = 0;
    }
    return true;
  }

  #drop(): boolean {
    this.shadowed++;
    return false;
  }
}

/** Index of the stripe that a sequence belongs to. */
export function stripeOf(snapshots: readonly number[], sequence: number): number {
  let low = 0;
  let high = snapshots.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((snapshots[middle] as number) < sequence) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * The range tombstones that survive: for each fragment the newest in each stripe; at the bottom none of the first
 * stripe.
 */
export function sieveTombstones(options: Omit<SieveOptions, 'filter'>): RangeTombstones {
  const { snapshots, tombstones, bottommost } = options;
  const fragments: TombstoneFragment[] = [];
  for (const { start, end, sequences } of tombstones.fragments) {
    const kept: number[] = [];
    let last = -1;
    for (const sequence of sequences) {
      const stripe = stripeOf(snapshots, sequence);
      if (stripe === last || (bottommost && stripe === 0)) continue;
      last = stripe;
      kept.push(sequence);
    }
    if (kept.length > 0) fragments.push({ start, end, sequences: kept });
  }
  return new RangeTombstones(fragments);
}
