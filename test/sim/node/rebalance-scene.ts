/** A cluster with stored keys and counting clients, which an operator steers with KV.REBALANCE. */

import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { engineOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { CLIENT_PORT, machineName } from './setting.ts';
import { Stage } from './stage.ts';

export const VALUE_BYTES = 500;
const VALUE = 'v'.repeat(VALUE_BYTES);
const KEYS_PER_COMMAND = 100;

export function addressOf(index: number): string {
  return `${machineName(index)}:${CLIENT_PORT}`;
}

export class RebalanceScene {
  readonly stage: Stage;
  /** The error replies that the counting clients have got. */
  private readonly errors: string[] = [];
  private readonly random: Prng;
  private readonly keys: readonly string[];
  /** The replies to the increments of each counter. */
  private readonly counted = new Map<string, number[]>();
  private readonly clients: Promise<void>[] = [];
  private isOver = false;

  private constructor(stage: Stage, seed: number, keys: number) {
    this.stage = stage;
    this.random = new Prng(seed).split('rebalance');
    this.keys = Array.from({ length: keys }, (_, i) => `key:${i}`);
  }

  static async open(options: {
    seed: number;
    nodes: number;
    later: number;
    keys: number;
    flags?: readonly string[];
    /** Whether a new replica ingests even the smallest run of rows. */
    ingests?: boolean;
  }): Promise<RebalanceScene> {
    const flags = [...(options.flags ?? []), ...(options.ingests === true ? ['--ingest-min-size', '1'] : [])];
    const stage = await Stage.open({ ...options, flags, appendfsync: 'everysec', requestTimeoutMs: 5_000 });
    const scene = new RebalanceScene(stage.withFastDisks(), options.seed, options.keys);
    if (options.ingests === true)
      await stage.until(() => engineOf(scene.machine(0)).formats.request(), 'the feature is on', 50);
    for (const keys of scene.keyGroups()) {
      await stage.askAll(
        0,
        keys.map((key) => ['SET', key, VALUE]),
      );
    }
    return scene;
  }

  machine(index: number): Machine {
    return must(this.stage.machines[index], 'a machine');
  }

  /** Starts machines, and waits until each of them counts `members`. */
  async join(indices: readonly number[], members: number): Promise<void> {
    for (const index of indices) this.machine(index).start();
    const hasJoined = (index: number): boolean =>
      this.machine(index).node !== undefined && this.stage.members(index) === members;
    await this.stage.until(() => indices.every(hasJoined), 'the nodes join', 10);
  }

  /** Sends KV.REBALANCE with these words to a machine. Throws unless the reply is OK. */
  async steer(index: number, ...words: string[]): Promise<void> {
    const reply = await this.stage.ask(index, 'KV.REBALANCE', ...words);
    if (reply !== '+OK') throw new Error(`KV.REBALANCE ${words.join(' ')} was answered with ${reply}`);
  }

  /** Returns a function that reads the fields of the reply to KV.REBALANCE with these words. */
  async fields(index: number, ...words: string[]): Promise<(name: string) => string> {
    const reply = (await this.stage.ask(index, 'KV.REBALANCE', ...words)) ?? '';
    return (name) => new RegExp(`\\$${name} [$:]?([^ \\]]*)`).exec(reply)?.[1] ?? '';
  }

  /** Lets time pass until the status at a machine satisfies `isSo`, and returns that status. */
  async untilStatus(
    index: number,
    isSo: (field: (name: string) => string) => boolean,
  ): Promise<(name: string) => string> {
    for (let tries = 0; tries < 600; tries++) {
      const field = await this.fields(index, 'STATUS');
      if (isSo(field)) return field;
      await this.stage.loop.advance(100);
    }
    throw new Error(`the status stays ${await this.stage.ask(index, 'KV.REBALANCE', 'STATUS')}`);
  }

  async untilIdle(index: number): Promise<(name: string) => string> {
    return await this.untilStatus(index, (field) => field('state') === 'idle');
  }

  /** Starts a client at a machine that increments one of `counters` after the other, with a pause between. */
  count(index: number, counters: readonly string[], pauseMs: number): void {
    const { stage, random } = this;
    const client = new Promise<void>((resolve) => {
      let key = '';
      const next = (): void => {
        if (this.isOver) {
          connection.drop();
          resolve();
          return;
        }
        key = random.pick(counters);
        connection.send([['INCR', key]]);
      };
      const connection = stage.connect(index, {
        onOpen: next,
        onReply: (reply) => {
          if (reply.startsWith(':')) this.repliesOf(key).push(Number(reply.slice(1)));
          else this.errors.push(`${key} at ${index}: ${reply}`);
          stage.loop.post(Math.ceil(2_000 * pauseMs * random.next()), next);
        },
        onBroken: () => {
          this.errors.push(`the connection to ${index} broke`);
          resolve();
        },
      });
    });
    this.clients.push(client);
  }

  /** Stops the clients, and returns what is wrong with their replies or with the keys as a machine reads them. */
  async judge(index: number): Promise<string | undefined> {
    const { stage } = this;
    this.isOver = true;
    await stage.loop.settle(Promise.all(this.clients));
    if (this.errors.length > 0) return `${this.errors.length} errors, such as ${this.errors[0]}`;
    for (const [key, replies] of this.counted) {
      const place = replies.toSorted((a, b) => a - b).findIndex((value, i) => value !== i + 1);
      if (place >= 0) return `increment ${place + 1} of ${key} was lost or made twice`;
      const value = await stage.ask(index, 'GET', key);
      if (value !== `$${replies.length}`) return `${replies.length} increments of ${key} made ${value}`;
    }
    return (await this.findMissingKeys(index)) ?? stage.violations[0];
  }

  async findMissingKeys(index: number): Promise<string | undefined> {
    for (const keys of this.keyGroups()) {
      const found = await this.stage.ask(index, 'EXISTS', ...keys);
      if (found !== `:${keys.length}`) return `EXISTS of ${keys.length} keys was answered with ${found}`;
    }
    return undefined;
  }

  private repliesOf(key: string): number[] {
    const replies = this.counted.get(key) ?? [];
    this.counted.set(key, replies);
    return replies;
  }

  private *keyGroups(): Generator<readonly string[]> {
    for (let i = 0; i < this.keys.length; i += KEYS_PER_COMMAND) yield this.keys.slice(i, i + KEYS_PER_COMMAND);
  }
}
