/** A stall is logged with what has caused it, and `kvorum status` names the worst. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Stalls } from '../../src/dispatch/observe/stalls.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { startNodes } from '../support/cluster-process.ts';
import { startMachine } from '../support/machine-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum } from '../support/run-tool.ts';
import { silent } from '../support/silent-log.ts';
import { eventually } from '../support/until.ts';

const SECOND_US = 1_000_000;

function newStalls(): { stalls: Stalls; lines: unknown[]; stall(second: number, ms: number): void } {
  const lines: unknown[] = [];
  const stalls = new Stalls({ ...silent, warn: (_message, fields) => void lines.push(fields) });
  const subject = { command: 'lrem', key: utf8('queue') };
  const tick = { processorWaitUs: 0, collectionUs: 0, kind: 'message', name: 'FORWARD', cause: 'message' } as const;
  return {
    stalls,
    lines,
    stall: (second, ms) =>
      stalls.record({ ...tick, subject, time: second, startUs: second * SECOND_US, us: ms * 1000 }),
  };
}

test('stalls are logged at a limited rate, which hides no much worse one', () => {
  const { lines, stall } = newStalls();
  for (const [second, ms] of [100, 150, 120, 290, 300, 110].entries()) stall(second, ms);
  stall(14, 101);
  const fields = { cause: 'message', work: 'message FORWARD', command: 'lrem', key: 'queue' };
  assert.deepEqual(lines, [
    { ms: 150, ...fields },
    { ms: 300, ...fields, unlogged: 2 },
    { ms: 101, ...fields, unlogged: 1 },
  ]);
});

test('the worst stall is kept for an hour, however many follow', () => {
  const { stalls, stall } = newStalls();
  stall(0, 900);
  for (let second = 1; second < 3_600; second++) stall(second, second === 1_000 ? 500 : 101);
  const worstAt = (second: number): number[] => stalls.worst(second * SECOND_US).map(({ us }) => us / 1000);
  assert.deepEqual([worstAt(3_600).slice(0, 3), worstAt(3_600).length], [[900, 500, 101], 60]);
  assert.equal(worstAt(3_601)[0], 500);
  assert.deepEqual(worstAt(7_200), []);
});

/** A script cannot pause inside a function of the library. */
const STALLING = "redis.call('SET', KEYS[1], #cjson.decode('[' .. string.rep('1.5,', ARGV[1]) .. '1]'))";

const STALLED = /^worst stall of the last hour: \d+ ms at .*EVAL on the key slow:key$/m;

/** Runs ever longer scripts until the check passes, so that the speed of the machine does not matter. */
async function stallUntil(client: RawClient, check: () => Promise<void>): Promise<void> {
  for (let steps = 1_000_000; ; steps *= 2) {
    await client.call('EVAL', STALLING, 1, 'slow:key', steps, 'hidden');
    try {
      return await eventually(check, 1_000);
    } catch (error) {
      if (steps > 10_000_000) throw error;
    }
  }
}

for (const nodes of [1, 3]) {
  test(`the log and the status of ${nodes} nodes name the command and the key`, async (t) => {
    const cluster = await startNodes({ nodes, flags: ['--request-timeout', '30000'] });
    t.after(() => cluster.destroy());
    const logs = (): string => cluster.nodes.map(({ output }) => output).join('\n');
    await stallUntil(await RawClient.connect({ port: cluster.node(0).port }), async () => {
      assert.match((await kvorum('status', cluster.node(nodes - 1).address)).stdout, STALLED);
      assert.match(logs(), /"command":"eval","key":"slow:key".*the event loop has stalled/);
    });
    assert.doesNotMatch(logs(), /hidden/);
  });
}

test('with shards too, for a user with the rights that the status has always needed', async (t) => {
  const machine = await startMachine(2);
  t.after(() => machine.stop());
  const client = await RawClient.connect({ port: machine.port });
  const rights = '+info +cluster|info +cluster|myid +kv.members +slowlog|get +kv.hotkeys'.split(' ');
  await client.call('ACL', 'SETUSER', 'watcher', 'on', '>password', ...rights);
  await stallUntil(client, async () =>
    assert.match((await kvorum('status', machine.address, '--user', 'watcher', '--pass', 'password')).stdout, STALLED),
  );
});
