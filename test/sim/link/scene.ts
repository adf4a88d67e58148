/** One run with two or three linked centres: clients write everywhere while faults are injected, and then all must agree. */

import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { sleep } from '../../../src/env/env.ts';
import { linkHeaderOf } from '../../../src/keyspace/linked/link-header.ts';
import { Head, readHead } from '../../../src/keyspace/rows/head.ts';
import { firstKeys } from '../../../src/keyspace/rows/first-keys.ts';
import { readNow } from '../../../src/keyspace/rows/read-now.ts';
import { databaseStart, headEnd, keyOfHead } from '../../../src/keyspace/rows/row-key.ts';
import { must } from '../../../src/util/assert.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import type { Machine } from '../node/machine.ts';
import { Prng } from '../prng.ts';
import { CREATE_INDEX, Workload } from './workload.ts';
import { type Centre, World } from './world.ts';
import { RELINKED_PREFIX } from './transitions.ts';

/** Longer than a connection may be silent, plus the time that the floor needs to pass a change. */
const LONG_FAULT_MS = 25_000;

/** Under `everysec`, a power failure may lose the writes of this long. */
const UNSYNCED_MS = 3_000;

export interface Setting {
  readonly centres: number;
  readonly hasCluster: boolean;
  readonly hasProxies: boolean;
  readonly hasLargeSet: boolean;
  /** One centre is destroyed, forgotten and replaced by an empty one. */
  readonly losesCentre: boolean;
  /** The policy of some counters is removed and set again. */
  readonly relinks: boolean;
  readonly missChance: number;
  readonly appendfsync: string;
  readonly oneWayMs: number;
  readonly thinkMs: number;
  /** Periodic comparisons can hide a lost change, but they also spread one that has wrongly come back. */
  readonly compareSeconds: number;
  /** For how long faults begin. */
  readonly runMs: number;
}

export function settingOf(seed: number): Setting {
  const random = new Prng(seed).split('setting');
  const centres = random.pick([2, 3, 3, 3]);
  return {
    centres,
    hasCluster: random.chance(0.4),
    hasProxies: random.chance(0.6),
    hasLargeSet: random.chance(0.3),
    losesCentre: centres === 3 && random.chance(0.3),
    relinks: random.chance(0.4),
    missChance: random.pick([0, 0.02, 0.3]),
    appendfsync: random.pick(['always', 'everysec']),
    oneWayMs: random.pick([1, 30, 100]),
    thinkMs: random.pick([150, 400]),
    compareSeconds: random.pick([0, 3]),
    runMs: 30_000,
  };
}

export interface SceneResult {
  readonly wrong: readonly string[];
  readonly acknowledged: number;
  readonly events: readonly string[];
}

export async function runScene(seed: number, setting = settingOf(seed)): Promise<SceneResult> {
  const scene = new Scene(seed, setting);
  const { world, workload } = scene;
  const wrong = await scene
    .run()
    .catch((error: unknown) => [error instanceof Error ? `${error.stack}` : String(error)]);
  return { wrong: [...world.violations, ...wrong], acknowledged: workload.acknowledged, events: world.events };
}

class Scene {
  readonly world: World;
  readonly workload: Workload;
  private readonly setting: Setting;
  private readonly random: Prng;
  private readonly centres: Centre[] = [];
  private readonly clients: Promise<void>[] = [];
  private readonly faults: Promise<void>[] = [];
  private lost: Centre | undefined = undefined;
  private isRunning = true;

  constructor(seed: number, setting: Setting) {
    this.setting = setting;
    this.world = new World(seed);
    this.workload = new Workload(this.world, this.setting.hasLargeSet);
    this.random = this.world.random.split('faults');
  }

  async run(): Promise<string[]> {
    const { world, workload, centres, setting } = this;
    // Clients write from the start, so a centre already has data when it is linked.
    for (const name of ['a', 'b', 'c'].slice(0, setting.centres))
      await this.join(name, name === 'a' && setting.hasCluster);
    this.clients.push(this.refillSets());
    if (setting.runMs >= LONG_FAULT_MS) {
      // The first sets have expired by then, and some of them are refilled behind the cut.
      await world.loop.advance(this.random.between(0, 8_000));
      this.faults.push(this.cutOneWay(...this.twoCentres(), LONG_FAULT_MS));
    }
    await this.inject(setting.runMs / 2);
    if (setting.losesCentre) await this.replaceCentre();
    if (setting.relinks) this.clients.push(workload.transitions.relink(centres));
    await this.inject(setting.runMs / 2);
    this.isRunning = false;
    await world.loop.settle(Promise.all([...this.clients, ...this.faults]));
    if (this.lost !== undefined) workload.doubt(this.lost, 0);
    await workload.outliveDeadlines();
    await world.converge(centres);
    await world.passFloor(centres);
    await world.until('no metadata is left', async () => (await this.leftovers()).length === 0).catch(() => undefined);
    await world.converge(centres);
    return [...(await workload.judge(centres)), ...(await this.leftovers())];
  }

  private async refillSets(): Promise<void> {
    const refills: Promise<void>[] = [];
    while (this.isRunning) {
      refills.push(this.workload.transitions.refill(this.centres, refills.length));
      await sleep(this.world.life, this.random.between(200, 2_000));
    }
    await Promise.all(refills);
  }

