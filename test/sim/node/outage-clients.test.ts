/** What clients that know only Redis see when their node loses its majority, or stops. */

import assert from 'node:assert/strict';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { distantNodes, repliesTo, ROUND_TRIP_MS } from './round-trips.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const EMULATE = ['--emulate-standalone', 'yes'];
const LOADING = '-LOADING Redis is loading the dataset in memory';

scenario('a blocking command waits through a loss of the majority, until its own timeout', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.ask(0, 'XGROUP', 'CREATE', 'events', 'g', '$', 'MKSTREAM');
  stage.isolate(0, 'both');
  await stage.loop.advance(1_000);
  const send = (command: string): ReplyText[] => sendPipeline(stage, 0, [command.split(' ')]);
  const waits = [
    'BRPOP none a 0',
    'BLMOVE b c LEFT LEFT 0',
    'XREAD BLOCK 0 STREAMS events $',
    'XREADGROUP GROUP g c BLOCK 0 STREAMS events >',
  ].map(send);
  const timed = ['BRPOP none 2', 'XREAD BLOCK 2000 STREAMS events $'].map(send);
  await stage.ask(1, 'RPUSH', 'a', 'job');
  await stage.loop.advance(5_000);
  assert.deepEqual([waits.flat(), timed.flat()], [[], ['nil', 'nil']]);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  await stage.ask(1, 'RPUSH', 'b', 'job');
  await stage.ask(1, 'XADD', 'events', '*', 'job', '1');
  await stage.until(() => waits.flat().length === waits.length, 'all are answered', 10);
  for (const reply of waits.flat()) assert.match(reply, /\$job/);
});

scenario('a stopping node pops no element whose reply it does not send', async (seed) => {
  const stage = await distantNodes(3, seed);
  const jobs = 40;
  const lists = ['a', 'b', 'c', 'd'];
  for (const list of lists) await stage.ask(1, 'RPUSH', list, ...Array.from({ length: jobs }, String));
  const popped = lists.map((list) =>
    sendPipeline(
      stage,
      0,
      Array.from({ length: jobs }, () => ['BRPOP', list, '0']),
    ),
  );
  await stage.loop.advance(10.3 * ROUND_TRIP_MS);
  stage.machines[0]?.stop();
  await stage.loop.advance(5_000);
  assert.equal(stage.machines[0]?.node, undefined);
  for (const [i, list] of lists.entries()) {
    const { length } = popped[i] as ReplyText[];
    assert.ok(length > 0 && length < jobs);
    assert.equal(await stage.ask(1, 'LLEN', list), `:${jobs - length}`);
  }
});

scenario('a stopping node lets a worker record the job that it has just been given', async (seed) => {
  const stage = await distantNodes(3, seed);
  await stage.ask(1, 'RPUSH', 'jobs', 'first', 'second');
  const seen: string[] = [];
  const worker = stage.connect(0, {
    onOpen: () => worker.send([['BLPOP', 'jobs', '0']]),
    onReply: (reply) => void seen.push(reply),
    onBroken: () => void seen.push('closed'),
  });
  await stage.until(() => seen.length > 0, 'the worker has a job');
  stage.machines[0]?.stop();
  await stage.loop.advance(200);
  worker.send([
    ['SADD', 'started', 'first'],
    ['BLPOP', 'jobs', '0'],
  ]);
  await stage.loop.advance(5_000);
  assert.deepEqual(seen, ['[$jobs $first]', ':1', 'closed']);
  assert.equal(await stage.ask(1, 'LLEN', 'jobs'), ':1');
});

scenario(
  'emulate-standalone: an uncertain write closes the connection, and other failures are LOADING',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, flags: EMULATE });
    await stage.ask(0, 'SET', 'k', '1');
    stage.isolate(0, 'in');
    const seen: string[] = [];
    const client = stage.connect(0, {
      onOpen: () =>
        client.send([
          ['ECHO', 'first'],
          ['INCR', 'k'],
          ['ECHO', 'last'],
        ]),
      onReply: (reply) => void seen.push(reply),
      onBroken: () => void seen.push('closed'),
    });
    await stage.loop.advance(6_000);
    assert.deepEqual(seen, ['$first', 'closed']);
    const checks = [['GET', 'k'], ['PING']];
    assert.deepEqual(await repliesTo(stage, 0, checks), [LOADING, LOADING]);
    assert.match(stage.machines[0]?.node?.whyNotReady() ?? '', /no majority/);
    assert.match(
      (await repliesTo(stage, 0, [['CLIENT', 'SETNAME', 'kvorum'], ...checks])).join(),
      /-NOQUORUM.*,\$PONG/,
    );
    assert.equal(await stage.ask(1, 'PING'), '$PONG');
    stage.network.mendAll();
    await stage.loop.advance(5_000);
    assert.equal(await stage.ask(0, 'PING'), '$PONG');
  },
);

scenario('emulate-standalone: the cluster is hidden, and a subscriber gets every event once', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, flags: ['--notify-keyspace-events', 'E$x'] });
  assert.match((await stage.ask(0, 'CLUSTER', 'INFO')) ?? '', /cluster_state/);
  for (const index of [0, 1, 2]) await stage.ask(index, 'CONFIG', 'SET', 'emulate-standalone', 'yes');
  for (const probe of ['INFO', 'NODES', 'SHARDS', 'SLOTS'])
    assert.equal(await stage.ask(0, 'CLUSTER', probe), '-ERR This instance has cluster support disabled');
  assert.match((await stage.ask(0, 'INFO', 'cluster')) ?? '', /cluster_enabled:0/);
  const heard = sendPipeline(stage, 0, [['PSUBSCRIBE', '__keyevent*']]);
  await stage.until(() => heard.length === 1, 'the subscription is confirmed');
  const keys = Array.from({ length: 12 }, (_, i) => `session:${i}`);
  for (const [i, key] of keys.entries()) await stage.ask(i % 3, 'SET', key, 'x', 'PX', '500');
  await stage.loop.advance(10_000);
  const events = heard.slice(1).map((message) => /__:(.*)]/.exec(message)?.[1] ?? message);
  assert.deepEqual(events.sort(), keys.flatMap((key) => [`set $${key}`, `expired $${key}`]).sort());
});
