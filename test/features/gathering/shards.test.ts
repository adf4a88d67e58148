/** Gathering and its advice with their real thresholds, on a machine with shards. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { collectStatus } from '../../../src/console/status.ts';
import { multi, times } from '../../bench/patterns/pattern.ts';
import { startMachine } from '../../support/machine-process.ts';
import { RawClient } from '../../support/raw-client.ts';
import { kvorum } from '../../support/run-tool.ts';
import { KVORUM_MAIN } from '../../support/server-process.ts';
import { until } from '../../support/until.ts';

void test('a queue is gathered, and kvorum status names the prefix that needs a hash tag', async (context) => {
  const machine = await startMachine(2);
  context.after(() => machine.stop());
  const client = await RawClient.connect(machine);
  let jobs = 0;
  const clients = await Promise.all(times(8, () => RawClient.connect(machine)));
  const work = async (own: RawClient, worker: string): Promise<void> => {
    for (let i = 0; i < 10; i++) {
      await own.pipeline(multi(['INCR', 'mail'], ['INCR', worker]));
      await own.pipeline(multi(['INCR', 'rq:queue'], ['SET', `rq:job:${++jobs}`, 'queued']));
    }
  };
  await until('the slots have been gathered, and the prefix is found', async () => {
    await Promise.all(clients.map((own, i) => work(own, `working:${i}`)));
    const events = String(await client.callRaw('KV.EVENTS', 'KIND', 'move'));
    const prefixes = String(await client.callRaw('KV.UNTAGGED'));
    return /gathering slots.*rebalancing finished/s.test(events) && prefixes.includes('rq:job:');
  });
  assert.deepEqual(await client.call('MGET', 'mail', 'rq:queue'), [String(jobs), String(jobs)]);
  const { stdout } = await promisify(execFile)(process.execPath, [
    KVORUM_MAIN,
    'status',
    '--server',
    machine.address,
  ]).catch((error: { stdout: string }) => error);
  assert.deepEqual(stdout.match(/keys with the prefix \S+ need a hash tag/g), [
    'keys with the prefix rq:job: need a hash tag',
  ]);

  // These are the commands that `kvorum status` of release 0.5 needs.
  const rules = '+info +cluster +client +slowlog +kv.members +kv.hotkeys'.split(' ');
  await client.call('ACL', 'SETUSER', 'watcher', 'on', '>word', '~*', ...rules);
  const watched = await kvorum('status', machine.address, '--user', 'watcher', '--pass', 'word');
  assert.equal(watched.stdout.match(/^\S+ +ok /gm)?.length, 1, watched.stdout + watched.stderr);
  assert.doesNotMatch(watched.stdout, /hash tag/);
  for (const each of clients) assert.deepEqual(await each.call('ACL', 'LOG'), []);
});

void test('the console shows a member that does not know KV.UNTAGGED', async () => {
  const member = ['id', 'a', 'number', 1, 'address', 'host:1', 'status', 'alive', 'reachable', 1];
  const { nodes } = await collectStatus({
    address: 'host:1',
    nowMs: 0,
    run: ({ commands }) =>
      commands.some(([name]) => name === 'KV.UNTAGGED')
        ? Promise.reject(new Error('ERR the console does not run this command'))
        : Promise.resolve(commands.map(([name]) => (name === 'KV.MEMBERS' ? [member] : 'role:master\r\n'))),
  });
  assert.deepEqual(
    nodes.map(({ info, failure }) => [info, failure]),
    [[{ role: 'master' }, undefined]],
  );
});
