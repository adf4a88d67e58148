/** Random commands on a large list. They reach gaps, fractions, spreads, ranks and range deletes. */

import type { SeededRandom } from '../crash/seeded-random.ts';

export type Words = [name: string, ...words: string[]];

export class ListSession {
  private readonly random: SeededRandom;
  private readonly size: number;
  private made = 0;

  /** The list stays at about `size` elements. */
  constructor(random: SeededRandom, size: number) {
    this.random = random;
    this.size = size;
  }

  /** Returns a few commands for a list that has these elements. */
  next(key: string, items: readonly string[]): Words[] {
    const { random, size } = this;
    if (items.length < size / 2) return [this.push(key, size / 2)];
    const kind = random.below(20);
    if (kind === 0) return this.crowd(key, this.known(items));
    if (kind === 1) return this.times(40, () => this.search(key, items));
    return this.times(1 + random.below(5), () => (random.below(3) === 0 ? this.read(key) : this.write(key, items)));
  }

  /** Inserts at one place until no key is left there. */
  private crowd(key: string, first: string): Words[] {
    const { random } = this;
    const sides = random.pick([['BEFORE'], ['AFTER'], ['BEFORE', 'AFTER']]);
    const follows = random.below(2) === 0;
    let pivot = first;
    return this.times(random.pick([20, 60]), () => {
      const words: Words = ['LINSERT', key, random.pick(sides), pivot, this.item()];
      if (follows) pivot = words[4] as string;
      return words;
    });
  }

  private search(key: string, items: readonly string[]): Words {
    const { random } = this;
    return random.pick<() => Words>([
      () => ['LREM', key, random.pick(['0', '1', '-1', '2']), this.known(items)],
      () => ['LREM', key, random.pick(['0', '1', '-1']), `item-${this.made - 1 - random.below(9)}`],
      () => ['LINSERT', key, random.pick(['BEFORE', 'AFTER']), this.known(items), this.item()],
      () => ['LINSERT', key, random.pick(['BEFORE', 'AFTER']), this.known(items), this.known(items)],
      () => (random.below(2) === 0 ? this.push(key, 2) : [random.pick(['LPOP', 'RPOP']), key, '2']),
    ])();
  }

  private write(key: string, items: readonly string[]): Words {
    const { random } = this;
    const many = (): number => random.below(random.below(12) === 0 ? this.size / 2 : 9);
    if (random.below(3) === 0) return this.search(key, items);
    return random.pick<() => Words>([
      () => this.push(key, 1 + many()),
      () => [random.pick(['LPOP', 'RPOP']), key],
      () => [random.pick(['LPOP', 'RPOP']), key, String(many())],
      () => ['LTRIM', key, String(many()), String(-1 - many())],
      () => ['LMOVE', key, key, random.pick(['LEFT', 'RIGHT']), random.pick(['LEFT', 'RIGHT'])],
      () => ['LSET', key, String(random.below(items.length) - (items.length >> 1)), this.item()],
    ])();
  }

  private read(key: string): Words {
    const { random } = this;
    const index = random.below(2 * this.size) - this.size;
    return random.pick<Words>([
      ['LINDEX', key, String(index)],
      ['LRANGE', key, String(index), String(index + random.below(200))],
      ['LRANGE', key, '0', '20'],
      ['LPOS', key, 'same', 'COUNT', '0', 'RANK', random.pick(['1', '-2']), 'MAXLEN', String(Math.abs(index))],
    ]);
  }

  private push(key: string, count: number): Words {
    return [this.random.pick(['LPUSH', 'RPUSH']), key, ...this.times(count, () => this.item())];
  }

  private item(): string {
    return this.random.below(60) === 0 ? 'same' : `item-${this.made++}`;
  }

  /** An element, often near an end. */
  private known(items: readonly string[]): string {
    const { random } = this;
    const index = random.below(random.pick([3, 300, items.length, items.length]));
    return items.at(random.below(2) === 0 ? index : -1 - index) ?? 'none';
  }

  private times<T>(count: number, make: () => T): T[] {
    return Array.from({ length: count }, make);
  }
}
