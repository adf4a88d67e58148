/** `XREAD BLOCK … $` in a cluster returns every entry that is added after it, however soon. A pop that counts as blocked keeps its place. */

import assert from 'node:assert/strict';
import { together } from './company.ts';
import type { ReplyText } from './operation.ts';
import { sendPipeline } from './pipeline-schedules.ts';
import type { RespClient } from './resp-client.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Longer than a message from a client takes, and much shorter than a round trip between nodes. */
const AT_ONCE_MS = 0.5;

async function open(nodes: number, seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
  for (const from of stage.machines) for (const to of stage.machines) stage.network.lag(from.name, to.name, 3_000);
  await stage.loop.advance(500);
  return stage;
}

async function connected(stage: Stage, index: number, replies: ReplyText[] = []): Promise<RespClient> {
  const client = stage.connect(index, { onOpen() {}, onReply: (reply) => void replies.push(reply), onBroken() {} });
  await stage.until(() => client.isOpen, 'a client connects');
  return client;
}

async function firstOf(stage: Stage, replies: readonly ReplyText[]): Promise<ReplyText> {
  await stage.until(() => replies.length > 0, 'XREAD is answered', 1);
  return replies[0] as ReplyText;
}

const adding = (key: string, id: string): string[] => ['XADD', key, id, 'field', 'value'];

for (const nodes of [3, 5]) {
  scenario(`an XADD that follows XREAD $ is returned, at ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    for (const reader of stage.machines.keys()) {
      for (const way of ['at once', 'in MULTI', 'once it is blocked']) {
        const keys = ['a', 'b', 'c'].map((name) => `${name} ${reader} ${way}`);
        const key = keys[2] as string;
        await stage.ask(0, ...adding(key, '1-1'));
        const replies: ReplyText[] = [];
        const reading = await connected(stage, reader, replies);
        const writing = await connected(stage, way === 'once it is blocked' ? (reader + 1) % nodes : reader);
        reading.send([['XREAD', 'BLOCK', '1000', 'STREAMS', ...keys, '$', '$', '$']]);
        await stage.loop.advance(AT_ONCE_MS);
        if (way === 'once it is blocked') {
          while (!(await stage.ask(reader, 'INFO', 'clients'))?.includes('blocked_clients:1')) continue;
        }
        writing.send(way === 'in MULTI' ? together(adding(key, '2-2')) : [adding(key, '2-2')]);
        const reply = await firstOf(stage, replies);
        assert.ok(reply.includes('2-2') && !reply.includes('1-1'), `${way}, at node ${reader}: ${reply}`);
      }
    }
  });
}

scenario(
  'XREAD + on an empty stream returns the first entry, an error is not taken for an empty stream',
  async (seed) => {
    const stage = await open(3, seed);
    const replies = sendPipeline(stage, 0, [['XREAD', 'BLOCK', '1000', 'STREAMS', 's', '+']]);
    await stage.loop.advance(50);
    await stage.askAll(1, together(adding('s', '1-1'), adding('s', '2-2')));
    assert.match(await firstOf(stage, replies), /1-1/);
    assert.doesNotMatch((await stage.ask(0, 'XREAD', 'BLOCK', '1000', 'STREAMS', 's', '+')) ?? '1-1', /1-1/);
    stage.isolate(0, 'both');
    const delayed = sendPipeline(stage, 0, [['XREAD', 'BLOCK', '9000', 'STREAMS', 's', '$']]);
    await stage.loop.advance(1_100);
    stage.network.mendAll();
    await stage.loop.advance(5_000);
    assert.deepEqual(delayed, []);
    await stage.ask(1, ...adding('s', '3-3'));
    assert.match(await firstOf(stage, delayed), /^[^-]*3-3/);
  },
);

scenario('XREAD looks once more when its time is up, in case a notice is late', async (seed) => {
  const stage = await open(3, seed);
  const [writer, , reader] = stage.replicasOf('s') as [number, number, number];
  await stage.ask(writer, ...adding('s', '1-1'));
  stage.network.cut(stage.machines[writer]?.name ?? '', stage.machines[reader]?.name ?? '');
  await stage.loop.advance(2_000);
  const replies = sendPipeline(stage, reader, [['XREAD', 'BLOCK', '80', 'STREAMS', 's', '$']]);
  await stage.loop.advance(30);
  assert.equal(await stage.ask(writer, ...adding('s', '2-2')), '$2-2');
  assert.match(await firstOf(stage, replies), /2-2/);
});

scenario('a pop that counts as blocked is not overtaken by a later one', async (seed) => {
  const stage = await open(3, seed);
  const [first, second]: [ReplyText[], ReplyText[]] = [[], []];
  // The first client takes several round trips to look at these.
  const empty = Array.from({ length: 3_000 }, (_, i) => `empty${i}`);
  (await connected(stage, 0, first)).send([['BLPOP', 'jobs', ...empty, '0']]);
  while (!(await stage.ask(0, 'INFO', 'clients'))?.includes('blocked_clients:1')) continue;
  (await connected(stage, 0, second)).send([['BLPOP', 'jobs', '0']]);
  while (!(await stage.ask(0, 'INFO', 'clients'))?.includes('blocked_clients:2')) continue;
  await stage.ask(0, 'RPUSH', 'jobs', 'a', 'b');
  assert.deepEqual([await firstOf(stage, first), await firstOf(stage, second)], ['[$jobs $a]', '[$jobs $b]']);
});

scenario(
  'a blocking read returns all streams that have entries, or takes nothing if one lacks the group',
  async (seed) => {
    const stage = await open(3, seed);
    const say = (line: string): Promise<ReplyText | undefined> => stage.ask(0, ...line.split(' '));
    for (const key of ['orders', 'mails'])
      await stage.askAll(1, [adding(key, '1-1'), adding(key, '2-2'), ['XGROUP', 'CREATE', key, 'team', '0']]);
    const both = '[[$orders [[$1-1 [$field $value]]]] [$mails [[$1-1 [$field $value]]]]]';
    assert.equal(await say('XREAD COUNT 1 BLOCK 100 STREAMS orders mails 0 0'), both);
    assert.match((await say('XREADGROUP GROUP team me BLOCK 100 STREAMS orders none > >')) ?? '', /^-NOGROUP/);
    assert.equal(await say('XREADGROUP GROUP team me COUNT 1 BLOCK 100 STREAMS orders mails > >'), both);
  },
);
