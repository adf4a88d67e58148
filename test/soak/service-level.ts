/** Plain GETs and SETs of 1 kB, whose latency is judged in windows as that of the benchmark `service-level` is. */

import { text } from '../bench/patterns/pattern.ts';
import { type Window, WINDOW_SECONDS, windowOf } from '../bench/service-windows.ts';
import { type Application, INTERRUPTIONS } from './application.ts';
import { type Client, unavailable } from './client.ts';

/** Each has at most one request under way, so they are many. */
const CLIENTS = 16;
const WEIGHT = 15;
const KEYS = 2_000;
const READ_SHARE = 0.8;
const VALUE = text(1_000);
const WINDOW_MS = 1000 * WINDOW_SECONDS;

/** A burst is too much load on purpose. */
const UNJUDGED_STEPS = [...INTERRUPTIONS, 'burst'];

export interface SoakWindow extends Window {
  readonly startMs: number;
}

interface Requests {
  readonly latenciesMs: number[];
  readonly isWrite: number[];
  readonly hasFailed: number[];
}

export class ServiceLevel {
  private readonly application: Application;
  /** By the number of the window in which they were due. */
  private readonly windows = new Map<number, Requests>();

  constructor(application: Application) {
    this.application = application;
    for (let i = 0; i < CLIENTS; i++) application.repeat(WEIGHT, (client, dueMs) => this.step(client, dueMs));
  }

  /** Returns the windows between these times that no fault or burst has touched, and logs each with the steps in it. */
  undisturbed(fromMs: number, untilMs: number): SoakWindow[] {
    const { timeline } = this.application.site;
    const found: SoakWindow[] = [];
    for (const [number, { latenciesMs, isWrite, hasFailed }] of this.windows) {
      const [startMs, endMs] = [number * WINDOW_MS, (number + 1) * WINDOW_MS];
      if (startMs < fromMs || endMs > untilMs || timeline.wasDisturbed(startMs, UNJUDGED_STEPS, endMs)) continue;
      const requests = {
        latenciesMs: Float32Array.from(latenciesMs),
        isWrite: Uint8Array.from(isWrite),
        hasFailed: Uint8Array.from(hasFailed),
      };
      const window = { startMs, ...windowOf(requests, 0, latenciesMs.length) };
      found.push(window);
      const steps = timeline.between(startMs, endMs).map(({ name }) => name);
      timeline.append('windows', JSON.stringify({ ...window, steps }));
    }
    return found;
  }

  private async step(client: Client, dueMs: number): Promise<void> {
    const { random } = this.application;
    const [key, isWrite] = [`plain:${random.below(KEYS)}`, random.next() >= READ_SHARE];
    const hasFailed = await (isWrite ? client.call('SET', key, VALUE) : client.call('GET', key)).then(
      () => false,
      (error: unknown) => Boolean(unavailable(error)),
    );
    const number = Math.floor(dueMs / WINDOW_MS);
    const requests = this.windows.get(number) ?? { latenciesMs: [], isWrite: [], hasFailed: [] };
    this.windows.set(number, requests);
    requests.latenciesMs.push(performance.now() - dueMs);
    requests.isWrite.push(Number(isWrite));
    requests.hasFailed.push(Number(hasFailed));
  }
}
