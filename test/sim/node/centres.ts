/** A simulated cluster in several data centres, and the clients of its scenarios. */

import assert from 'node:assert/strict';
import type { Topology } from '../../../src/cluster/topology.ts';
import { must } from '../../../src/util/assert.ts';
import { topologyOf } from './inside.ts';
import type { Machine } from './machine.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';

/** The default of `request-timeout`. */
const REQUEST_TIMEOUT_MS = 5_000;

export class Centres {
  readonly stage: Stage;
  private readonly centres: readonly string[];

  private constructor(stage: Stage, centres: readonly string[]) {
    this.stage = stage;
    this.centres = centres;
  }

  /** `centres` has the data centre of each machine. The last `later` machines are not started. */
  static async open(options: {
    seed: number;
    centres: readonly string[];
    replicas: number;
    later?: number;
  }): Promise<Centres> {
    const nodes = options.centres.length - (options.later ?? 0);
    const stage = await Stage.open({ ...options, nodes, requestTimeoutMs: REQUEST_TIMEOUT_MS });
    return new Centres(stage, options.centres);
  }

  /** Returns the indices of a centre's running machines. */
  of(centre: string): number[] {
    return this.centres.flatMap((name, i) => (name === centre && this.stage.machines[i]?.isUp === true ? [i] : []));
  }

  /** Sets the round trip between all centres. */
  distance(rttMs: number): void {
    for (const [from, to] of this.remotePairs()) this.stage.network.lag(from, to, 500 * rttMs);
  }

  /** Cuts all links between centres. */
  cut(): void {
    for (const [from, to] of this.remotePairs()) this.stage.network.cut(from, to);
  }

  /** Returns the last reply to the commands, and how long they took. */
  async timed(index: number, ...commands: string[][]): Promise<{ reply: string | undefined; ms: number }> {
    const { loop } = this.stage;
    const beganUs = loop.nowUs;
    const reply = await this.stage.askAll(index, commands);
    return { reply, ms: (loop.nowUs - beganUs) / 1000 };
  }

  /** Returns a field of CLUSTER INFO. */
  async field(index: number, name: string): Promise<string> {
    const value = new RegExp(`${name}:(.*)`).exec((await this.stage.ask(index, 'CLUSTER', 'INFO')) ?? '')?.[1];
    assert.ok(value !== undefined, name);
    return value;
  }

  private remotePairs(): [string, string][] {
    return this.centres.flatMap((own, from) =>
      this.centres.flatMap((other, to): [string, string][] =>
        own === other ? [] : [[machineName(from), machineName(to)]],
      ),
    );
  }
}

export const KEYS = Array.from({ length: 24 }, (_, i) => `key${i}`);

export const TRANSFER = "redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])";

export function machineOf(stage: Stage, index: number): Machine {
  return must(stage.machines[index], 'the machine exists');
}

export function topologyAt(stage: Stage, index: number): Topology {
  return must(topologyOf(must(machineOf(stage, index).node, 'it serves')), 'it is a member');
}

/** Sends the commands at once, each on a connection of its own. */
export function together(stage: Stage, index: number, commands: readonly string[][]): Promise<(string | undefined)[]> {
  return stage.loop.settle(Promise.all(commands.map((words) => stage.begin(index, ...words))));
}

export async function incrementAll(stage: Stage, index: number, expected: number): Promise<void> {
  const replies = await together(
    stage,
    index,
    KEYS.map((key) => ['INCR', key]),
  );
  assert.deepEqual(
    replies,
    KEYS.map(() => `:${expected}`),
  );
}

const PAIRS = [
  ['from', 'to'],
  ['{t}from', '{t}to'],
  ['{u}from', '{u}to'],
  ['left', 'right'],
];

/** Clients that move units between pairs of keys until their node fails, so that it holds locks and leases then. */
export class Transfers {
  private readonly stage: Stage;
  private readonly acknowledged = PAIRS.map(() => 0);

  private constructor(stage: Stage) {
    this.stage = stage;
  }

  /** Resolves once each client has made `count` transfers. */
  static async start(stage: Stage, index: number, count: number): Promise<Transfers> {
    const transfers = new Transfers(stage);
    for (const [i, pair] of PAIRS.entries()) void transfers.run(index, i, pair);
    await stage.until(() => transfers.acknowledged.every((made) => made >= count), 'transactions commit', 1);
    return transfers;
  }

  /** Every pair accepts another transfer, has all acknowledged ones, and has none in part. */
  async check(index: number): Promise<void> {
    const { stage, acknowledged } = this;
    for (const [i, pair] of PAIRS.entries()) {
      const reply = await stage.ask(index, 'EVAL', TRANSFER, '2', ...pair);
      const count = Number(reply?.slice(1));
      assert.ok(count > (acknowledged[i] ?? 0), `${pair.join()}: ${reply} after ${acknowledged[i]} transfers`);
      assert.equal(await stage.ask(index, 'MGET', ...pair), `[$${-count} $${count}]`);
    }
  }

  private async run(index: number, i: number, pair: readonly string[]): Promise<void> {
    while ((await this.stage.begin(index, 'EVAL', TRANSFER, '2', ...pair))?.startsWith(':') === true) {
      this.acknowledged[i] = (this.acknowledged[i] ?? 0) + 1;
    }
  }
}
