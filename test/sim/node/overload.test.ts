/** Admission control on whole nodes: what a refusal means for the commands around it, and who is no load. */

import assert from 'node:assert/strict';
import { MIN_WINDOW } from '../../../src/resp/admission.ts';
import { must } from '../../../src/util/assert.ts';
import type { ReplyText } from './operation.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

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
  return Number(new RegExp(`^${name}:(\\d+)`, 'm').exec(info)?.[1]);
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
      ['MGET a b', /nil/],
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
    Array.from({ length: MIN_WINDOW + 10 }, (_, i) => pipeline(stage, 0, commands(i)));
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
