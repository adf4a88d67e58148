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

/** By then, the requests of a window have been answered or have timed out. */
const LOGGED_AFTER_WINDOWS = 3;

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

  /** Returns the windows between these times that no fault or burst has touched. */
  undisturbed(fromMs: number, untilMs: number): SoakWindow[] {
    return [...this.windows.keys()]
      .flatMap((number) => this.ifUndisturbed(number) ?? [])
      .filter(({ startMs }) => startMs >= fromMs && startMs + WINDOW_MS <= untilMs);
  }

  private ifUndisturbed(number: number): SoakWindow | undefined {
    const startMs = number * WINDOW_MS;
    const found = this.windows.get(number);
    const { timeline } = this.application.site;
    if (found === undefined || timeline.wasDisturbed(startMs, UNJUDGED_STEPS, startMs + WINDOW_MS)) return undefined;
    const requests = {
      latenciesMs: Float32Array.from(found.latenciesMs),
      isWrite: Uint8Array.from(found.isWrite),
      hasFailed: Uint8Array.from(found.hasFailed),
    };
    return { startMs, ...windowOf(requests, 0, requests.latenciesMs.length) };
  }

  /** Logs the window with the steps in it, so that a run can be followed, and one that is killed leaves its windows. */
  private log(number: number): void {
    const window = this.ifUndisturbed(number);
    if (window === undefined) return;
    const { timeline } = this.application.site;
    const steps = timeline.between(window.startMs, window.startMs + WINDOW_MS).map(({ name }) => name);
    timeline.append('windows', JSON.stringify({ ...window, steps }));
  }

  private async step(client: Client, dueMs: number): Promise<void> {
    const { random } = this.application;
    const [key, isWrite] = [`plain:${random.below(KEYS)}`, random.next() >= READ_SHARE];
    const hasFailed = await (isWrite ? client.call('SET', key, VALUE) : client.call('GET', key)).then(
      () => false,
      (error: unknown) => Boolean(unavailable(error)),
    );
    const number = Math.floor(dueMs / WINDOW_MS);
    if (!this.windows.has(number)) this.log(number - LOGGED_AFTER_WINDOWS);
    const requests = this.windows.get(number) ?? { latenciesMs: [], isWrite: [], hasFailed: [] };
    this.windows.set(number, requests);
    requests.latenciesMs.push(performance.now() - dueMs);
    requests.isWrite.push(Number(isWrite));
    requests.hasFailed.push(Number(hasFailed));
  }
}
