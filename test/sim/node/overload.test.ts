/** Whole nodes under load: what a refusal means for the commands around it, who is no load, and slow replicas and disks. */

import assert from 'node:assert/strict';
import { USUAL_FLOOR } from '../../../src/resp/window-floor.ts';
import { must } from '../../../src/util/assert.ts';
import type { ReplyText } from './operation.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { counterOf, infoCounter } from '../../support/counters.ts';

/** Sends the commands in one piece on a new connection. The result grows as the replies arrive. */
function pipeline(stage: Stage, index: number, commands: readonly string[]): ReplyText[] {
  const replies: ReplyText[] = [];
  const client = stage.connect(index, {
    onOpen: () => client.send(commands.map((command) => command.split(' '))),
    onReply: (reply) => void replies.push(reply),
    onBroken: () => assert.fail('the connection broke'),
  });
  return replies;
}

async function infoField(stage: Stage, index: number, name: string): Promise<number> {
  const info = (await stage.ask(index, 'INFO', 'everything')) ?? '';
  return infoCounter(info, name);
}

scenario(
  'commands that have waited too long are refused without effect, and a transaction as a whole',
  async (seed) => {
    const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
    assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'max-queue-wait', '50'), '+OK');
    assert.equal(await stage.ask(0, 'SET', 'c', '0'), '+OK');
    const peers = [1, 2].map((i) => must(stage.machines[i], 'a machine'));
    for (const peer of peers) peer.pause();
    const expected = [
      ['DBSIZE', /^:1$/],
      ['INCR a', /nothing was changed/],
      ['PING', /PONG/],
      ['WATCH c', /OK/],
      ['MULTI', /OK/],
      ['INCR b', /QUEUED/],
      ['KV.WITH quorum EXEC', /EXECABORT/],
      ['KV.WITH quorum INCR b', /nothing was changed/],
      ['KV.WITH', /wrong number/],
      ['DISCARD', /without MULTI/],
    ] as const;
    const replies = pipeline(
      stage,
      0,
      expected.map(([command]) => command),
    );
    await stage.loop.advance(200);
    for (const peer of peers) peer.resume();
    await stage.until(() => replies.length === expected.length, 'all replies');
    for (const [i, [command, reply]] of expected.entries()) assert.match(replies[i] as string, reply, command);
    assert.equal(await stage.ask(1, 'EXISTS', 'a', 'b'), ':0');
    assert.equal(await infoField(stage, 0, 'admission_refused_commands'), 3);
    assert.deepEqual(stage.violations, []);
  },
);

scenario('blocked and paused clients keep nobody out, and a crowd is served in turns', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
  const crowd = (commands: (i: number) => readonly string[]): ReplyText[][] =>
    Array.from({ length: USUAL_FLOOR + 10 }, (_, i) => pipeline(stage, 0, commands(i)));
  crowd((i) => [`BLPOP list:${i} 0`]);
  assert.equal(await stage.ask(0, 'CLIENT', 'PAUSE', '60000', 'WRITE'), '+OK');
  const paused = crowd((i) => [`SET paused:${i} 1`]);
  await stage.loop.advance(100);
  assert.equal(await stage.ask(0, 'EXISTS', 'n'), ':0');
  assert.equal(await infoField(stage, 0, 'admission_waits'), 0);
  assert.equal(await stage.ask(0, 'CLIENT', 'UNPAUSE'), '+OK');
  await stage.until(() => paused.every((replies) => replies.length === 1), 'the paused writes');
  await stage.loop.advance(1_000);
  const counters = crowd(() => ['INCR n', 'INCR n', 'INCR n']);
  await stage.until(() => counters.every((replies) => replies.length === 3), 'the increments');
  assert.equal(new Set(counters.flat()).size, 3 * counters.length);
  assert.equal(await stage.ask(1, 'INCRBY', 'n', '0'), `:${3 * counters.length}`);
  assert.ok((await infoField(stage, 0, 'admission_waits')) > 0);
  assert.equal(await infoField(stage, 0, 'admission_commands_in_flight'), 0);
  assert.deepEqual(stage.violations, []);
});

scenario('a replica that is far behind is sent no more writes, and gets them later as hints', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
  const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
  const writeAll = (value: string): Promise<unknown> =>
    stage.askAll(
      0,
      keys.map((key) => ['SET', key, value.repeat(1_000)]),
    );
  const unsent = (): number =>
    counterOf(must(stage.machines[0]?.node, 'a node').server.cluster?.busMetrics(), 'requests_unsent');
  const before = unsent();
  // The lag grows in steps, so the link is never silent for long.
  for (let lagMs = 100; lagMs <= 700; lagMs += 100) {
    stage.network.lag(machineName(0), machineName(2), 1_000 * lagMs);
    await stage.loop.advance(200);
  }
  for (const value of ['a', 'b', 'c']) {
    assert.equal(await writeAll(value), '+OK');
    await stage.loop.advance(500);
  }
  assert.ok(unsent() > before);
  stage.network.lag(machineName(0), machineName(2), 0);
  await stage.loop.advance(5_000);
  for (const key of keys) assert.equal(await stage.held(2, key), await stage.held(0, key));
  assert.deepEqual(stage.violations, []);
});

scenario('writes of keys that are only on disk stay on the fast path', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, flags: ['--enable-debug-command', 'yes'] })).withFastDisks();
  // A node that has just started does not take the fast path yet.
  await stage.loop.advance(2_000);
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
  for (const key of keys) assert.equal(await stage.ask(0, 'SET', key, 'v'.repeat(1_000)), '+OK');
  assert.equal(await stage.ask(0, 'DEBUG', 'COMPACT'), '+OK');
  // At this slowness every read misses the page cache.
  must(stage.machines[0], 'a machine').disk.faults.slowness = 40;
  const direct = await infoField(stage, 0, 'direct_changes');
  const reads = await infoField(stage, 0, 'block_reads_background');
  for (const key of keys) assert.equal(await stage.ask(0, 'SET', key, 'w'), '+OK');
  assert.ok((await infoField(stage, 0, 'block_reads_background')) > reads);
  assert.equal(await infoField(stage, 0, 'direct_changes'), direct + keys.length);
});
