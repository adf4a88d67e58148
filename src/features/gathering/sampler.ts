/** Keeps a uniform sample of the transactions that this node's clients run in one window (reservoir sampling). It is pure. */

import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { MAX_SAMPLED_KEYS, MAX_SAMPLES } from './limits.ts';

/** Only names up to this length are kept, which bounds the memory of a sample. */
const MAX_NAME_LENGTH = 256;

/** 2^32 divided by the golden ratio. Its multiples fall evenly, whatever the period of an application's commands. */
const GOLDEN = 0x9e3779b1;

export interface Sample {
  /** At least two, and ascending. */
  readonly slots: readonly number[];
  readonly rows: readonly RowName[];
}

/** Transactions on the same slots. */
export interface Footprint {
  readonly slots: readonly number[];
  /** The estimated number of these transactions. */
  readonly count: number;
}

export interface Window {
  readonly samples: readonly Sample[];
  /** The number of transactions for which each sample stands. */
  readonly weight: number;
}

export class Sampler {
  private samples: Sample[] = [];
  private seen = 0;

  note(rows: readonly RowName[]): void {
    if (rows.length < 2 || rows.length > MAX_SAMPLED_KEYS) return;
    const first = slotOfRow(rows[0] as RowName);
    if (rows.every((row) => slotOfRow(row) === first)) return;
    const seen = ++this.seen;
    const at = seen <= MAX_SAMPLES ? seen - 1 : Math.floor(((Math.imul(seen, GOLDEN) >>> 0) / 2 ** 32) * seen);
    if (at >= MAX_SAMPLES) return;
    this.samples[at] = {
      slots: [...new Set(rows.map(slotOfRow))].sort((a, b) => a - b),
      rows: rows.filter(({ length }) => length <= MAX_NAME_LENGTH),
    };
  }

  endWindow(): Window {
    const { samples, seen } = this;
    this.samples = [];
    this.seen = 0;
    return { samples, weight: seen / Math.max(1, samples.length) };
  }
}

export function footprintsOf({ samples, weight }: Window): Footprint[] {
  return merged(samples.map(({ slots }) => ({ slots, count: weight })));
}

export function merged(footprints: readonly Footprint[]): Footprint[] {
  const bySlots = new Map<string, Footprint>();
  for (const { slots, count } of footprints) {
    const name = slots.join();
    bySlots.set(name, { slots, count: (bySlots.get(name)?.count ?? 0) + count });
  }
  return [...bySlots.values()];
}
