/** Estimates how fast a disk fills, from samples of its free space. */

import { maxOf } from '../util/arrays.ts';

const SAMPLE_MS = 1_000;

/** A minute: longer than most compactions take, and short enough to show a runaway writer soon. */
const MAX_SAMPLES = 60;
const MIN_SAMPLES = 6;

export class DiskTrend {
  readonly #samples: { readonly atMs: number; readonly freeBytes: number }[] = [];

  note(atMs: number, freeBytes: number): void {
    const last = this.#samples.at(-1);
    // A timer of one second may fire a little early.
    if (last !== undefined && atMs - last.atMs < SAMPLE_MS * 0.9) return;
    if (this.#samples.push({ atMs, freeBytes }) > MAX_SAMPLES) this.#samples.shift();
  }

  /** The bytes a second by which the free space has shrunk, or 0. */
  get bytesPerSecond(): number {
    const count = this.#samples.length;
    if (count < MIN_SAMPLES) return 0;
    const half = Math.floor(count / 2);
    const [older, newer] = [this.#samples.slice(-2 * half, -half), this.#samples.slice(-half)];
    // A compaction takes space for a while, so each half counts with its highest value.
    const shrunk = maxOf(older.map(({ freeBytes }) => freeBytes)) - maxOf(newer.map(({ freeBytes }) => freeBytes));
    return Math.max(0, (1000 * shrunk) / ((newer[0]?.atMs ?? 0) - (older[0]?.atMs ?? 0)));
  }
}
