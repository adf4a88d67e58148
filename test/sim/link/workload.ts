/** The clients of a run, which write linked keys in every centre, and the checks of the final state. */

import { sleep } from '../../../src/env/env.ts';
import type { Machine } from '../node/machine.ts';
import type { Prng } from '../prng.ts';
import { LARGE_SET, RENEWED, TOKEN_TYPES, TokenKey } from './tokens.ts';
import type { Centre, Command, World } from './world.ts';
import { Transitions } from './transitions.ts';

/** Keys that change their type, and keys that expire. Only the agreement of the centres is checked for them. */
const MIXED = ['crdt:mixed:0', 'crdt:mixed:1'];
const EXPIRING = ['crdt:expiring:0', 'crdt:expiring:1'];

const INDEXED = ['crdt:doc:0', 'crdt:doc:1', 'crdt:doc:2'];
export const CREATE_INDEX = 'FT.CREATE colours ON HASH PREFIX 1 crdt:doc: SCHEMA colour TAG'.split(' ');

/** Every write gives this key a deadline, so it must be gone in the end. */
const DOOMED = 'crdt:doomed';

const MAX_TTL_MS = 4_000;

const READS: Readonly<Record<string, (key: string) => Command>> = {
  string: (key) => ['GET', key],
  hash: (key) => ['HGETALL', key],
  set: (key) => ['SMEMBERS', key],
  'ReJSON-RL': (key) => ['JSON.GET', key],
  zset: (key) => ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
};

export class Workload {
  acknowledged = 0;
  readonly transitions: Transitions;
  private readonly world: World;
  private readonly random: Prng;
  private readonly keys: TokenKey[];
  private readonly renewed: TokenKey[] = [];
  private serial = 0;

  constructor(world: World, hasLargeSet: boolean) {
    this.world = world;
    this.transitions = new Transitions(world);
    this.random = world.random.split('workload');
    const types = [...TOKEN_TYPES, ...TOKEN_TYPES, ...(hasLargeSet ? [LARGE_SET] : [])];
    this.keys = types.map((type, i) => new TokenKey(type, `${type.name}:${i}`));
  }

  /** One client of a centre, which runs as long as `goesOn` says so. */
  async run(centre: Centre, thinkMs: number, goesOn: () => boolean): Promise<void> {
    const { random, world } = this;
    while (goesOn()) {
      const machine = random.pick(centre.machines);
      if (machine.node !== undefined) {
        if (random.chance(0.2)) await world.send(machine, this.otherWrite());
        else if (random.chance(0.25)) await this.renew(centre, machine);
        else await this.changeTokens(centre, machine, random.pick(this.keys));
      }
      await sleep(world.life, random.next() * 2 * thinkMs);
    }
  }

  /** A centre may have lost the changes that it has acknowledged since `sinceMs`. */
  doubt(centre: Centre, sinceMs: number): void {
    for (const { changes } of this.tokenKeys) {
      for (const change of changes)
        if (change.centre === centre.name && change.endedMs >= sinceMs) change.isCertain = false;
    }
  }

  /** Lets every deadline pass. */
  outliveDeadlines(): Promise<void> {
    return this.world.loop.advance(MAX_TTL_MS + 1_000);
  }

  /** Returns what is wrong with the keys. Requires: all is sent, and no deadline is left. */
  async judge(centres: readonly Centre[]): Promise<string[]> {
    const wrong = await this.transitions.judge(centres);
    const compare = async (key: string, read: (centre: Centre) => Promise<string>): Promise<void> => {
      const shown: string[] = [];
      for (const centre of centres) shown.push(await read(centre));
      if (new Set(shown).size > 1) wrong.push(`${key} differs: ${shown.map((text) => text.slice(0, 200)).join(' | ')}`);
    };
    for (const tokenKey of this.tokenKeys) {
      const { key, type } = tokenKey;
      await compare(key, async (centre) => {
        const tokens = type.tokensIn(await this.world.ask(centre, ...type.read(key)));
        for (const text of tokenKey.judge(tokens)) wrong.push(`in ${centre.name}, ${text}`);
        return tokens.toSorted((a, b) => a - b).join();
      });
    }
    for (const key of [...MIXED, ...EXPIRING, ...INDEXED]) await compare(key, (centre) => this.describe(centre, key));
    await compare('DBSIZE', async (centre) => String(await this.world.ask(centre, 'DBSIZE')));
    for (const centre of centres) {
      wrong.push(...(await this.judgeIndex(centre)));
      if ((await this.world.ask(centre, 'EXISTS', DOOMED)) !== 0)
        wrong.push(`in ${centre.name}, ${DOOMED} has not expired`);
    }
    return wrong;
  }

  private get tokenKeys(): TokenKey[] {
    return [...this.keys, ...this.renewed, ...this.transitions.refilled];
  }

