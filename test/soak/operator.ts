/**
 * The seeded operator and the faults. Four lanes run side by side: changes of shape, chores, faults, and censuses of the heap.
 * Only one machine is out at a time, since that is what three replicas survive.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Prng } from '../sim/prng.ts';
import { until } from '../support/until.ts';
import type { Application } from './application.ts';
import type { Backups } from './backups.ts';
import { PASSWORD } from './client.ts';
import { runHeavyCommand } from './heavy-commands.ts';
import type { Host } from './host.ts';
import { Mistakes } from './mistakes.ts';
import type { Resources } from './resources.ts';
import type { Site } from './site.ts';

const MIN_HOSTS = 3;
const REST_MS = { shape: 5_000, chores: 25_000, faults: 25_000 };
const CENSUS_PAUSE_MS = 60_000;
const POLICIES = ['cache: LEVEL one', 'cache: LEVEL available TTL 60000', 'page: ORDERED', 'session: CHANGES'];

type Deed = () => Promise<unknown>;

/** Runs pieces of work one after another. */
class Turns {
  private last: Promise<unknown> = Promise.resolve();

  take(work: () => Promise<unknown>): Promise<unknown> {
    return (this.last = this.last.then(work));
  }
}

export class Operator {
  private readonly site: Site;
  private readonly application: Application;
  private readonly backups: Backups;
  private readonly mistakes: Mistakes;
  private readonly outages = new Turns();
  /** The manual allows one command at a time on the target of the backups. */
  private readonly chores = new Turns();
  private readonly policies = new Set<string>();

  constructor(application: Application, backups: Backups) {
    this.site = application.site;
    this.application = application;
    this.backups = backups;
    this.mistakes = new Mistakes(this.site, backups);
  }

  async upgrade(hosts: readonly Host[]): Promise<void> {
    for (const host of hosts)
      await this.restart(
        'upgrade',
        () => host,
        () => (host.main = this.site.main),
      );
  }

  reshape(random: Prng, untilMs: number): Promise<void> {
    return deal(random, REST_MS.shape, untilMs, [
      () => (this.site.hosts.length > MIN_HOSTS ? this.remove(random) : this.add()),
      () => this.replace(random),
      () => this.changeShards(random),
      () => this.changeReplicas(random),
      () => this.restore(),
      () => this.loseVolume(random),
    ]);
  }

  doChores(random: Prng, untilMs: number): Promise<void> {
    const { backups, site } = this;
    const chore = (name: string, work: () => Promise<unknown>) => () =>
      this.chores.take(() => this.step(name, '', work));
    return deal(random, REST_MS.chores, untilMs, [
      chore('snapshot', () => backups.snapshot()),
      chore('moment', () => backups.restoreMoment(random.next())),
      chore('verify', () => backups.verify()),
      chore('rotate key', () => backups.rotateKey(random.pick(['SIGTERM', 'SIGKILL']))),
      chore('heavy command', () => runHeavyCommand(this.application.newClient(), random, site.timeline)),
      chore('policy', () => this.togglePolicy(random.pick(POLICIES))),
      chore('password', () =>
        site.ask(site.veteran, 'ACL', 'SETUSER', 'app', 'resetpass', `>${PASSWORD}`, `>${random.word()}`),
      ),
    ]);
  }

  injectFaults(random: Prng, untilMs: number): Promise<void> {
    const { site } = this;
    const fault = (name: string, begin: (host: Host) => unknown, end: (host: Host) => unknown) => () =>
      this.outages.take(async () => {
        const host = random.pick(name === 'kill' ? site.others : site.hosts);
        const ms = random.between(1_000, 10_000);
        await site.timeline.during('fault', name, `${host.name} for ${ms} ms`, async () => {
          await begin(host);
          await sleep(ms);
          await end(host);
          await site.healed();
        });
        // This wait is no part of the fault, so that it excuses no error.
        if (name === 'full disk') await this.backups.archivedEverywhere();
      });
    let cuts: (readonly [number, number])[] = [];
    const cut = ({ number }: Host): void => {
      const outwards = site.hosts
        .filter((each) => each.number !== number)
        .map((each) => [number, each.number] as const);
      const inwards = outwards.map(([from, to]) => [to, from] as const);
      cuts = random.pick([outwards, inwards, [...outwards, ...inwards]]);
      for (const [from, to] of cuts) site.bridge.cut(from, to);
    };
    return deal(random, REST_MS.faults, untilMs, [
      fault(
        'kill',
        (host) => host.kill(),
        (host) => host.start(),
      ),
      fault(
        'pause',
        (host) => host.signal('SIGSTOP'),
        (host) => host.signal('SIGCONT'),
      ),
      fault(
        'stutter',
        (host) => host.stutter(),
        (host) => host.endStutter(),
      ),
      fault('cut', cut, () => cuts.forEach(([from, to]) => site.bridge.mend(from, to))),
      fault(
        'full disk',
        (host) => host.fillDisk(),
        (host) => host.freeDisk(),
      ),
      () => this.restart('restart', () => random.pick(site.others)),
      () => this.outages.take(() => this.mistakes.wrongClock(random)),
      () => this.outages.take(() => this.mistakes.fillAllDisks().then(() => this.backups.archivedEverywhere())),
      () => this.chores.take(() => this.outages.take(() => this.mistakes.stepAllClocks(random))),
    ]);
  }

