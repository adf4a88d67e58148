/** A handler that throws unexpectedly, or needs too much memory, gives an error reply and leaves the data as it was. */

import assert from 'node:assert/strict';
import { afterEach, describe, test } from 'node:test';
import { AssertionError } from '../../src/util/assert.ts';
import type { Command } from '../../src/commands/command.ts';
import type { CommandTable } from '../../src/commands/table.ts';
import type { Env } from '../../src/env/env.ts';
import { budget } from '../../src/util/budget.ts';
import type { ClientContext } from '../../src/dispatch/client.ts';
import { INTERNAL_ERROR } from '../../src/dispatch/handler-faults.ts';
import { NO_MACHINE } from '../../src/dispatch/machine.ts';
import type { Server } from '../../src/dispatch/server-state.ts';
import { show } from '../support/command-runner.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

const FAILED = `-${INTERNAL_ERROR}`;
const MIB = 2 ** 20;

type Row = { -readonly [Field in keyof Command<ClientContext>]: Command<ClientContext>[Field] };

/** Servers with their logs, and the commands of one client. */
class Target {
  readonly logged: string[] = [];
  readonly run: (...words: readonly string[]) => Promise<unknown>;
  private readonly servers: readonly Server[];

  constructor(servers: readonly Server[], run: Target['run']) {
    this.servers = servers;
    this.run = run;
    const keep: Env['log']['error'] = (_message, fields) => void this.logged.push(JSON.stringify(fields));
    for (const { env } of servers) Object.assign(env.log, { error: keep });
  }

  /** Makes a command throw after it has staged its changes, or after its first slice. */
  break(name: string, error = new TypeError('a bug')): void {
    for (const server of this.servers) {
      const row = server.findCommand(name) as ReturnType<CommandTable<ClientContext>['get']> as Row;
      const { run, runSliced } = row;
      row.run &&= (view, args, context) => {
        void run?.(view, args, context);
        throw error;
      };
      row.runSliced &&= function* (view, args, context) {
        yield* runSliced?.(view, args, context) ?? [];
        yield undefined;
        throw error;
      };
    }
  }

  async exec(...commands: readonly (readonly string[])[]): Promise<unknown> {
    await this.run('MULTI');
    for (const words of commands) await this.run(...words);
    return await this.run('EXEC');
  }
}

function standalone(): Target & { runner: TicksRunner } {
  const runner = new TicksRunner({ store: new MemoryStore() });
  return Object.assign(new Target([runner.server], (...words) => runner.run(0, ...words)), { runner });
}

/** With two replicas on four nodes, most keys are forwarded. */
function clustered(): Target {
  const cluster = new FakeCluster({ nodes: 4, replicas: 2 });
  const servers = cluster.nodes.map(({ server }) => server);
  return new Target(servers, async (...words) => show(await cluster.run(1, ...words)));
}

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];

function numbers(count: number): string[] {
  return Array.from({ length: count }, (_, i) => String(i));
}

afterEach(() => budget.watch(undefined));

