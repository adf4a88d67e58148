/** Clients that keep a wide lease busy with transactions, counters and large collections, and check every reply. */

import assert from 'node:assert/strict';
import { isPrompt } from '../../../src/cluster/cluster-view.ts';
import { repairModule } from '../../../src/wiring/repair.ts';
import { must } from '../../../src/util/assert.ts';
import { infoCounter } from '../../support/counters.ts';
import { differingRows } from './equality.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf } from './inside.ts';
import { Stage } from './stage.ts';

const STEP = `redis.call('RPUSH', KEYS[2], ARGV[1]) redis.call('SET', KEYS[3], ARGV[1]) return redis.call('INCR', KEYS[1])`;

/** Both lists are too large to be sent whole. */
export const LISTS = ['hot', 'cold'] as const;
const THINK_MS = 30;

/** Fifty round trips, and the two in which a client connects and is answered. */
export const MAX_WAIT_MS = 52 * 2.1;

export async function fillList(stage: Stage, list: string): Promise<void> {
  await stage.ask(0, 'RPUSH', list, ...Array.from({ length: 900 }, (_, i) => `element ${i}`));
}

export class LeaseLoad {
  readonly stage: Stage;
  /** The longest wait for a reply, in virtual time. */
  longestMs = 0;
  private readonly clients: Promise<void>[] = [];
  private readonly wrong: string[] = [];
  private isStopped = false;

  /** A hash tag puts the keys of further clients into one slot. */
  tag = '';

  private constructor(stage: Stage) {
    this.stage = stage;
  }

  /** Starts three nodes, with a round trip of about 2 ms between them. `later` more can join. */
  static async open(seed: number, later = 0): Promise<LeaseLoad> {
    const options = { nodes: 3, later, seed, appendfsync: 'everysec', copyThreshold: 4_096, requestTimeoutMs: 5_000 };
    const stage = (await Stage.open(options)).withFastDisks();
    stage.network.faults.baseUs = 1_000;
    for (const list of LISTS) await fillList(stage, list);
    await stage.loop.advance(8_000);
    return new LeaseLoad(stage);
  }

  async info(node: number, field: string): Promise<number> {
    return infoCounter((await this.stage.ask(node, 'INFO', 'everything')) ?? '', field);
  }

  /** Runs transactions at the node until it has opened one more lease, and has used it. */
  async lease(node: number): Promise<void> {
    const before = await this.info(node, 'journals_opened');
    for (let tries = 0; (await this.info(node, 'journals_opened')) === before; tries++) {
      assert.ok(tries < 50, 'no lease is opened');
      for (let i = 0; i < 4; i++) await this.stage.ask(node, 'MSET', 'a', '1', 'b', '2');
    }
    assert.equal(await this.stage.ask(node, 'MSET', 'a', '3', 'b', '4'), '+OK');
  }

  addClients(...nodes: number[]): void {
    for (const node of nodes) this.clients.push(this.run(node, `${this.tag}count${this.clients.length}`));
  }

  /** Waits until no node finds these nodes late, or has rows to bring them. */
  async caughtUp(...nodes: number[]): Promise<void> {
    const { stage } = this;
    await stage.loop.advance(500);
    const members = nodes.map((node) => clusterOf(must(stage.machines[node], 'a machine')).keeper.self);
    const isLevel = (member: number): boolean =>
      stage.machines.every(
        (each) =>
          isPrompt(clusterOf(each).keeper, member) &&
          partsOf(must(each.node, 'it serves'), repairModule).entropy.lackingAt(member) === 0,
      );
    await stage.until(() => members.every(isLevel), 'the nodes have caught up', 50);
    await stage.loop.advance(300);
  }

  /** Stops the clients, and checks their replies, and that the replicas are equal without further repair. */
  async finish(): Promise<void> {
    const { loop, machines, violations } = this.stage;
    this.isStopped = true;
    await loop.settle(Promise.all(this.clients));
    await loop.advance(100);
    assert.deepEqual([...this.wrong, ...violations], []);
    assert.deepEqual(await loop.settle(differingRows(machines.map(({ node }) => must(node, 'it serves')))), []);
  }

  private async run(node: number, counter: string): Promise<void> {
    const { stage } = this;
    const timers = stage.loop.life();
    const list = this.tag + LISTS[0];
    const expect = async (expected: string, ...words: string[]): Promise<void> => {
      const sinceMs = stage.nowMs;
      const reply = await stage.begin(node, ...words);
      this.longestMs = Math.max(this.longestMs, stage.nowMs - sinceMs);
      if (reply !== expected) this.wrong.push(`${words[0]} at node ${node}: ${reply} instead of ${expected}`);
    };
    for (let count = 0; !this.isStopped && this.wrong.length === 0;) {
      await expect(`:${++count}`, 'EVAL', STEP, '3', counter, list, `${counter}:${count}`, 'x');
      await expect(`$${count}`, 'GET', counter);
      await expect(`:${++count}`, 'INCR', counter);
      await new Promise<void>((resolve) => void timers.after(THINK_MS, resolve));
    }
  }
}
