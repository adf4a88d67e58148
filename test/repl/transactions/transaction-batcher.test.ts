/** Batches that lock contended keys in advance, and scripts that guess at keys of which their node has no copy. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Reply } from '../../../src/commands/reply.ts';
import { isLockedState } from '../../../src/keyspace/state/row-state.ts';
import type { RowOp } from '../../../src/repl/transactions/row-op.ts';
import { RowQueue } from '../../../src/repl/transactions/row-queue.ts';
import { show } from '../../support/command-runner.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { OTHER, ROW } from './transaction-deps.ts';

const INCREMENT = `for i = 2, #KEYS do redis.call('INCR', KEYS[i]) end return redis.call('INCR', KEYS[1])`;

/** Five nodes, whose clients are all at the first. */
class Clients {
  readonly cluster = new FakeCluster({ nodes: 5 });
  readonly node = this.cluster.node(1);
  readonly steps: Record<RowOp['kind'], number> = { lock: 0, apply: 0, decide: 0, look: 0 };

  constructor() {
    const { transactions } = this.node.commands;
    const change = transactions.change.bind(transactions);
    transactions.change = (row, op, deadlineMs) => {
      this.steps[op.kind]++;
      return change(row, op, deadlineMs);
    };
  }

  send(client: number, ...words: string[]): Promise<Reply> {
    return this.node.reply(words, this.node.client(client));
  }

  increment(client: number, ...keys: string[]): Promise<Reply> {
    return this.send(client, 'EVAL', INCREMENT, String(keys.length), ...keys);
  }

  /** Commits one transaction and then a batch of three, after which `a` and `b` are 4 and are locked in advance. */
  async contend(): Promise<void> {
    await this.cluster.loop.settle(Promise.all([0, 1, 2, 3].map((client) => this.increment(client, 'a', 'b'))));
    await this.cluster.loop.advance(0.2);
    assert.ok(this.hasLocks());
  }

  hasLocks(): boolean {
    return this.cluster.nodes.some(({ replica }) =>
      [...replica.rows.values()].some(({ value }) => isLockedState(value)),
    );
  }

  async expectIdle(): Promise<void> {
    await this.cluster.loop.advance(30);
    assert.ok(!this.hasLocks());
    assert.equal(this.node.commands.transactions.protocol.pending, 0);
  }
}

void test('clients that come straight back all share one batch', async () => {
  const clients = new Clients();
  const [count, rounds] = [20, 10];
  const replies: Reply[] = [];
  const run = async (client: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      replies.push(await clients.increment(client, 'a', 'b'));
      await new Promise<void>((resolve) => clients.cluster.loop.post(500, resolve));
    }
  };
  await clients.cluster.loop.settle(Promise.all(Array.from({ length: count }, (_, client) => run(client))));
  assert.equal(new Set(replies).size, count * rounds);
  assert.ok(clients.steps.decide <= rounds + 2, `${clients.steps.decide} commits`);
  await clients.expectIdle();
});

void test('locks that were taken in advance are removed if no transaction comes', async () => {
  const clients = new Clients();
  await clients.contend();
  await clients.expectIdle();
  assert.equal(clients.steps.decide, 2);
});

void test('a transaction that takes over locks adds its other keys, and unlocks those that it does not use', async () => {
  const clients = new Clients();
  await clients.contend();
  const { lock } = clients.steps;
  assert.equal(await clients.cluster.loop.settle(clients.increment(0, 'a', 'c')), 5);
  assert.equal(clients.steps.lock, lock + 1);
  await clients.expectIdle();
  assert.deepEqual(show(await clients.cluster.run(2, 'MGET', 'a', 'b', 'c')), ['5', '4', '1']);
});

void test('a transaction that begins after a flush does not run on states that were locked before it', async () => {
  const clients = new Clients();
  await clients.contend();
  for (const { replica } of clients.cluster.nodes) {
    for (const [row, { value, version }] of replica.rows) {
      if (isLockedState(value)) replica.rows.set(row, { version: { ...version, actor: 2 ** 31 }, value: undefined });
    }
  }
  assert.equal(await clients.cluster.loop.settle(clients.increment(0, 'a', 'b')), 1);
  assert.deepEqual(show(await clients.cluster.run(2, 'MGET', 'a', 'b')), ['1', '1']);
});

void test('an entry at the front of the queues takes no transaction for which it would have to wait', async () => {
  const queue = new RowQueue<string>();
  const never = (): Promise<void> => new Promise(() => undefined);
  const [first] = [await queue.enter([ROW], never), await queue.enter([OTHER], never)];
  assert.ok(first !== undefined);
  const next = queue.reserve([ROW], first);
  assert.equal(queue.reserve([ROW], first), undefined);
  first.leave();
  await next?.reachFront();
  assert.equal(queue.gather([ROW], 'joins'), undefined);
  assert.notEqual(queue.gather([ROW, OTHER], 'waits'), undefined);
  assert.deepEqual(next?.close(), ['joins']);
});

void test('a script that computes its keys locks them in one round, once its node has seen them', async () => {
  const clients = new Clients();
  const { cluster, node } = clients;
  const { transactions } = node.commands;
  const script = `local id = redis.call('INCR', KEYS[1]) redis.call('SET', KEYS[2] .. id, 'x') return id`;
  transactions.hasCopy = () => false;
  const run = (): Promise<Reply> => cluster.loop.settle(clients.send(0, 'EVAL', script, '2', 'id', 'job:'));
  for (let id = 1; id <= 3; id++) assert.equal(await run(), id);
  const { lock } = clients.steps;
  assert.equal(await run(), 4);
  assert.equal(clients.steps.lock, lock + 2, 'the declared key that the script does not use is not locked');
  await cluster.run(2, 'SET', 'id', '10');
  assert.equal(await run(), 11, 'an outdated guess is noticed');
  assert.deepEqual(show(await cluster.run(2, 'MGET', 'job:5', 'job:11')), [null, 'x']);
});
