/** Under `emulate-standalone`, what a client sets, counts or lists concerns the whole cluster, also while nodes fail. */

import assert from 'node:assert/strict';
import { Rig } from '../cost/rig.ts';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const flags = ['--emulate-standalone', 'yes'];
const NAMED_TOOL = ['CLIENT', 'SETNAME', 'kvorum'];

async function open(seed: number, nodes = 3, later = 0): Promise<Stage> {
  const stage = (await Stage.open({ nodes, later, seed, flags, takesDetours: true })).withFastDisks();
  await stage.loop.advance(2_000);
  return stage;
}

/** Returns all that the connection gets, once these commands are answered. */
async function stay(stage: Stage, node: number, ...commands: string[]): Promise<ReplyText[]> {
  const heard = sendPipeline(
    stage,
    node,
    commands.map((command) => command.split(' ')),
  );
  await stage.until(() => heard.length >= commands.length, 'the commands are answered');
  return heard;
}

async function restart(stage: Stage, node: number): Promise<void> {
  stage.machines[node]?.end('killed');
  stage.machines[node]?.start();
  await stage.loop.advance(5_000);
}

const idIn = (heard: readonly ReplyText[]): string => heard[0]?.slice(1) ?? '';

scenario('PUBLISH counts the subscribers of the nodes that are up, for every caller', async (seed) => {
  const stage = await open(seed, 5);
  for (const node of [0, 1, 1, 4]) await stay(stage, node, 'SUBSCRIBE news');
  await stay(stage, 2, 'PSUBSCRIBE n*', 'PSUBSCRIBE x*', 'SSUBSCRIBE news');
  await stay(stage, 1, 'SUBSCRIBE news', 'UNSUBSCRIBE news');
  const publish = ['PUBLISH', 'news', 'x'];
  assert.equal(await stage.ask(0, ...publish), ':5');
  assert.equal(await stage.ask(0, 'SPUBLISH', 'news', 'x'), ':1');
  assert.equal(await stage.askAll(3, [['MULTI'], ['INCR', 'a'], publish, ['EXEC']]), '[:1 :5]');
  for (const key of 'abcdef')
    assert.equal(
      await stage.ask(3, 'EVAL', `redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', 'news', 1)`, '1', key),
      ':5',
    );
  assert.equal(await stage.askAll(0, [NAMED_TOOL, publish]), ':1');
  stage.machines[1]?.end('killed');
  await restart(stage, 3);
  for (const node of [0, 3]) assert.equal(await stage.ask(node, ...publish), ':3');
  await stage.ask(0, 'CONFIG', 'SET', 'emulate-standalone', 'no');
  assert.equal(await stage.ask(0, ...publish), ':1');
});

scenario(
  'PUBLISH counts the subscribers of a node with many patterns, up to the limit of their bytes',
  async (seed) => {
    const stage = await open(seed);
    const subscribe = async (patterns: readonly string[]): Promise<ReplyText[]> => {
      const heard = await stay(stage, 1, `PSUBSCRIBE ${patterns.join(' ')}`);
      await stage.until(() => heard.length === patterns.length, 'all patterns are confirmed');
      return heard;
    };
    const counts = async (node: number): Promise<unknown[]> => [
      await stage.ask(node, 'PUBLISH', 'jobs', 'x'),
      await stage.ask(node, 'PUBLISH', 'room:2999:a', 'x'),
    ];
    const jobs = await stay(stage, 1, 'SUBSCRIBE jobs');
    await subscribe(Array.from({ length: 3_000 }, (_, i) => `room:${i}:*`));
    assert.deepEqual(await counts(0), [':1', ':1']);
    await restart(stage, 2);
    assert.deepEqual(await counts(2), [':1', ':1'], 'a node that begins to follow gets all counts');

    const long = await subscribe(Array.from({ length: 2_100 }, (_, i) => String(i).padEnd(4_096, 'x')));
    assert.deepEqual(await counts(0), [':0', ':0']);
    await stage.until(() => jobs.length === 4, 'the messages arrive all the same');
    const clients = (await stage.ask(1, 'CLIENT', 'LIST')) ?? '';
    await stage.ask(
      1,
      'CLIENT',
      'KILL',
      'ID',
      new RegExp(`\\bid=(\\d+) [^\\n]* psub=${long.length} `).exec(clients)?.[1] ?? '',
    );
    await stage.loop.advance(3_000);
    assert.deepEqual(await counts(0), [':1', ':1'], 'the counts return');
  },
);

scenario('even the first PUBLISH after a quiet minute counts without a round trip', async () => {
  const rig = await Rig.open({ nodes: 3, replicas: 3, flags });
  await rig.stage.loop.advance(61_000);
  await rig.run(async () => {
    await (await rig.connect(1, 'text')).subscribe('news');
    const publisher = await rig.connect(0, 'text');
    const start = rig.now;
    assert.equal(await publisher.call('PUBLISH', 'news', 'x'), 1);
    assert.ok(rig.now - start < 0.5, `it took ${rig.now - start} round trips`);
  });
});

