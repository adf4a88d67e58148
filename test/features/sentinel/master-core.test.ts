/** The choice of the master, message by message, under crashes, pauses, partitions and lost messages. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MasterCore, type Request, TICK_MS } from '../../../src/features/sentinel/master-core.ts';
import { Prng } from '../../sim/prng.ts';

const SEEDS = Number(process.env['KVORUM_SEEDS'] ?? 40);
const STEP_MS = 10;
const TIMEOUT_MS = 500;
const SHAPES = [[1, 1, 1], [1, 1, 1, 1, 1], [4, 1, 2], [1, 1, 1, 1], Array<number>(11).fill(1)];

interface Process {
  readonly identity: string;
  readonly machine: string;
  core: MasterCore;
  isRunning: boolean;
  /** What it has named in turn. */
  readonly named: string[];
}

class World {
  readonly random: Prng;
  readonly processes: Process[];
  readonly machines: string[];
  readonly mastersByTerm = new Map<number, Set<string>>();
  /** Pairs of machines. */
  readonly cuts = new Set<string>();
  lossChance = 0;
  private nowMs = 0;
  private readonly events = new Map<number, (() => void)[]>();

  constructor(seed: number) {
    this.random = new Prng(seed);
    const shape = SHAPES[seed % SHAPES.length] as number[];
    this.machines = this.random.shuffle(shape.map((_, i) => `m${i}`));
    this.processes = this.machines.flatMap((machine, i) =>
      Array.from({ length: shape[i] as number }, (_, shard) => {
        const self = { identity: `${machine}.${shard}`, machine };
        return { ...self, core: new MasterCore(self, this.first), isRunning: true, named: [] };
      }),
    );
    for (const each of this.processes) this.after(this.random.between(1, TICK_MS), () => this.tick(each));
    this.pass(1_000);
  }

  get first(): string {
    return this.machines[0] as string;
  }

  shardsOf(machine: string): Process[] {
    return this.processes.filter((each) => each.machine === machine);
  }

  namedBy({ core }: Process): string | undefined {
    return core.namedAt(this.nowMs)?.master;
  }

  cut(a: string, b: string): void {
    if (a !== b) this.cuts.add(`${a} ${b}`).add(`${b} ${a}`);
  }

  inflict(fault: 'pause' | 'crash' | 'isolation' | 'stop', machine: string): void {
    if (fault === 'isolation') for (const other of this.machines) this.cut(machine, other);
    if (fault === 'stop') {
      for (const each of this.shardsOf(machine)) this.send(each, each.core.retire(this.nowMs));
      this.pass(500);
    }
    for (const each of fault === 'isolation' ? [] : this.shardsOf(machine)) {
      each.isRunning = false;
      if (fault !== 'pause') each.core = new MasterCore(each, this.first);
    }
  }

  heal(): void {
    this.cuts.clear();
    for (const each of this.processes) each.isRunning = true;
  }

  pass(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs += STEP_MS;
      for (const event of this.events.get(this.nowMs) ?? []) event();
      this.events.delete(this.nowMs);
    }
  }

  private after(ms: number, event: () => void): void {
    const atMs = this.nowMs + Math.ceil(ms / STEP_MS) * STEP_MS;
    this.events.set(atMs, [...(this.events.get(atMs) ?? []), event]);
  }

  private reaches(a: Process, b: Process): boolean {
    return a.isRunning && b.isRunning && !this.cuts.has(`${a.machine} ${b.machine}`);
  }

  private tick(self: Process): void {
    this.after(TICK_MS, () => this.tick(self));
    if (!self.isRunning) return;
    const { processes } = this;
    const seats = processes.map((other, i) => {
      const distance = Math.abs(i - processes.indexOf(self));
      const isNeighbour = distance > 0 && Math.min(distance, processes.length - distance) <= 3;
      return {
        identity: other.identity,
        machine: other.machine,
        isHealthy: this.reaches(self, other),
        isNeighbour,
        takesPart: true,
      };
    });
    const isReady = this.random.chance(0.8);
    this.send(
      self,
      self.core.observe(seats, () => isReady, this.nowMs),
    );
  }

  private send(from: Process, requests: readonly Request[]): void {
    const { core } = from;
    const { term, master } = core.choice;
    this.mastersByTerm.set(term, (this.mastersByTerm.get(term) ?? new Set<string>()).add(master));
    const named = this.namedBy(from);
    if (named !== undefined && named !== from.named.at(-1)) from.named.push(named);
    for (const request of requests) {
      const to = this.processes.find(({ identity }) => identity === request.to) as Process;
      const passes = (): boolean => this.reaches(from, to) && !this.random.chance(this.lossChance);
      const end = (answer?: Request['report']): void => {
        if (!from.isRunning) this.after(TICK_MS, () => end(answer));
        else if (from.core === core) this.send(from, core.answered(request, answer, this.nowMs));
      };
      this.after(this.random.between(1, 60), () => {
        const result = passes() ? to.core.requested(from.identity, request.report, this.nowMs) : undefined;
        this.send(to, result?.requests ?? []);
        if (result !== undefined && passes()) this.after(this.random.between(1, 60), () => end(result.answer));
        else this.after(TIMEOUT_MS, end);
      });
    }
  }
}

