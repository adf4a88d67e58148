/** Measures the ticks of the real event loop, and reports the long ones with their causes (util/activity.ts). */

import { openSync, readSync } from 'node:fs';
import { performance, PerformanceObserver } from 'node:perf_hooks';
import { activity, type Cause } from '../util/activity.ts';
import type { LongTick, LoopTimes, LoopWatch } from './env.ts';

/** A tick of commands alone may take twice the budget of admission control (resp/admission.ts), which is less. */
export const LONG_TICK_MS = 10;

/** The kernel is asked at most this often how long the thread has waited for a processor, and after each long tick. */
const SAMPLE_MS = 10;

/** Node.js reports a garbage collection in a later tick. */
const REPORT_DELAY_MS = 20;
const KEPT_COLLECTIONS = 64;

interface Span {
  readonly startMs: number;
  readonly ms: number;
}

export class TickWatch implements LoopWatch {
  isOn = false;
  readonly #closeLater: () => void;
  readonly #listeners = new Set<(tick: LongTick) => void>();
  readonly #collections: Span[] = [];
  readonly #processor = new ProcessorWait();
  readonly #timing = performance.nodeTiming;
  #closedMs = 0;
  #idleMs = 0;
  #sampledMs = 0;
  #waitedMs = 0;

  /** `closeLater` has `close` called at the end of the present tick, after all its callbacks and promises. */
  constructor(closeLater: () => void) {
    this.#closeLater = closeLater;
  }

  times(): LoopTimes {
    return { idleMs: this.#timing.idleTime, processorWaitMs: this.#processor.readMs() };
  }

  onLongTick(listener: (tick: LongTick) => void): () => void {
    if (!this.isOn) this.#start();
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Work that names no cause does not ask for this call, so it counts towards the next tick that does. */
  readonly close = (): void => {
    const nowMs = performance.now();
    const idleMs = this.#timing.idleTime;
    const ms = nowMs - this.#closedMs - (idleMs - this.#idleMs);
    const cause = activity.close(nowMs, ms);
    this.#closedMs = nowMs;
    this.#idleMs = idleMs;
    if (ms < LONG_TICK_MS && nowMs - this.#sampledMs < SAMPLE_MS) return;
    const waitedBeforeMs = this.#waitedMs;
    this.#waitedMs = this.#processor.readMs();
    this.#sampledMs = nowMs;
    if (ms >= LONG_TICK_MS) this.#reportSoon({ startMs: nowMs - ms, ms }, cause, this.#waitedMs - waitedBeforeMs);
  };

  #start(): void {
    this.isOn = true;
    this.#closedMs = performance.now();
    ({ idleMs: this.#idleMs, processorWaitMs: this.#waitedMs } = this.times());
    activity.attach({ nowMs: () => performance.now(), closeLater: this.#closeLater });
    const collections = this.#collections;
    new PerformanceObserver((list) => {
      for (const { startTime, duration } of list.getEntries()) collections.push({ startMs: startTime, ms: duration });
      collections.splice(0, collections.length - KEPT_COLLECTIONS);
    }).observe({ entryTypes: ['gc'] });
  }

  #reportSoon({ startMs, ms }: Span, { kind, name, subject }: Cause, waitedMs: number): void {
    setTimeout(() => {
      const collectedMs = this.#collections
        .filter((each) => each.startMs >= startMs && each.startMs < startMs + ms)
        .reduce((sum, each) => sum + each.ms, 0);
      const [us, processorWaitUs, collectionUs] = [ms, waitedMs, collectedMs].map((each) =>
        Math.round(1000 * Math.min(ms, each)),
      ) as [number, number, number];
      const tick = { startUs: Math.round(1000 * startMs), us, processorWaitUs, collectionUs, kind, name, subject };
      for (const listener of this.#listeners) listener(tick);
    }, REPORT_DELAY_MS).unref();
  }
}

/** Only Linux tells how long a thread was ready to run without a processor. Elsewhere that time is 0. */
class ProcessorWait {
  #descriptor: number | undefined = undefined;
  readonly #text = Buffer.alloc(128);

  readMs(): number {
    if (this.#descriptor === -1) return 0;
    try {
      this.#descriptor ??= openSync('/proc/thread-self/schedstat', 'r');
      const length = readSync(this.#descriptor, this.#text, 0, this.#text.length, 0);
      return Number(this.#text.toString('latin1', 0, length).split(' ')[1] ?? 0) / 1e6;
    } catch {
      this.#descriptor = -1;
      return 0;
    }
  }
}
