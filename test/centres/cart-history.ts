/**
 * A workload of ordinary Redis commands on linked keys, and its checker. Carts are sets, hashes and sorted sets whose
 * items are each added once. Counters are strings and fields of a hash.
 */

import type { Prng } from '../sim/prng.ts';
import type { World } from './world.ts';

/** The commands for each type of cart. `add` is followed by the item, and then by `after`. */
const CART_TYPES = [
  { add: ['SADD'], after: [], remove: 'SREM', list: ['SMEMBERS'] },
  { add: ['HSET'], after: ['1'], remove: 'HDEL', list: ['HKEYS'] },
  { add: ['ZADD', '1'], after: [], remove: 'ZREM', list: ['ZRANGE', '0', '-1'] },
] as const;

const CARTS = 12;
const COUNTERS = 4;

/** What the final cart must show of an item. */
type Fate = 'there' | 'gone' | 'either';

interface Cart {
  readonly key: string;
  readonly type: (typeof CART_TYPES)[number];
  readonly items: Map<string, Fate>;
}

interface Counter {
  readonly add: readonly string[];
  readonly get: readonly string[];
  acknowledged: number;
  unknown: number;
}

function isAcknowledged(reply: unknown): boolean {
  return reply !== undefined && !(reply instanceof Error);
}

function withKey([name, ...rest]: readonly string[], key: string): string[] {
  return [name as string, key, ...rest];
}

export class CartHistory {
  readonly counts = { acknowledged: 0, unknown: 0 };
  /** The errors that the failure of a node does not explain. */
  readonly errors = new Set<string>();
  private readonly world: World;
  private readonly carts: Cart[];
  private readonly counters: Counter[];
  private added = 0;

  constructor(world: World, prefix: string) {
    this.world = world;
    this.carts = Array.from({ length: CARTS }, (_, i) => ({
      key: `${prefix}cart:${i}`,
      type: CART_TYPES[i % CART_TYPES.length] as Cart['type'],
      items: new Map(),
    }));
    this.counters = Array.from({ length: COUNTERS }, (_, i) => {
      const where = i % 2 === 0 ? [`${prefix}counter:${i}`] : [`${prefix}counters`, String(i)];
      const [add, get] = i % 2 === 0 ? ['INCRBY', 'GET'] : ['HINCRBY', 'HGET'];
      return { add: [add, ...where], get: [get, ...where], acknowledged: 0, unknown: 0 };
    });
  }

  /** Makes one change at a random node. */
  async visit(random: Prng): Promise<void> {
    const node = random.below(this.world.places.length);
    // A write to a node that is known to be down would only add to the unknown outcomes, which weaken the check.
    if (!this.world.process(node).running) return;
    const cart = random.pick(this.carts);
    const dice = random.next();
    if (dice < 0.35) await this.increment(node, random.pick(this.counters), 1 + random.below(9));
    else if (dice < 0.8) await this.addItem(node, cart);
    else if (dice < 0.99) await this.removeItem(node, cart, random);
    else await this.deleteCart(node, cart);
  }

  /** Returns all carts and counters as one node shows them. Throws if a read fails. */
  async read(node: number): Promise<{ carts: string[][]; counters: number[] }> {
    const call = (words: readonly string[]): Promise<unknown> => this.world.call(node, ...words);
    const lists = await Promise.all(this.carts.map(({ key, type }) => call(withKey(type.list, key))));
    const counters = await Promise.all(this.counters.map(({ get }) => call(get)));
    return { carts: lists.map((items) => (items as string[]).toSorted()), counters: counters.map(Number) };
  }

  /** Returns what is wrong with the final state at a node. */
  async judge(node: number): Promise<string[]> {
    const { carts, counters } = await this.read(node);
    const wrong = [...this.errors];
    for (const [i, { key, items }] of this.carts.entries()) {
      const shown = new Set(carts[i]);
      for (const [item, fate] of items) {
        if (fate === 'there' && !shown.has(item)) wrong.push(`${key} has lost ${item}`);
        if (fate === 'gone' && shown.has(item)) wrong.push(`${item} has returned to ${key}`);
      }
    }
    for (const [i, { get, acknowledged, unknown }] of this.counters.entries()) {
      const value = counters[i] as number;
      if (!(value >= acknowledged && value <= acknowledged + unknown))
        wrong.push(`${get.join(' ')} is ${value}, but ${acknowledged} were acknowledged and ${unknown} are unknown`);
    }
    return wrong;
  }

  private async increment(node: number, counter: Counter, amount: number): Promise<void> {
    const reply = await this.write(node, [[...counter.add, String(amount)]]);
    counter[isAcknowledged(reply) ? 'acknowledged' : 'unknown'] += amount;
  }

  private async addItem(node: number, { key, type, items }: Cart): Promise<void> {
    const item = `item${++this.added}`;
    // Another client may remove the item before this one has its reply.
    items.set(item, 'there');
    const reply = await this.write(node, [[...withKey(type.add, key), item, ...type.after]]);
    if (!isAcknowledged(reply)) doubt(items, [item]);
  }

  private async removeItem(node: number, { key, type, items }: Cart, random: Prng): Promise<void> {
    const shown = await this.world.ask(node, withKey(type.list, key));
    if (!Array.isArray(shown) || shown.length === 0) return;
    const item = random.pick(shown as string[]);
    if (isAcknowledged(await this.write(node, [[type.remove, key, item]]))) items.set(item, 'gone');
    else doubt(items, [item]);
  }

  /** The transaction shows exactly which items the DEL has seen. */
  private async deleteCart(node: number, { key, type, items }: Cart): Promise<void> {
    const reply = await this.write(node, [['MULTI'], withKey(type.list, key), ['DEL', key], ['EXEC']]);
    if (Array.isArray(reply)) for (const item of reply[0] as string[]) items.set(item, 'gone');
    else doubt(items, items.keys());
  }

  private async write(node: number, commands: readonly (readonly string[])[]): Promise<unknown> {
    const reply = await this.world.askAll(node, commands);
    this.counts[isAcknowledged(reply) ? 'acknowledged' : 'unknown']++;
    if (reply instanceof Error && !/^(UNCERTAIN|NOQUORUM|CLUSTERDOWN|LOADING)/.test(reply.message))
      this.errors.add(reply.message);
    return reply;
  }
}

function doubt(fates: Map<string, Fate>, items: Iterable<string>): void {
  for (const item of items) if (fates.get(item) === 'there') fates.set(item, 'either');
}
