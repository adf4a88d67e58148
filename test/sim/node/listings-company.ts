/**
 * Clients create pairs of keys in transactions, in a database of their own, and list or count that database: with KEYS and
 * DBSIZE, and with KEYS and SCAN in scripts. A list must have every pair that was acknowledged before it was asked for, and no
 * key that no client has tried to create.
 */

import { Company, elementsOf, numberOf, together } from './company.ts';
import type { RawReply, Talker } from './talker.ts';

const SELECT = ['SELECT', '1'];
const MAX_PAIRS = 24;

/** In runs with padding, a value has this many times its bytes. */
const PADDING_FACTORS = [1, 10, 100];

const SCAN_ALL = `
local keys, cursor = {}, '0'
repeat
  local page = redis.call('SCAN', cursor, 'COUNT', 1000)
  cursor = page[1]
  for _, key in ipairs(page[2]) do keys[#keys + 1] = key end
until cursor == '0'
return keys`;

const LISTS = [
  ['KEYS', '*'],
  ['EVAL', SCAN_ALL, '0'],
  ['EVAL', `return redis.call('KEYS', '*')`, '0'],
];

export class ListingsCompany extends Company {
  /** The checks of other keys look at database 0 only. */
  readonly keys = [];
  private readonly tried = new Set<string>();
  private readonly created: string[] = [];

  async finish(checker: Talker): Promise<void> {
    this.checkList(await checker.askSurely([SELECT, ['KEYS', '*']]), this.created.length, 'at the end');
    checker.move();
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    if (this.tried.size < 2 * MAX_PAIRS && random.chance(0.5)) await this.create(talker);
    else await talker.sleep(4 * this.world.swarm.thinkMs);
    if (random.chance(0.7)) talker.move();
    const created = this.created.length;
    const words = random.chance(0.4) ? ['DBSIZE'] : random.pick(LISTS);
    const told = await talker.ask([SELECT, words]);
    if (told.kind !== 'done') return;
    if (words[0] === 'DBSIZE') this.checkCount(numberOf(told.reply), created);
    else this.checkList(told.reply, created, `by ${words[0]} of ${talker.name}`);
  }

  private async create(talker: Talker): Promise<void> {
    const { tag, padding } = this.world.swarm;
    const pair = ['a', 'b'].map((half) => `pair${this.tried.size}${half}${tag}`);
    for (const key of pair) this.tried.add(key);
    const value = 'v'.padEnd(padding * this.random.pick(PADDING_FACTORS), '~');
    const commands = this.random.chance(0.5)
      ? [['MSET', ...pair.flatMap((key) => [key, value])]]
      : together(...pair.map((key) => ['SET', key, value]));
    const told = await talker.ask([SELECT, ...commands]);
    if (told.kind === 'done') this.created.push(...pair);
  }

  private checkCount(count: number, created: number): void {
    if (count >= created && count <= this.tried.size) return;
    this.world.violation(`DBSIZE is ${count}, after ${created} keys were created and ${this.tried.size} were tried`);
  }

  /** `created`: the number of keys that were acknowledged when the list was asked for. */
  private checkList(reply: RawReply, created: number, how: string): void {
    const listed = new Set(elementsOf(reply).map(String));
    const missing = this.created.slice(0, created).filter((key) => !listed.has(key));
    const invented = [...listed].filter((key) => !this.tried.has(key));
    if (missing.length > 0) this.world.violation(`${missing.join(' ')} not listed ${how}`);
    if (invented.length > 0) this.world.violation(`${invented.join(' ')} listed ${how}, but never created`);
  }
}
