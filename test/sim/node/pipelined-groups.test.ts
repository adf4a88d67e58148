/** MULTI, functions, read-only scripts, PUBLISH and PING in a pipeline. */

import assert from 'node:assert/strict';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { distantNodes, msOf, repliesTo, ROUND_TRIP_MS, tenfold } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { LIBRARY, LONG, READ } from './random-forms.ts';

for (const [nodes, replicas] of [
  [3, 3],
  [5, 3],
  [2, 1],
] as const) {
  const rounds = nodes === 3 ? 1 : 2;

  scenario(`they share the round trips of their pipeline, on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed, replicas);
    const takes = async (most: number, ...commands: string[]): Promise<void> => {
      const taken = Math.floor((await msOf(stage, tenfold(...commands))) / ROUND_TRIP_MS);
      assert.ok(taken <= most, `${commands.join('; ')}: ${taken} round trips`);
    };
    await takes(rounds, 'SET s# 1', 'MULTI', 'INCR n#', 'EXPIRE n# 60', 'PUBLISH news x', 'EXEC');
    await takes(rounds, 'SET s# 1', 'PUBLISH news x', 'GET s#', 'PING');
    await takes(
      rounds,
      'SET s# 1',
      'MULTI',
      'GET s#',
      'GET n#',
      'EXEC',
      `EVAL ${READ} 2 s# n#`,
      `EVAL_RO ${READ} 1 s#`,
    );
    await stage.ask(0, 'FUNCTION', 'LOAD', LIBRARY);
    await stage.ask(0, 'FCALL_RO', 'show', '1', 'k');
    await takes(rounds, 'FCALL count 1 n#', 'FCALL_RO show 2 s# n#');
    await msOf(stage, tenfold(`RPUSH l# ${LONG}`));
    await takes(2 * rounds - 1, 'MULTI', 'RPUSH l# x', 'LLEN l#', 'EXEC');
    await takes(14, 'MULTI', 'INCR x#', 'INCR y#', 'EXEC', 'PING');
  });

  scenario(`a subscriber gets messages in order, and can read what preceded them, on ${nodes} nodes`, async (seed) => {
    const stage = await distantNodes(nodes, seed, replicas);
    const messages: string[] = [];
    const reads: ReplyText[][] = [];
    const onReply = (reply: ReplyText): void => {
      const [key] = /key\d\w/.exec(reply) ?? [];
      if (key === undefined) return;
      messages.push(key);
      reads.push(sendPipeline(stage, 1, [['GET', key]]));
    };
    const client = stage.connect(0, {
      onOpen: () => client.send([['SUBSCRIBE', 'news']]),
      onReply,
      onBroken: () => {},
    });
    await stage.loop.advance(5 * ROUND_TRIP_MS);
    const script = "redis.call('set',KEYS[1],1);redis.call('publish','news',KEYS[1])";
    const commands = ['SET key#a 1', 'PUBLISH news key#a', 'MULTI', 'SET key#b 1', 'PUBLISH news key#b', 'EXEC'];
    await msOf(stage, tenfold(...commands, `EVAL ${script} 1 key#c`));
    await stage.loop.advance(10 * ROUND_TRIP_MS);
    assert.deepEqual(messages, tenfold('key#a key#b key#c').flat());
    assert.deepEqual(
      reads,
      messages.map(() => ['$1']),
    );
  });
}

scenario('pipelined transactions of any node keep a lease open', async (seed) => {
  const stage = await distantNodes(3, seed);
  const commands = tenfold('MULTI', 'INCR {q}a', 'INCR {q}b', 'EXEC');
  const sender = stage.replicasOf('{q}')[1] as number;
  for (let i = 0; i < 30; i++) {
    await repliesTo(stage, sender, commands);
    await stage.loop.advance(300);
    if (i > 6) assert.equal(stage.openJournals(sender), 1);
  }
});
