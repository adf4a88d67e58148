/** Clients whose linked keys go through changes of state: sets that expire and are refilled, and a policy that is removed. */

import { sleep } from '../../../src/env/env.ts';
import type { Prng } from '../prng.ts';
import { REFILLED, TokenKey } from './tokens.ts';
import type { Centre, Command, World } from './world.ts';

const MAX_TTL_MS = 1_500;

/** A set is refilled up to this long after its deadline, which is about when the floor passes it. */
const MAX_IDLE_MS = 9_000;

export const RELINKED_PREFIX = 'relinked:';

/** Increments are the even powers of two, so one that counts twice shows as an odd one. */
const MAX_INCREMENTS = 24;
const ODD_BITS = BigInt(`0b${'10'.repeat(MAX_INCREMENTS + 2)}`);

const COUNTERS: readonly { add(amount: string): Command; readonly read: Command }[] = [
  { add: (amount) => ['INCRBY', 'relinked:string', amount], read: ['GET', 'relinked:string'] },
  { add: (amount) => ['HINCRBY', 'relinked:hash', 'n', amount], read: ['HGET', 'relinked:hash', 'n'] },
];

export class Transitions {
  /** Sets that have expired. They get no further deadline and no removal, so every member added since must stay. */
  readonly refilled: TokenKey[] = [];
  private readonly world: World;
  private readonly random: Prng;
  private increments = 0;

  constructor(world: World) {
    this.world = world;
    this.random = world.random.split('transitions');
  }

  /** Lets a set expire, and refills it some time later. Other centres then add to it too. */
  async refill(centres: readonly Centre[], serial: number): Promise<void> {
    const { world, random } = this;
    const tokenKey = new TokenKey(REFILLED, `${REFILLED.name}:${serial}`);
    const { key } = tokenKey;
    const ttlMs = random.between(100, MAX_TTL_MS);
    const created = await this.transact(random.pick(centres), ['SADD', key, 'old'], ['PEXPIRE', key, String(ttlMs)]);
    if (created === undefined) return;
    this.refilled.push(tokenKey);
    await sleep(world.life, ttlMs + random.between(300, MAX_IDLE_MS));
    for (const centre of random.shuffle([...centres]).slice(0, random.between(2, 3))) {
      const tokens = Array.from({ length: random.pick([1, 1, 1, 200]) }, () => tokenKey.issued++);
      const replies = await this.transact(centre, REFILLED.add(key, tokens), ['PTTL', key]);
      const isCertain = replies?.[1] === -1;
      tokenKey.changes.push({ isRemoval: false, tokens, centre: centre.name, endedMs: world.nowMs, isCertain });
      await sleep(world.life, random.between(0, 1_000));
    }
  }

  /** Increments the counters everywhere, removes their policy in some centres, increments them, and sets it again. */
  async relink(centres: readonly Centre[]): Promise<void> {
    const { world, random } = this;
    const incrementAll = async (some: readonly Centre[]): Promise<void> => {
      for (const centre of random.shuffle([...some])) await this.increment(centre);
      await sleep(world.life, random.between(500, 3_000));
    };
    const unlinked = random.shuffle([...centres]).slice(0, random.between(1, centres.length));
    await incrementAll(centres);
    for (const centre of unlinked) await world.repeat(centre, ['KV.POLICY', 'DEL', RELINKED_PREFIX]);
    await incrementAll(random.pick([unlinked, centres, unlinked.slice(0, 1)]));
    for (const centre of unlinked)
      await world.repeat(centre, ['KV.POLICY', 'SET', RELINKED_PREFIX, 'conflict', 'crdt']);
    await incrementAll(random.pick([[], centres]));
  }

  /** Returns what is wrong with the counters. Increments may be lost, because the later of two values wins. */
  async judge(centres: readonly Centre[]): Promise<string[]> {
    const wrong: string[] = [];
    for (const { read } of COUNTERS) {
      const values: bigint[] = [];
      for (const centre of centres) values.push(BigInt(((await this.world.ask(centre, ...read)) ?? 0) as string));
      if (new Set(values).size > 1) wrong.push(`${read[1]} differs: ${values.join(' | ')}`);
      if (values.some((value) => (value & ODD_BITS) !== 0n)) wrong.push(`${read[1]} counts an increment twice`);
    }
    return wrong;
  }

  private async increment(centre: Centre): Promise<void> {
    const amount = String(4 ** this.increments++);
    await this.transact(centre, ...COUNTERS.map((counter) => counter.add(amount)));
  }

  /** Returns the replies of the commands, or undefined if the transaction was not acknowledged. */
  private async transact(centre: Centre, ...commands: readonly Command[]): Promise<unknown[] | undefined> {
    const reply = await this.world.write(this.random.pick(centre.machines), [['MULTI'], ...commands, ['EXEC']]);
    return Array.isArray(reply) ? (reply as unknown[]) : undefined;
  }
}