scenario('clients are listed, unblocked and killed through any node, by ids that no restart repeats', async (seed) => {
  const stage = await open(seed);
  const gone = await stay(stage, 1, 'CLIENT ID');
  await restart(stage, 1);
  const blocked = sendPipeline(stage, 1, [
    ['CLIENT', 'ID'],
    ['BLPOP', 'jobs', '0'],
  ]);
  await stage.loop.advance(100);
  const worker = await stay(stage, 2, 'CLIENT ID', 'CLIENT SETNAME worker');
  assert.equal(await stage.ask(0, 'CLIENT', 'KILL', 'ID', idIn(gone)), ':0');
  assert.match(
    (await stage.ask(0, 'CLIENT', 'LIST', 'ID', idIn(worker), idIn(blocked))) ?? '',
    /name=worker.*cmd=blpop/s,
  );
  assert.match((await stage.ask(0, 'INFO')) ?? '', /blocked_clients:1\b/);
  assert.doesNotMatch((await stage.askAll(0, [NAMED_TOOL, ['CLIENT', 'LIST']])) ?? '', /worker/);
  await stage.ask(0, 'ACL', 'SETUSER', 'app', 'on', 'nopass', '+@all', '-@admin');
  assert.match(
    (await stage.askAll(0, [
      ['AUTH', 'app', 'x'],
      ['CLIENT', 'KILL', 'NAME', 'worker'],
    ])) ?? '',
    /^-NOPERM/,
  );
  assert.equal(await stage.askAll(0, [['MULTI'], ['CLIENT', 'UNBLOCK', idIn(blocked)], ['EXEC']]), '[:1]');
  await stage.until(() => blocked[1] === 'nil', 'it is unblocked');
  stage.isolate(1, 'both');
  assert.equal(await stage.ask(0, 'CLIENT', 'KILL', 'NAME', 'worker'), ':1');
});

scenario('an id from before the directive was switched on names no client of another node', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const ids: string[] = [];
  for (const node of [0, 1, 2])
    ids.push(idIn(await stay(stage, node, 'CLIENT ID', 'CONFIG SET emulate-standalone yes')));
  assert.equal(await stage.ask(0, 'CLIENT', 'KILL', 'ID', ...ids), ':1');
});

scenario('MONITOR shows the commands of all nodes once, also after a restart, and no password', async (seed) => {
  const stage = await open(seed);
  const lines = await stay(stage, 0, 'MONITOR');
  await stage.ask(1, 'SET', 'a', '1');
  await restart(stage, 2);
  await stage.ask(2, 'AUTH', 'secret');
  await stage.ask(2, 'EVAL', `return redis.call('INCR', KEYS[1])`, '1', 'a');
  await stage.loop.advance(100);
  assert.deepEqual(
    lines
      .slice(1)
      .map((line) => /"(\w+)"/.exec(line)?.[1] ?? line)
      .sort(),
    ['AUTH', 'EVAL', 'INCR', 'SET'],
  );
  assert.doesNotMatch(lines.join(), /secret/);
});

scenario('invalidations reach a client of another node, which forgets all keys if it has missed one', async (seed) => {
  const stage = await open(seed);
  const target = await stay(stage, 1, 'CLIENT ID', 'SUBSCRIBE __redis__:invalidate');
  assert.match((await stage.ask(0, 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', String(2 ** 52))) ?? '', /does not exist/);
  await stay(stage, 0, `CLIENT TRACKING ON REDIRECT ${idIn(target)}`, 'MGET a b');
  await stage.ask(2, 'SET', 'a', '1');
  await stage.loop.advance(200);
  assert.deepEqual(target.slice(2), ['[$message $__redis__:invalidate [$a]]']);
  stage.isolate(1, 'both');
  await stage.ask(2, 'SET', 'b', '1');
  await stage.loop.advance(1_200);
  stage.network.mendAll();
  await stage.until(() => target.at(-1) === '[$message $__redis__:invalidate nil]', 'all keys are invalidated', 10);
});

scenario('a setting reaches the nodes that restart or join, and changes nowhere without a majority', async (seed) => {
  const stage = await open(seed, 3, 1);
  const valueAt = async (node: number, name = 'notify-keyspace-events'): Promise<string | undefined> =>
    / \$(.*)]/.exec((await stage.askAll(node, [NAMED_TOOL, ['CONFIG', 'GET', name]])) ?? '')?.[1];
  assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'Notify-Keyspace-Events', 'Ex', 'maxclients', '77'), '+OK');
  assert.equal(await valueAt(1), 'xE');
  assert.notEqual(await valueAt(1, 'maxclients'), '77');
  await stage.ask(1, 'FT.CONFIG', 'SET', 'DEFAULT_DIALECT', '2');
  assert.equal(await valueAt(2, 'search-default-dialect'), '2');
  stage.machines[3]?.start();
  await stage.settled([0, 1, 2, 3], 4);
  await restart(stage, 2);
  assert.deepEqual([await valueAt(2), await valueAt(3)], ['xE', 'xE']);
  stage.isolate(1, 'both');
  await stage.loop.advance(600);
  assert.notEqual(await stage.ask(1, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA'), '+OK');
  assert.equal(await valueAt(1), 'xE');
  assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'notify-keyspace-events', ''), '+OK');
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  assert.deepEqual([await valueAt(1), ...stage.violations], ['']);
});