  private async join(name: string, isCluster: boolean): Promise<void> {
    const { world, setting, centres, random } = this;
    const centre = await world.open(name, {
      isCluster,
      appendfsync: setting.appendfsync,
      directives: { 'link-compare-interval': String(setting.compareSeconds) },
      skewMs: random.between(-100, 100),
      missChance: setting.missChance,
    });
    await world.insist(centre, 'KV.POLICY', 'SET', RELINKED_PREFIX, 'conflict', 'crdt');
    await world.insist(centre, ...CREATE_INDEX);
    const others = [...centres];
    centres.push(centre);
    this.clients.push(this.workload.run(centre, setting.thinkMs, () => this.isRunning && centres.includes(centre)));
    for (const other of others) {
      world.eachPath(centre, other, (a, b) => {
        world.network.lag(a, b, setting.oneWayMs * 1000);
        world.network.lag(b, a, setting.oneWayMs * 1000);
      });
      if (!setting.hasProxies) continue;
      await world.linkByProxy(other, centre);
      await world.linkByProxy(centre, other);
    }
    if (!setting.hasProxies && others.length > 0) await world.link(random.pick(others), centre);
  }

  private async replaceCentre(): Promise<void> {
    const { world, centres } = this;
    const lost = must(centres.pop(), 'there are three centres');
    const [first, second] = this.twoCentres();
    // Its last changes reach only one of the others.
    const cut = this.cutOneWay(lost, second, 4_000);
    const last = this.workload.run(lost, 50, () => lost.machines[0]?.node !== undefined);
    await world.loop.advance(3_000);
    for (const machine of lost.machines) machine.end('power cut');
    await world.loop.settle(Promise.all([cut, last]));
    this.lost = lost;
    await world.insist(first, 'KV.LINK', 'FORGET', lost.name);
    await this.join('d', false);
  }

  private twoCentres(): [Centre, Centre] {
    return this.random.shuffle([...this.centres]).slice(0, 2) as [Centre, Centre];
  }

  private async leftovers(): Promise<string[]> {
    const found: string[] = [];
    for (const machine of this.centres.flatMap(({ machines }) => machines)) {
      for (const key of await this.world.loop.settle(keysWithMetadata(machine))) {
        found.push(`${machine.name} still has cuts or marks in ${key}`);
      }
    }
    return found;
  }

  /** Lets time pass while faults begin. Each ends by itself. */
  private async inject(forMs: number): Promise<void> {
    const { world, random } = this;
    for (const untilMs = world.nowMs + forMs; world.nowMs < untilMs;) {
      await world.loop.advance(random.between(500, 6_000));
      const [from, to] = this.twoCentres();
      const ms = random.chance(0.3) ? LONG_FAULT_MS : random.between(100, 4_000);
      const choice = random.next();
      if (choice < 0.12 && from.machines.length > 1) this.faults.push(this.isolate(from, ms));
      else if (choice < 0.25) this.faults.push(this.crash(from));
      else if (choice < 0.45) this.faults.push(this.cutOneWay(from, to, ms));
      else if (choice < 0.6) this.faults.push(this.cutOneWay(from, to, ms), this.cutOneWay(to, from, ms));
      else this.delay(from, to);
    }
  }

  private async cutOneWay(from: Centre, to: Centre, ms: number): Promise<void> {
    const { world } = this;
    const proxy = world.proxies.get(`${from.name}>${to.name}`);
    world.note(`${from.name} cannot reach ${to.name} for ${ms} ms`);
    if (proxy === undefined) world.cut(from, to);
    else proxy.cut(true);
    await sleep(world.life, ms);
    proxy?.cut(false);
    world.eachPath(from, to, (a, b) => world.network.mend(a, b));
  }

  /** Cuts one node off from the others of its cluster. Other centres and clients still reach it. */
  private async isolate({ machines }: Centre, ms: number): Promise<void> {
    const { network, life } = this.world;
    const { name } = this.random.pick(machines);
    const others = machines.map((machine) => machine.name).filter((other) => other !== name);
    this.world.note(`${name} is cut off from its cluster for ${ms} ms`);
    for (const other of others) network.cut(name, other);
    await sleep(life, ms);
    for (const other of others) network.mend(name, other);
  }

  private delay(from: Centre, to: Centre): void {
    const { world } = this;
    const proxy = world.proxies.get(`${from.name}>${to.name}`);
    if (proxy === undefined) {
      world.network.resetBetween(this.random.pick(from.machines).host, this.random.pick(to.machines).host);
      return;
    }
    world.note(`what ${from.name} sends to ${to.name} now arrives much later`);
    proxy.hold(LONG_FAULT_MS);
    this.faults.push(sleep(world.life, LONG_FAULT_MS + 1_000));
  }

  private async crash(centre: Centre): Promise<void> {
    const { world, random } = this;
    if (centre.machines.some(({ node }) => node === undefined)) return;
    const machine = random.pick(centre.machines);
    const ending = random.pick(['killed', 'power cut', 'stopped'] as const);
    const sinceMs = world.nowMs - UNSYNCED_MS;
    if (ending === 'stopped') machine.stop();
    else machine.end(ending);
    await sleep(world.life, random.between(1_500, 4_000));
    const mayLoseWrites = ending === 'power cut' && this.setting.appendfsync === 'everysec';
    if (mayLoseWrites && centre.machines.length === 1) this.workload.doubt(centre, sinceMs);
    machine.end('killed');
    if (this.centres.includes(centre)) machine.start();
  }
}

async function keysWithMetadata(machine: Machine): Promise<string[]> {
  const { store } = must(machine.node, 'it serves').server.keyspace;
  const found: string[] = [];
  const head = new Head();
  for (const key of await firstKeys(
    store,
    { lower: databaseStart(0, 0), upper: databaseStart(SLOT_COUNT, 0) },
    Infinity,
  )) {
    const stored = headEnd(key) === key.length ? await readNow(store, key) : undefined;
    if (stored === undefined) continue;
    readHead(head, stored, 0, stored.length);
    const header = linkHeaderOf(head);
    if (header !== undefined && (header.garbageAt !== 0 || header.marks.length > 0)) found.push(latin1(keyOfHead(key)));
  }
  return found;
}
