/** Random writes and listings over short keys, so that keys, bounds and prefixes often meet. */

import type { Prng } from '../../sim/prng.ts';

export class RandomCommands {
  private readonly random: Prng;
  private readonly letters: readonly string[];

  constructor(random: Prng, letters: readonly string[]) {
    this.random = random;
    this.letters = letters;
  }

  text(length: number): string {
    return Array.from({ length }, () => this.random.pick(this.letters)).join('');
  }

  key(): string {
    return this.text(this.random.pick([0, 1, 2, 2, 3, 3, 3, 3, 4, 4, 4]));
  }

  prefix(): string {
    return this.text(this.random.pick([0, 1, 1, 1, 2]));
  }

  write(): string[] {
    const { random } = this;
    const key = this.key();
    const keys = Array.from({ length: 12 }, () => this.key());
    return random.pick([
      ['SET', key, 'v'],
      ['SET', key, 'v'.repeat(2_000)],
      ['SET', key, 'v', 'EX', '1000000'],
      ['MSET', ...keys.flatMap((each) => [each, 'v'])],
      ['HSET', key, 'field', 'v'],
      ['HDEL', key, 'field'],
      ['RPUSH', key, ...keys.map((each) => each.padEnd(200))],
      ['DEL', ...keys.slice(0, 4)],
      ['RENAME', key, this.key()],
      ['COPY', key, this.key()],
      ['MOVE', key, '1'],
    ]);
  }

  /** The keys in the reply to KEYS and SCAN have no particular order. */
  listing(): string[] {
    const { random } = this;
    const prefix = this.prefix();
    const pattern = prefix + random.pick(['*', '*', '?', `*${this.text(1)}`, '']);
    const maybe = (...words: string[]): string[] => (random.chance(0.5) ? words : []);
    if (random.chance(0.2)) return ['KEYS', pattern];
    if (random.chance(0.2)) return ['SCAN', '0', 'MATCH', pattern, 'COUNT', '100000', ...maybe('TYPE', 'hash')];
    const bounds = [0, 1].map(() => prefix + this.text(random.below(3))).sort();
    const [min = '', max = ''] = bounds.map((bound) => random.pick(['[', '(']) + bound);
    const options = [...maybe('LIMIT', String(random.pick([1, 2, 5, 40]))), ...maybe('REV'), ...maybe('WITHVALUES')];
    return ['KV.RANGE', random.chance(0.2) ? '-' : min, random.chance(0.2) ? '+' : max, ...options];
  }
}
