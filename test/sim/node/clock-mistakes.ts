/** Sets the clocks of some machines wrong by a second to a year, and corrects them, while everything else goes on. */

import type { Prng } from '../prng.ts';
import type { Machine } from './machine.ts';
import type { TroubleWorld } from './trouble.ts';

export const YEAR_MS = 365 * 86_400_000;

const PAUSE_MS = [100, 2_500] as const;
const WRONG_MS = [200, 8_000] as const;

export class ClockMistakes {
  steps = 0;
  /** When the clocks of half of the machines were first wrong together. From then on nobody knows the right time. */
  outvotedUs = Infinity;
  private readonly world: TroubleWorld;
  private readonly random: Prng;
  private readonly wrong = new Set<Machine>();

  constructor(world: TroubleWorld, random: Prng) {
    this.world = world;
    this.random = random;
  }

  start(): void {
    const { wrongClocks } = this.world.swarm;
    if (wrongClocks === undefined) return;
    const firsts = this.groups().map(([first]) => first as Machine);
    const count = wrongClocks === 'any' ? firsts.length : Math.floor((firsts.length - 1) / 2);
    this.goOn(this.random.shuffle(firsts).slice(0, count));
  }

  /** Returns the nodes, grouped by the clock that they share as the shards of one machine. */
  groups(): Machine[][] {
    const { machines, swarm } = this.world;
    const { shards = 1 } = swarm;
    return Array.from({ length: machines.length / shards }, (_, i) => machines.slice(i * shards, (i + 1) * shards));
  }

  groupOf(machine: Machine): Machine[] {
    return this.groups().find((group) => group.includes(machine)) ?? [machine];
  }

  /** Returns a step whose logarithm is uniform, so that seconds are as likely as months. */
  drawStepMs(leastMs = 1_000): number {
    const { random } = this;
    return Math.round(leastMs * (YEAR_MS / leastMs) ** random.next()) * random.pick([1, -1]);
  }

  /** Sets the clock wrong, unless it is. Returns a function that corrects it. */
  step(machine: Machine, ms: number): () => void {
    const { world, wrong } = this;
    if (wrong.has(machine)) return () => {};
    world.note(`the clock of ${machine.name} is set wrong by ${ms} ms`);
    this.steps++;
    const group = this.groupOf(machine);
    for (const each of group) {
      wrong.add(each);
      each.clock.jump(ms);
    }
    // The last member of a cluster that shrinks may be this one.
    if (2 * wrong.size >= world.machines.length || world.swarm.episodes.includes('shrink'))
      this.outvotedUs = Math.min(this.outvotedUs, world.loop.nowUs);
    return () => {
      world.note(`the clock of ${machine.name} is corrected`);
      for (const each of group) {
        wrong.delete(each);
        each.clock.jump(-ms);
      }
    };
  }

  private goOn(suspects: readonly Machine[]): void {
    const { random } = this;
    this.later(PAUSE_MS, () => {
      const struck = random.shuffle([...suspects]).slice(0, random.between(1, suspects.length));
      // A time server misleads all its clients alike, and they follow it within a second or two.
      const sharedMs = random.chance(0.7) ? this.drawStepMs() : undefined;
      const wrongMs = random.between(...WRONG_MS);
      for (const machine of struck) {
        this.later([0, 1_000], () => this.later([wrongMs, wrongMs], this.step(machine, sharedMs ?? this.drawStepMs())));
      }
      this.later([wrongMs, wrongMs + 1_000], () => this.goOn(suspects));
    });
  }

  private later([leastMs, mostMs]: readonly [number, number], run: () => void): void {
    const { world } = this;
    world.loop.post(this.random.between(leastMs, mostMs) * 1000, () => {
      if (world.isOpen()) run();
    });
  }
}
