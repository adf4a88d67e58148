/** What an operator does wrong: clocks, disks and volumes. `kvorum status` must name a mistake that lasts ten seconds. */

import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/util/assert.ts';
import type { Prng } from '../sim/prng.ts';
import { until } from '../support/until.ts';
import type { Backups } from './backups.ts';
import type { Host } from './host.ts';
import type { Site } from './site.ts';

const NOTICED_MS = 10_000;
const YEAR_MS = 365 * 86_400_000;

/** The archiver has a right clock, and reports a gap if the cluster's time is further from that than five seconds. */
const MAX_SHARED_STEP_MS = 3_000;

export class Mistakes {
  private readonly site: Site;
  private readonly backups: Backups;

  constructor(site: Site, backups: Backups) {
    this.site = site;
    this.backups = backups;
  }

  /** This is a step and no fault, so that it excuses no error. */
  wrongClock(random: Prng): Promise<void> {
    const host = random.pick(this.site.hosts);
    const ms = Math.round(1_000 * (YEAR_MS / 1_000) ** random.next()) * random.pick([1, -1]);
    return this.site.timeline.during('step', 'wrong clock', `${host.name} by ${ms} ms`, async () => {
      host.clock.set(ms);
      await this.isNamed([host], 'the clock of @ is');
      host.clock.set(0);
      await this.site.healed();
    });
  }

  /** Requires: no moment is restored meanwhile, since the archive's times are then off by the step. */
  stepAllClocks(random: Prng): Promise<void> {
    const { site } = this;
    const ms = random.between(1_000, MAX_SHARED_STEP_MS) * random.pick([1, -1]);
    return site.timeline.during('fault', 'all clocks', `by ${ms} ms`, async () => {
      const hosts = site.hosts.slice();
      for (const offsetMs of [ms, 0]) {
        for (const host of hosts) {
          host.clock.set(offsetMs);
          await sleep(random.between(0, 700));
        }
        await sleep(2 * MAX_SHARED_STEP_MS);
      }
      await this.backups.markUnbroken();
      await site.healed();
    });
  }

  fillAllDisks(): Promise<void> {
    const { site } = this;
    return site.timeline.during('fault', 'all disks full', '', async () => {
      const hosts = site.hosts.slice();
      for (const host of hosts) host.narrowDisk();
      await this.isNamed(hosts, '@ refuses writes: its disk is full|the disk of @ is nearly full');
      for (const host of hosts) host.freeDisk();
      // A gap shows only once the archive has a later moment.
      await this.backups.archived(Date.now());
      await site.healed();
    });
  }

  /** Every machine would found a cluster on an empty dir. Requires: clients no longer use this one. */
  loseVolume(host: Host): Promise<void> {
    const { site } = this;
    return site.timeline.during('fault', 'missing volume', host.name, async () => {
      await host.kill();
      host.emptyDisk();
      await host.start();
      const knowsUsers = async (): Promise<boolean> => String(await site.ask(host, 'ACL', 'USERS')).includes('batch');
      await until('the founder has joined its former cluster', knowsUsers);
      await site.healed();
      // The tools take the address for that of the former member, until an operator has confirmed its end.
      const { stdout, stderr } = await site.run(['cluster', 'remove', host.address, '--dry-run', ...site.server]);
      const [, formerId] = /has already replaced (\w+)/.exec(stdout + stderr) ?? [];
      await site.tool(['cluster', 'remove', must(formerId, 'the tool names the former member'), ...site.server]);
      site.hosts.push(host);
    });
  }

  /** `@` stands for the address of each host. */
  private async isNamed(hosts: readonly Host[], pattern: string): Promise<void> {
    await sleep(NOTICED_MS);
    const { code, stdout } = await this.site.status();
    for (const { host } of hosts.filter((each) => this.site.hosts.includes(each))) {
      if (code !== 1 || !new RegExp(`^PROBLEM (?:${pattern.replaceAll('@', `${host}:\\d+`)})`, 'm').test(stdout))
        throw new Error(`kvorum status does not say "${pattern}" of ${host}:\n${stdout}`);
    }
    this.site.timeline.count('checks: mistakes that the status names');
  }
}