for (const start of [standalone, clustered]) {
  void describe(start.name, () => {
    void test('a command that throws gets an error and a log line, and changes nothing', async () => {
      const target = start();
      for (const name of ['append', 'msetnx', 'strlen', 'mget', 'echo']) target.break(name);
      for (const key of KEYS) {
        assert.equal(await target.run('APPEND', key, 'x'), FAILED);
        assert.equal(await target.run('STRLEN', key), FAILED);
      }
      assert.equal(await target.run('MSETNX', 'a', '1', 'b', '2'), FAILED);
      assert.equal(await target.run('MGET', 'a', 'b'), FAILED);
      assert.equal(await target.run('ECHO', 'a'), FAILED);
      assert.equal(await target.run('EXISTS', ...KEYS), 0);
      assert.match(target.logged[0] ?? '', /"command":"append".*TypeError: a bug/);
    });

    void test('EXEC and scripts are abandoned whole', async () => {
      const target = start();
      target.break('append');
      const script = "redis.call('SET', KEYS[1], 1) redis.pcall('APPEND', KEYS[#KEYS], 1) return 1";
      for (const key of KEYS) {
        for (const other of [key, 'other']) {
          const reply = await target.exec(['SET', key, '1'], ['APPEND', other, '1'], ['INCR', key]);
          assert.deepEqual(new Set([reply].flat()), new Set([FAILED]));
          assert.equal(await target.run('EVAL', script, '2', key, other), FAILED);
        }
        assert.equal(await target.run('EVAL', script, '1', key), FAILED);
      }
      assert.equal(await target.run('EXISTS', 'other', ...KEYS), 0);
      assert.deepEqual(await target.exec(['INCR', 'a']), [1]);
    });

    void test('a command without keys fails by itself in EXEC', async () => {
      const target = start();
      target.break('echo');
      assert.deepEqual(await target.exec(['INCR', 'a'], ['ECHO', 'x']), [1, FAILED]);
    });

    void test('a sliced command that throws in a later turn gets an error', async () => {
      const target = start();
      await target.run('SADD', 'set', ...numbers(3000));
      target.break('smembers');
      target.break('keys');
      assert.equal(await target.run('SMEMBERS', 'set'), FAILED);
      assert.equal(await target.run('KEYS', '*'), FAILED);
    });

    void test('large commands are refused when the heap is full, and small ones still run', async () => {
      const target = start();
      await target.run('SADD', 'set', 'member');
      budget.watch({ ...NO_MACHINE, heapLimitBytes: 512 * MIB, memory: () => ({ heapBytes: 400 * MIB }) });
      const loop = "for i = 1, 9000 do redis.pcall('SADD', KEYS[1], i) end";
      const replies = [
        await target.run('RPUSH', 'a', ...numbers(10_000)),
        await target.run('SADD', 'set', ...numbers(9000)),
        await target.run('EVAL', loop, '1', 'a'),
        await target.run('SRANDMEMBER', 'set', '-100000'),
        await target.exec(...numbers(9000).map((member) => ['SADD', 'a', member])),
      ];
      for (const reply of replies) assert.match(String(reply), /^-OOM the command needs more than half of/);
      assert.equal(await target.run('INCR', 'a'), 1);
    });

    void test('a reply that would not fit in memory is refused', async () => {
      const target = start();
      await target.run('SET', 'a', 'x'.repeat(MIB));
      budget.watch({ ...NO_MACHINE, totalMemoryBytes: 1024 * MIB });
      const keys = Array<string>(2000).fill('a');
      const refused = /^-OOM the reply would be larger than 1024 MiB/;
      assert.match(String(await target.run('MGET', ...keys)), refused);
      assert.match(String(await target.exec(...keys.map((key) => ['GET', key]))), refused);
    });
  });
}

void test('a blocked command that throws when it is served gets an error, and the element stays', async () => {
  const target = standalone();
  const blocked = target.runner.begin(1, 'BLPOP', 'list', '0');
  target.break('blpop');
  assert.equal(await target.run('RPUSH', 'list', 'x'), 1);
  assert.equal(await blocked, FAILED);
  assert.equal(await target.run('LLEN', 'list'), 1);
});

void test('a failed assertion and a failure in the commit are not turned into replies', async () => {
  const target = standalone();
  target.break('append', new AssertionError('an invariant'));
  await assert.rejects(target.run('APPEND', 'a', 'x'), AssertionError);
  target.runner.store.write = () => {
    throw new TypeError('in the commit');
  };
  await assert.rejects(target.run('SET', 'a', 'x'), /in the commit/);
});

void test('queued commands and watched keys of all clients share one limit', async () => {
  const { runner } = standalone();
  Object.assign(runner.server, { machine: { ...NO_MACHINE, heapLimitBytes: 4 * MIB } });
  for (const i of [0, 1, 2]) runner.server.clients.set(i, runner.client(i));
  const queue = async (client: number, count: number): Promise<unknown[]> => {
    await runner.begin(client, 'MULTI');
    const replies = await Promise.all(numbers(count).map((key) => runner.begin(client, 'SET', key, 'v')));
    return replies.filter((reply) => reply !== 'QUEUED');
  };
  const refused = '-OOM the queued commands and watched keys of all clients would take more than 1 MiB of the heap';
  assert.deepEqual(await queue(0, 2300), []);
  assert.deepEqual(await queue(1, 2300), [refused]);
  assert.match(String(await runner.run(1, 'EXEC')), /^-EXECABORT/);

  assert.equal(await runner.run(1, 'WATCH', ...numbers(1000)), refused);
  assert.deepEqual(await queue(1, 1), []);
  assert.match(String(await runner.run(1, 'EXEC')), /^-EXECABORT/);

  assert.deepEqual(await queue(2, 50), [], 'a small transaction is not refused');
  assert.equal(await runner.run(0, 'DISCARD'), 'OK');
  assert.deepEqual(await queue(1, 2000), []);
  assert.equal(((await runner.run(1, 'EXEC')) as unknown[]).length, 2000);
});
