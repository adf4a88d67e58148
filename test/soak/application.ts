/** Runs the clients of a soak, and records their latency and errors. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Prng } from '../sim/prng.ts';
import { until } from '../support/until.ts';
import { Client, type Exchange, PASSWORD, unavailable } from './client.ts';
import { MAX_BACKLOG_MS, type Pace } from './pace.ts';
import type { Site } from './site.ts';

/** The scripts of a restricted user take other paths. */
const USERS = { app: ['+@all', '-@admin'], batch: ['+@all'] };

/** These steps take a machine down without moving its clients, so they count as faults. */
const OUTAGES = ['upgrade', 'restart', 'replace'];

/** In these steps no pace or latency is demanded. The application is stopped for a restore. */
export const INTERRUPTIONS = [...OUTAGES, 'restore'];

type Step = (client: Client, dueMs: number) => Promise<unknown>;

export class Application {
  readonly site: Site;
  readonly random: Prng;
  readonly pace: Pace;
  /** The number of failed requests that no fault explains. */
  unexcused = 0;
  /** The pace counts from the end of the upgrade. Before that, all clients and tools start at once on nodes that have compiled nothing. */
  isMeasured = false;
  private waitsMs: number[] = [];
  private clients = 0;
  private running = 0;
  private isStopped = false;

  constructor(site: Site, random: Prng, pace: Pace) {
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
      observe: (exchange) => this.observe(exchange),
    });
  }

  /** Repeats the step on a connection of its own. Its part of the pace is in proportion to `weight`. */
  repeat(weight: number, step: Step): void {
    const { pace, site, random } = this;
    const intervalMs = pace.join(weight);
    this.loop(step, (dueMs) => {
      const isCounted = this.isMeasured && !this.isStopped && !site.timeline.wasDisturbed(dueMs, INTERRUPTIONS);
      const lateMs = Math.round(performance.now() - dueMs);
      if (isCounted && lateMs > MAX_BACKLOG_MS) site.timeline.append('pace', JSON.stringify({ dueMs, lateMs }));
      return pace.next(dueMs, intervalMs() * (0.5 + random.next()), performance.now(), isCounted);
    });
  }

  /** The same for a step whose purpose needs about this pause, whatever the pace is. */
  every(pauseMs: number, step: Step): void {
    this.loop(step, () => performance.now() + pauseMs * (0.5 + this.random.next()));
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

  private loop(step: Step, nextDueMs: (lastDueMs: number) => number): void {
    const client = this.newClient();
    const loop = async (): Promise<never> => {
      for (let dueMs = nextDueMs(performance.now()); ; dueMs = nextDueMs(dueMs)) {
        await sleep(Math.max(0, dueMs - performance.now()));
        if (this.isStopped) continue;
        this.running++;
        client.recycle();
        await step(client, dueMs).catch(unavailable);
        this.running--;
      }
    };
    loop().catch((error: unknown) => this.site.timeline.violate(error));
  }

  private observe(exchange: Exchange): void {
    const { host, requests, sentMs, failure } = exchange;
    const { timeline } = this.site;
    const waitMs = performance.now() - sentMs;
    timeline.count('commands', requests.length);
    this.waitsMs.push(waitMs);
    if (failure === undefined) return;
    const [word = ''] = failure.message.split(' ');
    const excuse = this.excuseFor(word, exchange);
    const text = `${host} after ${waitMs.toFixed(0)} ms: ${failure.message}`;
    timeline.count(`failed requests ${excuse ?? 'outside faults'}: ${word}`);
    timeline.append('clients', `${new Date().toISOString()} ${text}`);
    if (excuse !== undefined) return;
    this.unexcused++;
    timeline.note(`VIOLATION: a request has failed outside faults, at ${text}`);
  }

  private excuseFor(word: string, { host, soundMs }: Exchange): string | undefined {
    const { timeline, hosts, withdrawn } = this.site;
    if (timeline.wasDisturbed(soundMs, OUTAGES)) return 'during faults';
    // As in Redis, scripts are not stored, and the client loads them again.
    if (word === 'NOSCRIPT') return 'at a new process';
    const removed = withdrawn.findLast((each) => each.host === host);
    if (removed === undefined || hosts.includes(removed)) return undefined;
    // It loses its connections to the members a moment before it learns that they have forgotten it.
    const isCutOff = removed.isLeaving && ['NOQUORUM', 'UNCERTAIN'].includes(word);
    return isCutOff || ['disconnected', 'CLUSTERDOWN'].includes(word) ? 'at a removed machine' : undefined;
  }
}