  /** The index of each centre must find exactly the hashes that merges, expiry and deletions have left red. */
  private async judgeIndex(centre: Centre): Promise<string[]> {
    const red: string[] = [];
    for (const key of INDEXED) if ((await this.world.ask(centre, 'HGET', key, 'colour')) === 'red') red.push(key);
    const reply = await this.world.ask(centre, 'FT.SEARCH', 'colours', '@colour:{red}', 'NOCONTENT');
    const found = Array.isArray(reply) ? reply.slice(1).map(String).toSorted().join() : String(reply);
    return found === red.join() ? [] : [`in ${centre.name}, the index finds ${found} instead of ${red.join()}`];
  }

  private async describe(centre: Centre, key: string): Promise<string> {
    const type = String(await this.world.ask(centre, 'TYPE', key));
    const read = READS[type]?.(key);
    const value = read === undefined ? [] : [await this.world.ask(centre, ...read)].flat().map(String);
    return `${type} ${(type === 'zset' ? value : value.toSorted()).join()}`;
  }

  private otherWrite(): Command[] {
    const { random } = this;
    const value = String(++this.serial);
    const ttl = String(random.between(100, MAX_TTL_MS));
    const [mixed, expiring] = [random.pick(MIXED), random.pick(EXPIRING)];
    const del = ['DEL', mixed];
    const indexed = random.pick(INDEXED);
    return random.pick([
      [['SET', mixed, value]],
      [['INCR', mixed]],
      [del, ['SADD', mixed, value]],
      [del, ['HSET', mixed, value, value]],
      [del, ['ZADD', mixed, value, 'member']],
      [del, ['JSON.SET', mixed, '$', `{"n":${value}}`]],
      [['SETRANGE', mixed, '2000', value]],
      [['HSET', indexed, 'colour', 'red']],
      [['HSET', indexed, 'colour', random.pick(['red', 'blue'])]],
      [
        random.pick([
          ['DEL', indexed],
          ['PEXPIRE', indexed, ttl],
        ]),
      ],
      [['SET', expiring, value, 'PX', ttl]],
      [['INCR', expiring]],
      [['PEXPIRE', expiring, ttl]],
      [['PERSIST', expiring]],
      [['SET', DOOMED, value, 'PX', ttl]],
    ]);
  }

  /** Removes the deadline of the key that some centre has written last, and writes the next one. */
  private async renew(centre: Centre, machine: Machine): Promise<void> {
    const { world, renewed } = this;
    const last = renewed.at(-1);
    const next = new TokenKey(RENEWED, `${RENEWED.name}:${renewed.length}`);
    renewed.push(next);
    await world.send(machine, [RENEWED.add(next.key, [next.issued++])]);
    if (last === undefined || (await world.send(machine, [['PERSIST', last.key]])) !== 1) return;
    last.changes.push({ isRemoval: false, tokens: [0], centre: centre.name, endedMs: world.nowMs, isCertain: true });
  }

  private async changeTokens(centre: Centre, machine: Machine, tokenKey: TokenKey): Promise<void> {
    const { random, world } = this;
    const { type, key, changes } = tokenKey;
    const record = (isRemoval: boolean, tokens: readonly number[] | undefined, reply: unknown): void => {
      const isCertain = isSuccess(reply);
      this.acknowledged += Number(isCertain);
      changes.push({ isRemoval, tokens, centre: centre.name, endedMs: world.nowMs, isCertain });
    };
    const choice = random.next();
    if (choice < 0.65 && tokenKey.issued + type.atOnce <= type.capacity) {
      const tokens = Array.from({ length: type.atOnce }, () => tokenKey.issued++);
      record(false, tokens, await world.write(machine, [type.add(key, tokens)]));
    } else if (choice < 0.9 && type.removeOne !== undefined) {
      // Recent tokens are those whose addition may still be on its way.
      const token = tokenKey.issued - 1 - random.below(4);
      const reply = await world.send(machine, [type.removeOne(key, token)]);
      if (reply !== 0) record(true, [token], reply);
    } else if (choice >= 0.8 && type.removeRead !== undefined) {
      const read = await world.send(machine, [type.read(key)]);
      if (isSuccess(read)) record(true, type.tokensIn(read), await world.send(machine, [type.removeRead(key, read)]));
    } else if (choice >= 0.8) {
      const reply = await world.write(machine, [['MULTI'], type.read(key), type.removeAll(key), ['EXEC']]);
      const isDone = Array.isArray(reply) && reply.every(isSuccess);
      record(true, isDone ? type.tokensIn(reply[0]) : undefined, isDone ? reply : undefined);
    }
  }
}

function isSuccess(reply: unknown): boolean {
  return reply !== undefined && !(reply instanceof Error);
}
