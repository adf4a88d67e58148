/** Plain GETs and SETs of 1 kB, whose latency is judged in windows as that of the benchmark `service-level` is. */

import { text } from '../bench/patterns/pattern.ts';
import { isGood, WINDOW_SECONDS, windowOf } from '../bench/service-windows.ts';
import { type Application, INTERRUPTIONS } from './application.ts';
import { type Client, unavailable } from './client.ts';

/** Each has at most one request under way, so they are many. */
const CLIENTS = 16;
const WEIGHT = 12;
const KEYS = 2_000;
const READ_SHARE = 0.8;
const VALUE = text(1_000);
const WINDOW_MS = 1000 * WINDOW_SECONDS;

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

  /** Judges the windows between these times that no fault has touched, and logs each bad one with the steps in it. */
  judge(fromMs: number, untilMs: number): { good: number; judged: number } {
    const { timeline } = this.application.site;
    const verdict = { good: 0, judged: 0 };
    for (const [number, { latenciesMs, isWrite, hasFailed }] of this.windows) {
      const [startMs, endMs] = [number * WINDOW_MS, (number + 1) * WINDOW_MS];
      const periods = timeline.between(startMs, endMs);
      const isDisturbed = periods.some(({ kind, name }) => kind === 'fault' || INTERRUPTIONS.includes(name));
      if (startMs < fromMs || endMs > untilMs || isDisturbed) continue;
      const requests = {
        latenciesMs: Float32Array.from(latenciesMs),
        isWrite: Uint8Array.from(isWrite),
        hasFailed: Uint8Array.from(hasFailed),
      };
      const window = windowOf(requests, 0, latenciesMs.length);
      verdict.judged++;
      if (isGood(window)) verdict.good++;
      else timeline.append('windows', JSON.stringify({ startMs, ...window, steps: periods.map(({ name }) => name) }));
    }
    return verdict;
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
