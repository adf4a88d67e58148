/** What a fault or an obstacle in a batch means for the commands around it. */

import assert from 'node:assert/strict';
import { EngineError } from '../../../src/engine/engine-error.ts';
import { must } from '../../../src/util/assert.ts';
import { EXPIRED_MS, farAndNear, sendPipeline, SLOW_MS } from './pipeline-schedules.ts';
import { distantNodes, keepBusy, msOf, ROUND_TRIP_MS } from './round-trips.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';

function keyWith(stage: Stage, fits: (replicas: number[]) => boolean): string {
  const keys = Array.from({ length: 200 }, (_, i) => `{tag${i}}`);
  return must(
    keys.find((key) => fits(stage.replicasOf(key))),
    'a key with such replicas',
  );
}

/** The commands are separated by commas, and `#` stands for the hash tag. */
function commandsOf(text: string, tag: string): string[][] {
  return text.split(', ').map((command) => command.replaceAll('#', tag).split(' '));
}

for (const writes of ['MSET #a 1 #b 1, SET #k new, MSET #a 2 #b 2', 'MULTI, SET #a 1, SET #k new, EXEC']) {
  scenario(`WAIT does not count a replica that has only the locks of "${writes}"`, async (seed) => {
    const stage = await distantNodes(3, seed);
    const tag = keyWith(stage, ([first]) => first === 0);
    await stage.ask(0, 'CONFIG', 'SET', 'cluster-leases', 'no');
    assert.equal(await stage.askAll(0, commandsOf('MSET #a 0 #b 0 #k old, WAIT 2 1000', tag)), ':2');
    await stage.loop.advance(200);
    const unlocked = await stage.versionAt(2, `${tag}k`);
    const commands = commandsOf(`${writes}, WAIT 2 2000`, tag);
    const replies = sendPipeline(stage, 0, commands);
    while ((await stage.versionAt(2, `${tag}k`)) === unlocked) await stage.loop.advance(1);
    // The replica still answers reads, but stores nothing more.
    const { store } = must(stage.machines[2]?.node, 'a running node').server.keyspace;
    Object.defineProperty(store, 'refusal', { value: 'the disk is full' });
    store.write = () => {
      throw new EngineError('refused', 'the disk is full');
    };
    await stage.until(() => replies.length === commands.length, 'WAIT is answered', 1);
    assert.equal(replies.at(-1), ':1');
  });
}

scenario('scripts behind a write that fails publish their messages once, in order', async (seed) => {
  const { stage, data, flag, origin, far, lag } = await farAndNear(seed);
  await stage.ask(origin, 'CONFIG', 'SET', 'request-timeout', '5000');
  const heard = sendPipeline(stage, origin, [['SUBSCRIBE', 'news']]);
  await stage.loop.advance(100);
  const script = (text: string, more = ''): string[] => [
    'EVAL',
    `redis.call('PUBLISH', 'news', '${text}') ${more} return 1`,
    '1',
    `{${flag}}${text}`,
  ];
  const commands = [
    ['SET', data, 'new'],
    script('first'),
    script('second', "redis.call('INCR', KEYS[1])"),
    script('third'),
  ];
  const replies = sendPipeline(stage, origin, commands);
  await stage.loop.advance(SLOW_MS / 2);
  lag(EXPIRED_MS);
  await stage.loop.advance(SLOW_MS);
  // A reader that waits makes the claims on the data expire.
  await stage.ask(far[0], 'GET', data);
  lag(0);
  await stage.until(() => replies.length === commands.length, 'the pipeline is answered', 1);
  await stage.loop.advance(100);
  assert.match(replies.join(), /^-.*,:1,:1,:1$/);
  assert.deepEqual(heard.join().match(/first|second|third/g), ['first', 'second', 'third']);
});

scenario('a command that another node cannot run delays only those that depend on it', async (seed) => {
  const stage = await distantNodes(5, seed);
  const tag = keyWith(stage, (replicas) => !replicas.includes(0));
  const long = 'v'.repeat(2_000);
  const send = (text: string) => sendPipeline(stage, 0, commandsOf(text, tag));
  for (const { node } of stage.machines) must(node, 'a running node').server.sweepsExpired = false;
  await msOf(stage, commandsOf(`RPUSH #gone ${long}, PEXPIRE #gone 200, RPUSH #own ${long}, RPUSH #both ${long}`, tag));
  await stage.loop.advance(300);
  // The three connections wait for this batch, and then share the next one.
  send('INCR gate, INCR gate');
  const answers = [];
  for (const text of ['LLEN #gone, RPUSH #both x, INCR n', 'RPUSH #own x, INCR m', 'RPUSH #both y, INCR n']) {
    await stage.loop.advance(2);
    answers.push(send(`GET gate, ${text}`));
  }
  await stage.loop.advance(5.5 * ROUND_TRIP_MS);
  assert.equal(answers[1]?.join(), '$2,:2,:1');
  await stage.loop.advance(20 * ROUND_TRIP_MS);
  assert.deepEqual(answers.map(String), ['$2,:0,:2,:1', '$2,:2,:1', '$2,:3,:2']);
});

scenario('a write that has waited for a claim does not rewrite its large collection', async (seed) => {
  const stage = await distantNodes(5, seed);
  const tag = keyWith(stage, (replicas) => !replicas.includes(0));
  const [coordinator = 0] = stage.replicasOf(tag);
  const { keyspace } = must(stage.machines[coordinator]?.node, 'a running node').server;
  const generation = (): number => keyspace.newView().row(Buffer.from(tag)).before.generation;
  await stage.ask(coordinator, 'RPUSH', tag, 'v'.repeat(5_000));
  const before = generation();
  sendPipeline(stage, 0, commandsOf('RPUSH # a, RPUSH # b', tag));
  await stage.loop.advance(ROUND_TRIP_MS);
  assert.equal(await stage.ask(coordinator, 'RPUSH', tag, 'c'), ':4');
  assert.equal(generation(), before);
});

scenario('the recovery of a replica fails no batch at the others', async (seed) => {
  const stage = await distantNodes(5, seed);
  const victim = must(stage.machines[4], 'five machines');
  await stage.ask(
    4,
    'SET',
    keyWith(stage, (replicas) => replicas.includes(4)),
    'unsynced',
  );
  victim.end('power cut');
  await stage.loop.advance(500);
  const stops = [0, 1, 2, 3].map((index) =>
    keepBusy(stage, index, () => Array.from({ length: 20 }, (_, i) => ['INCR', `counter${index}.${i}`])),
  );
  victim.start();
  await stage.until(() => victim.node !== undefined && stage.recoveringSlots(4) > 0, 'it recovers', 1);
  await stage.until(() => stage.recoveringSlots(4) === 0, 'it has recovered');
  for (const stop of stops)
    assert.deepEqual(
      (await stop()).filter((reply) => !reply.startsWith(':')),
      [],
    );
});
