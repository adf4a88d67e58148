/**
 * Clients create and delete keys, each once, and list them while ORDERED is set and removed. A list must have every key of
 * its range that existed all the while, and none whose deletion was acknowledged before. The empty prefix also orders the keys
 * of all other workloads, whose entries equality.ts checks.
 */

import { Company, elementsOf, MEETING_MS } from './company.ts';
import { ADMINISTERING, type Talker } from './talker.ts';

const PREFIXES = ['', 'range:', 'range:1'];

/** A write whose outcome is unknown leaves its key `unsure` for good. */
type Presence = 'unsure' | 'present' | 'deleted';

export class RangesCompany extends Company {
  readonly keys = [];
  private readonly presence = new Map<string, Presence>();

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    await checker.askSurely([['KV.POLICY', 'SET', '', 'ORDERED']], ADMINISTERING);
  }

  async finish(checker: Talker): Promise<void> {
    const listed = elementsOf(await checker.askSurely([['KEYS', 'range:*']])).map(String);
    this.check('KEYS at the end', this.presence, listed, () => true);
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    if (random.chance(0.04)) {
      const prefix = random.pick(PREFIXES);
      const keepsFeed = prefix === '' && this.world.swarm.companies?.includes('changes') === true;
      const options = [...(random.chance(0.6) ? ['ORDERED'] : []), ...(keepsFeed ? ['CHANGES'] : [])];
      const change = options.length > 0 ? ['SET', prefix, ...options] : ['DEL', prefix];
      await talker.ask([['KV.POLICY', ...change]], { refusal: /^-/ });
    } else await this.write(talker);
    if (random.chance(0.5)) talker.move();
    await (random.chance(0.8) ? this.range(talker) : this.scan(talker));
  }

  private async write(talker: Talker): Promise<void> {
    const { random, presence } = this;
    const present = [...presence.keys()].filter((key) => presence.get(key) === 'present');
    const deletes = random.below(30) < present.length;
    const keys = Array.from({ length: random.pick([1, 1, 2]) }, (_, i) =>
      deletes ? random.pick(present) : `range:${random.below(3)}:${presence.size + i}${this.world.swarm.tag}`,
    );
    for (const key of keys) presence.set(key, 'unsure');
    const create = [keys.length === 1 ? 'SET' : 'MSET', ...keys.flatMap((key) => [key, 'v'])];
    if ((await talker.ask([deletes ? ['DEL', ...keys] : create])).kind !== 'done') return;
    for (const key of keys) presence.set(key, deletes ? 'deleted' : 'present');
  }

  private async range(talker: Talker): Promise<void> {
    const { random } = this;
    const [from, limit, reverse] = [`range:${random.below(3)}`, random.pick([2, 5, 100]), random.chance(0.5)];
    const words = ['KV.RANGE', `[${from}`, '(range;', 'LIMIT', String(limit), ...(reverse ? ['REV'] : [])];
    const before = new Map(this.presence);
    const told = await talker.ask([words]);
    if (told.kind !== 'done') return;
    const listed = elementsOf(told.reply).map(String);
    const precedes = (a: string, b: string): boolean => (reverse ? a > b : a < b);
    if (listed.some((key, i) => i > 0 && !precedes(listed[i - 1] as string, key)))
      this.world.violation(`${words.join(' ')} is out of order: ${listed.join(' ')}`);
    const last = listed[limit - 1];
    this.check(words.join(' '), before, listed, (key) => key >= from && (last === undefined || !precedes(last, key)));
  }

  private async scan(talker: Talker): Promise<void> {
    const before = new Map(this.presence);
    const listed: string[] = [];
    let cursor = '0';
    do {
      const told = await talker.ask([['SCAN', cursor, 'MATCH', 'range:*', 'COUNT', '8']]);
      if (told.kind !== 'done' || !this.world.isOpen()) return;
      const [next, keys] = elementsOf(told.reply);
      cursor = String(next);
      listed.push(...elementsOf(keys).map(String));
      talker.move();
    } while (cursor !== '0');
    this.check('SCAN', before, listed, () => true);
  }

  private check(
    how: string,
    before: ReadonlyMap<string, Presence>,
    listed: string[],
    isWithin: (key: string) => boolean,
  ): void {
    const { presence, world } = this;
    for (const [key, was] of before) {
      const hasStayed = was === 'present' && presence.get(key) === 'present';
      if (hasStayed && isWithin(key) && !listed.includes(key)) world.violation(`${how} misses ${key}`);
    }
    for (const key of listed) {
      if (!presence.has(key) || before.get(key) === 'deleted' || !isWithin(key)) world.violation(`${how} lists ${key}`);
    }
  }
}