function onSeeds(name: string, run: (world: World, seed: string) => void): void {
  void test(name, () => {
    for (let seed = 1; seed <= SEEDS; seed++) run(new World(seed), `seed ${seed}`);
  });
}

for (const fault of ['pause', 'crash', 'isolation', 'stop'] as const) {
  onSeeds(`the ${fault} of the master causes one switch, and its return none`, (world, seed) => {
    world.inflict(fault, world.first);
    world.pass(4_000);
    const next = world.namedBy(world.processes.at(-1) as Process);
    for (const each of world.processes)
      assert.equal(world.namedBy(each), each.machine === world.first ? undefined : next, seed);
    world.heal();
    for (let ms = 0; ms < 4_000; ms += STEP_MS) {
      for (const each of world.shardsOf(world.first)) assert.notEqual(world.namedBy(each), world.first, seed);
      world.pass(STEP_MS);
    }
    for (const { named } of world.processes) assert.deepEqual(named, [world.first, next], seed);
  });
}

onSeeds('the master stays when another machine fails, or alone cannot reach it', (world, seed) => {
  for (const fault of ['pause', 'crash', 'isolation', 'stop'] as const) {
    const victim = world.random.pick(world.machines.slice(1));
    world.inflict(fault, victim);
    world.pass(3_000);
    world.heal();
    world.cut(victim, world.first);
    world.pass(5_000);
    world.heal();
    world.pass(500);
  }
  assert.deepEqual([...world.mastersByTerm.keys()], [0], seed);
});

onSeeds('after any faults all name one master, and without restarts no term has two', (world, seed) => {
  const { random, machines } = world;
  const hasRestarts = random.chance(0.4);
  world.lossChance = random.pick([0, 0.2, 0.5]);
  for (let i = 0; i < 20; i++) {
    if (random.chance(0.6)) world.heal();
    const victim = random.chance(0.7) ? random.pick(world.processes).core.choice.master : random.pick(machines);
    world.inflict(random.pick(hasRestarts ? (['crash', 'stop'] as const) : (['pause', 'isolation'] as const)), victim);
    world.cut(random.pick(machines), random.pick(machines));
    world.pass(random.between(100, 5_000));
  }
  world.heal();
  world.lossChance = 0;
  world.pass(6_000);
  const named = new Set(world.processes.map((each) => world.namedBy(each)));
  assert.ok(named.size === 1 && !named.has(undefined), seed);
  if (!hasRestarts) for (const masters of world.mastersByTerm.values()) assert.equal(masters.size, 1, seed);
});

void test('a node among members of an earlier release replaces a lost master without asking them', () => {
  const seats = ['a', 'b', 'c'].map((name) => ({
    identity: name,
    machine: name,
    isHealthy: name !== 'a',
    isNeighbour: name !== 'c',
    takesPart: name === 'c',
  }));
  const core = new MasterCore({ identity: 'c', machine: 'c' }, 'a');
  for (let ms = 0; ms <= 3_000; ms += TICK_MS)
    assert.deepEqual(
      core.observe(seats, () => true, ms),
      [],
    );
  assert.equal(core.namedAt(3_000)?.master, 'c');
});
