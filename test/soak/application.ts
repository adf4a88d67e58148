/** Runs the clients of a soak, and records their latency and errors. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Request } from '../bench/patterns/pattern.ts';
import type { Prng } from '../sim/prng.ts';
import { until } from '../support/until.ts';
import { Client, PASSWORD, type Unavailable, unavailable } from './client.ts';
import type { Site } from './site.ts';

/** The scripts of a restricted user take other paths. */
const USERS = { app: ['+@all', '-@admin'], batch: ['+@all'] };

export class Application {
  readonly site: Site;
  readonly random: Prng;
  readonly pace: number;
  private waitsMs: number[] = [];
  private clients = 0;
  private running = 0;
  private isStopped = false;

  constructor(site: Site, random: Prng, pace: number) {
    this.pace = pace;
    this.site = site;
    this.random = random;
  }

  async createUsers(): Promise<void> {
    const { site } = this;
    for (const [name, rules] of Object.entries(USERS))
      await site.ask(site.veteran, 'ACL', 'SETUSER', name, 'on', `>${PASSWORD}`, '~*', '&*', ...rules);
    for (const host of site.others)
      await until('the users are known', async () => String(await site.ask(host, 'ACL', 'USERS')).includes('batch'));
  }

  /** Every other client stays with the veteran, so that its load is steady. */
  newClient(): Client {
    const { site } = this;
    const number = this.clients++;
    const isLoyal = (): boolean => number % 2 === 0 && site.veteran.isUp;
    return new Client({
      user: number % 3 === 0 ? 'app' : 'batch',
      chooseHost: () => (isLoyal() ? site.veteran : this.random.pick(site.others.filter(({ isUp }) => isUp))).host,
      observe: (requests, sentMs, failure) => this.observe(requests, sentMs, failure),
    });
  }

  /** Repeats the step on a connection of its own, with about this pause. */
  repeat(pauseMs: number, step: (client: Client) => Promise<unknown>): void {
    const client = this.newClient();
    const loop = async (): Promise<never> => {
      for (;;) {
        await sleep((pauseMs / this.pace) * (0.5 + this.random.next()));
        if (this.isStopped) continue;
        this.running++;
        client.recycle();
        await step(client).catch(unavailable);
        this.running--;
      }
    };
    loop().catch((error: unknown) => this.site.timeline.violate(error));
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await until('the application has stopped', () => this.running === 0);
  }

  resume(): void {
    this.isStopped = false;
  }

  /** Returns the sorted waits since the last call. */
  takeWaitsMs(): number[] {
    const { waitsMs } = this;
    this.waitsMs = [];
    return waitsMs.sort((a, b) => a - b);
  }

  private observe(requests: readonly Request[], sentMs: number, failure: Unavailable | undefined): void {
    const { timeline } = this.site;
    timeline.count('commands', requests.length);
    this.waitsMs.push(performance.now() - sentMs);
    if (failure === undefined) return;
    const [word] = failure.message.split(' ');
    timeline.count(`failed requests ${timeline.wasDisturbed(sentMs) ? 'during' : 'outside'} faults: ${word}`);
    timeline.append('clients', `${new Date().toISOString()} ${failure.message}`);
  }
}