  /** A census of the heap pauses the veteran, so it is a fault and waits its turn like one. */
  async takeCensuses(resources: Resources, untilMs: number): Promise<void> {
    const { timeline, veteran } = this.site;
    while (performance.now() < untilMs) {
      await this.outages.take(() => timeline.during('fault', 'census', veteran.name, () => resources.measureHeap()));
      await rest(CENSUS_PAUSE_MS, untilMs);
    }
  }

  private step(name: string, details: string, work: () => Promise<unknown>): Promise<void> {
    return this.site.timeline.during('step', name, details, work);
  }

  private cluster(...words: readonly string[]): Promise<string> {
    return this.site.tool(['cluster', ...words, ...this.site.server], ['restart']);
  }

  /** The machine is chosen when its turn has come, since another step may remove one until then. */
  private restart(name: string, choose: () => Host, meanwhile?: () => unknown): Promise<unknown> {
    return this.outages.take(() => {
      const host = choose();
      return this.step(name, host.name, async () => {
        await host.stop();
        meanwhile?.();
        await host.start();
        await this.site.healed();
      });
    });
  }

  private async add(): Promise<void> {
    const host = await this.site.startHost();
    await this.step('add', host.name, () => this.cluster('add', host.address));
    this.site.hosts.push(host);
  }

  /** Takes a machine away from the clients and from further faults. */
  private withdraw(host: Host): void {
    this.site.withdrawn.push(...this.site.hosts.splice(this.site.hosts.indexOf(host), 1));
  }

  private async remove(random: Prng, ...words: readonly string[]): Promise<void> {
    const host = random.pick(this.site.others);
    await this.outages.take(() => Promise.resolve(this.withdraw(host)));
    await this.step('remove', [host.name, ...words].join(' '), async () => {
      await this.cluster('remove', host.address, ...words);
      await host.stop();
      host.loseDisk();
    });
  }

  private replace(random: Prng): Promise<unknown> {
    const { site } = this;
    const lost = random.pick(site.others);
    const work = async (): Promise<void> => {
      this.withdraw(lost);
      await lost.kill();
      lost.loseDisk();
      const host = await site.startHost();
      await this.cluster('replace', lost.address, host.address);
      site.hosts.push(host);
      await site.healed();
    };
    return this.outages.take(() => this.step('replace', lost.name, work));
  }

  private loseVolume(random: Prng): Promise<unknown> {
    const host = random.pick(this.site.others);
    return this.outages.take(() => {
      this.withdraw(host);
      return this.mistakes.loseVolume(host);
    });
  }

  /** At most one machine has two shards, so that all processes fit two cores. */
  private changeShards(random: Prng): Promise<void> {
    const { site } = this;
    const host = site.others.find(({ shards }) => shards === 2) ?? random.pick(site.others);
    const count = host.shards === 2 ? 1 : 2;
    return this.step('shards', `${host.name} to ${count}`, async () => {
      await this.restart(
        'restart',
        () => host,
        () => (host.shards = count),
      );
      await this.cluster('wait');
      const members = site.hosts.reduce((sum, { shards = 1 }) => sum + shards, 0);
      await until(
        `there are ${members} members`,
        async () => ((await site.ask(site.veteran, 'KV.MEMBERS')) as unknown[]).length === members,
      );
    });
  }

  private async changeReplicas(random: Prng): Promise<void> {
    if (this.site.hosts.length === MIN_HOSTS) await this.add();
    await this.step('replicas', '4', () => this.cluster('set', '--replicas', '4'));
    await this.remove(random, '--replicas', '3');
  }

  private restore(): Promise<unknown> {
    const work = async (): Promise<void> => {
      await this.application.stop();
      await this.backups.undoFlush();
      this.application.resume();
      await this.site.healed();
    };
    return this.chores.take(() => this.outages.take(() => this.step('restore', '', work)));
  }

  private async togglePolicy(policy: string): Promise<void> {
    const { site, policies } = this;
    const [prefix = '', ...options] = policy.split(' ');
    const isSet = policies.delete(prefix);
    if (!isSet) policies.add(prefix);
    await site.ask(site.veteran, 'KV.POLICY', ...(isSet ? ['DEL', prefix] : ['SET', prefix, ...options]));
  }
}

/** Sleeps so long, or until just after `untilMs`. */
function rest(ms: number, untilMs: number): Promise<void> {
  return sleep(Math.max(0, Math.min(ms, untilMs + 1 - performance.now())));
}

/** Does the deeds in shuffled rounds, so that even a short run has most kinds. It begins none after `untilMs`. */
async function deal(random: Prng, restMs: number, untilMs: number, deeds: readonly Deed[]): Promise<void> {
  for (;;) {
    for (const deed of random.shuffle([...deeds])) {
      await rest(2 * restMs * random.next(), untilMs);
      if (performance.now() >= untilMs) return;
      await deed();
    }
  }
}
