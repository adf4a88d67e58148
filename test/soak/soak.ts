/** The course of a soak, from a cluster of the last release to the final checks. */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { GOOD_SHARE, isGood } from '../bench/service-windows.ts';
import { whole } from '../bench/statistics.ts';
import { LAST_RELEASE, releasedMain } from '../released/release.ts';
import { Prng } from '../sim/prng.ts';
import { Application } from './application.ts';
import { Backups } from './backups.ts';
import { Bursts } from './bursts.ts';
import { soakChart } from './chart.ts';
import { Documents } from './documents.ts';
import { startEveryday } from './everyday.ts';
import { Operator } from './operator.ts';
import { Pace, redisRate } from './pace.ts';
import { Payments } from './payments.ts';
import { Queues } from './queues.ts';
import { Registers } from './registers.ts';
import { MIN_STEADY_MS, Resources } from './resources.ts';
import { ServiceLevel, type SoakWindow } from './service-level.ts';
import type { Site } from './site.ts';

/** After a restore or a move, this is how long the first purge takes to come. */
const SETTLING_MS = 120_000;

const BURST_PAUSE_MS = 25_000;

/** Outside faults, this share of the steps must be done. */
const KEPT_SHARE = 0.99;

export interface Plan {
  readonly seed: number;
  readonly lengthMs: number;
  /** The share of the time in which the operator changes the cluster's shape. */
  readonly reshaping: number;
  /** The clients' steps a second, as a share of the SETs that redis-server sustains. */
  readonly share: number;
  /** Multiplies the limits of the service level. */
  readonly slack: number;
  /** Whether the cluster is founded with the last release. */
  readonly upgrades: boolean;
}

export class Soak {
  private readonly site: Site;
  private readonly plan: Plan;
  private resources: Resources | undefined;

  constructor(site: Site, plan: Plan) {
    this.site = site;
    this.plan = plan;
  }

  async run(): Promise<void> {
    const { site, plan } = this;
    const random = new Prng(plan.seed);
    const yardstick = await redisRate();
    const pace = new Pace(plan.share * yardstick);
    site.timeline.note(
      `Redis sustains ${whole(yardstick)} SETs a second; the pace is ${whole(pace.stepsPerSecond)} steps`,
    );
    await this.found();
    const application = new Application(site, random.split('application'), pace);
    await application.createUsers();
    await startEveryday(application);
    const payments = new Payments(application);
    const checked = [payments, new Queues(application), new Registers(application), await Documents.start(application)];
    const serviceLevel = new ServiceLevel(application);
    const backups = new Backups(site, payments);
    await backups.start();
    const operator = new Operator(application, backups);
    const resources = (this.resources = new Resources(application));
    const bursts = new Bursts(application);
    application.every(BURST_PAUSE_MS, (client) => site.timeline.during('step', 'burst', '', () => bursts.send(client)));
    // The veteran restarts in any case, to load the probe of its heap.
    await operator.upgrade(plan.upgrades ? site.hosts : [site.veteran]);
    resources.watch().catch((error: unknown) => site.timeline.violate(error));

    const upgradedMs = performance.now();
    application.isMeasured = true;
    const [reshapedMs] = await Promise.all([
      operator.reshape(random.split('shape'), plan.reshaping * plan.lengthMs).then(() => performance.now()),
      operator.doChores(random.split('chores'), plan.lengthMs),
      operator.injectFaults(random.split('faults'), plan.lengthMs),
      operator.takeCensuses(resources, plan.lengthMs),
    ]);

    const endMs = performance.now();
    await application.stop();
    for (const each of checked) await each.check(application.newClient());
    await backups.restoreMoment(random.next());
    await site.healed();
    const windows = serviceLevel.undisturbed(upgradedMs, endMs);
    const kept = `${(100 * pace.keptShare).toFixed(1)} % of the steps were done`;
    const good = windows.filter((window) => isGood(window)).length;
    site.timeline.note(`outside faults, ${kept}, and ${good} of ${windows.length} windows met the service level`);
    this.judge(resources, windows, reshapedMs + SETTLING_MS, endMs);
    assert.ok(application.unexcused === 0, `${application.unexcused} requests have failed outside faults`);
    assert.ok(pace.keptShare >= KEPT_SHARE, `the cluster has not kept the pace: ${kept}`);
  }

  report(): void {
    const { timeline } = this.site;
    const counts = [...timeline.counts].sort(([a], [b]) => a.localeCompare(b));
    timeline.note(`totals:\n${counts.map(([name, count]) => `${String(count).padStart(9)} ${name}`).join('\n')}`);
    const chart = soakChart(
      `Soak with seed ${this.plan.seed}`,
      timeline.periods,
      this.resources?.series ?? new Map(),
      performance.now(),
    );
    writeFileSync(join(timeline.directory, 'chart.svg'), chart);
  }

  private async found(): Promise<void> {
    const { site } = this;
    const main = this.plan.upgrades ? releasedMain(LAST_RELEASE) : site.main;
    for (const host of await Promise.all([0, 1, 2].map(() => site.startHost(main)))) site.hosts.push(host);
    await site.tool(['cluster', 'add', ...site.others.map(({ address }) => address), ...site.server]);
  }

  private judge(resources: Resources, windows: readonly SoakWindow[], fromMs: number, untilMs: number): void {
    const { timeline } = this.site;
    if (untilMs - fromMs < MIN_STEADY_MS) {
      timeline.note(
        `the windows and resources are not judged: that takes ${(SETTLING_MS + MIN_STEADY_MS) / 60_000} minutes in one shape`,
      );
      return;
    }
    const { table, growing } = resources.judge(fromMs, untilMs);
    timeline.note(`resources in the last ${((untilMs - fromMs) / 60_000).toFixed(1)} minutes:\n${table}`);
    const { slack } = this.plan;
    const steady = windows.filter(({ startMs }) => startMs >= fromMs);
    const good = steady.filter((window) => isGood(window, slack)).length;
    const verdict = `${good} of ${steady.length} windows were within ${slack} times the service level`;
    timeline.note(`in that time, ${verdict}`);
    assert.ok(growing.length === 0, `these resources are not flat: ${growing.join('; ')}`);
    assert.ok(good / steady.length >= GOOD_SHARE, `only ${verdict}`);
  }
}
