/** Linked keys inside one cluster: every write path derives their entries, and the entries go wherever the row goes. */

import assert from 'node:assert/strict';
import { Head } from '../../../src/keyspace/rows/head.ts';
import { LOCK_BYTES, writeLock } from '../../../src/keyspace/state/row-lock.ts';
import { linksModule } from '../../../src/links/module.ts';
import { bytesOf } from '../../../src/util/bytes.ts';
import { firstKeys } from '../../../src/keyspace/rows/first-keys.ts';
import { unsentKey } from '../../../src/keyspace/linked/link-index.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Part } from '../../../src/links/linked-rows.ts';
import { must } from '../../../src/util/assert.ts';
import { rowOf, TestCentre } from '../../links/crdt/centres.ts';
import { KEYS, randomCommand, withPrefix } from '../../links/crdt/random-commands.ts';
import { Prng } from '../prng.ts';
import { hasJournalFor } from './inside.ts';
import { longScenario, scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import type { RespClient } from './resp-client.ts';

const PEER = 2;
const LINKED = withPrefix('k:', KEYS);

/** Runs its arguments as a command, on keys that it has not declared. */
const UNDECLARED = 'return redis.pcall(unpack(ARGV))';

function nodeOf(stage: Stage, index: number): Node {
  return must(stage.machines[index]?.node, 'a running node');
}

/** Makes the nodes believe in a link to the centre PEER, whose part the scenario plays. */
function pretendLink(stage: Stage, garbageFloorMs = 0): void {
  for (const { node } of stage.machines) {
    if (node === undefined) continue;
    const { centre } = node.server.keyspace;
    const facts = { id: 1, peers: [PEER], floor: 0, garbageFloor: garbageFloorMs * STAMPS_PER_MS };
    Object.defineProperty(centre, 'known', { get: () => facts, set: () => {} });
  }
}

/** Carries the unsent parts of a key to the peer, through any node. */
async function send(stage: Stage, index: number, key: string, peer: TestCentre): Promise<void> {
  const rows = must(nodeOf(stage, index).modules.partsOf(linksModule), 'it has links').rows;
  for (let part; (part = await stage.loop.settle(rows.read(rowOf(key), PEER))) !== 'clean';) {
    const { payload, receipt } = must(part, 'a part');
    assert.ok('conflicts' in (await peer.rows.merge(rowOf(key), payload, { from: 1, agreed: 0 })));
    assert.ok(await stage.loop.settle(rows.clear(rowOf(key), PEER, receipt)));
  }
}

async function receive(stage: Stage, index: number, key: string, peer: TestCentre): Promise<void> {
  const { payload, receipt } = (await peer.rows.read(rowOf(key), 1)) as Part;
  const merged = must(nodeOf(stage, index).modules.partsOf(linksModule), 'it has links').rows.merge(
    rowOf(key),
    payload,
    { from: PEER, agreed: 0 },
  );
  assert.ok('conflicts' in (await stage.loop.settle(merged)));
  await peer.rows.clear(rowOf(key), 1, receipt);
}

async function open(options: Parameters<typeof Stage.open>[0]): Promise<[Stage, TestCentre]> {
  const stage = (await Stage.open(options)).withFastDisks();
  pretendLink(stage);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'k:', 'CONFLICT', 'crdt'), '+OK');
  return [stage, new TestCentre(PEER, 2)];
}

longScenario(
  'linked keys answer as ordinary ones on every write path, and the peer gets every change',
  async (seed) => {
    const nodes = seed % 2 === 1 ? 3 : 5;
    const [stage, peer] = await open({ nodes, seed, copyThreshold: seed % 4 < 2 ? 1024 * 1024 : 512 });
    const random = new Prng(seed);
    for (let step = 0; step < 120; step++) {
      const form = random.pick(['plain', 'plain', 'multi', 'script'] as const);
      const commands = Array.from({ length: form === 'multi' ? 3 : 1 }, () => randomCommand(random));
      const level = ['KV.LEVEL', random.pick(['all', 'quorum'])];
      const wordsOf = (prefix: string): string[][] => {
        const own = commands.map((words) => withPrefix(prefix, words));
        if (form === 'script') return [['EVAL', UNDECLARED, '0', ...own.flat()]];
        return form === 'multi' ? [['MULTI'], ...own, ['EXEC']] : [level, ...own];
      };
      const index = random.below(nodes);
      const where = `step ${step}, ${form}: ${commands.map((words) => words.slice(0, 6).join(' ')).join('; ')}`;
      assert.equal(await stage.askAll(index, wordsOf('k:')), await stage.askAll(index, wordsOf('local:')), where);
      await peer.together(...commands.map((words) => withPrefix('local:', words)));
      if (step % 10 !== 9) continue;
      for (const key of LINKED) {
        await send(stage, random.below(nodes), key, peer);
        assert.deepEqual(await peer.content(key), await peer.content(key.replace('k:', 'local:')), where);
      }
    }
    assert.deepEqual(stage.violations, []);
  },
);

scenario('a SET right after KV.POLICY is linked at any node, also at level one', async (seed) => {
  const [stage, peer] = await open({ nodes: 3, seed });
  const replies = [1, 2].map((index) => stage.begin(index, 'KV.WITH', 'one', 'SET', `k:${index}`, 'v'));
  assert.deepEqual(await stage.loop.settle(Promise.all(replies)), ['+OK', '+OK']);
  for (const key of ['k:1', 'k:2']) {
    await send(stage, 0, key, peer);
    assert.equal(await peer.content(key), 'v');
  }
});

longScenario(
  'entries and unsent marks survive a missed write, a restart and a move, also for deleted keys',
  async (seed) => {
    const [stage, peer] = await open({ nodes: 3, seed, later: 1 });
    const keys = Array.from({ length: 8 }, (_, i) => `k:${i}`);
    for (const key of keys) {
      await peer.run('sadd', key, ...Array.from({ length: 150 }, (_, i) => `m${i}`));
      await receive(stage, 0, key, peer);
    }
    stage.machines[2]?.end('killed');
    await stage.loop.advance(3_000);
    for (const key of keys) assert.equal(await stage.ask(0, 'DEL', key), ':1');
    for (const machine of stage.machines.slice(2)) machine.start();
    await stage.settled([0, 1, 2, 3], 4);
    pretendLink(stage);
    await stage.loop.advance(5_000);
    assert.equal(await stage.ask(3, 'DBSIZE'), ':0');
    for (const index of [2, 3]) {
      const { store } = nodeOf(stage, index).server.keyspace;
      const unsent = await stage.loop.settle(
        firstKeys(store, { lower: unsentKey(PEER, 0), upper: unsentKey(PEER + 1, 0) }, 100),
      );
      const owned = keys.filter((key) => stage.replicasOf(key).includes(index));
      assert.ok(owned.length > 0 && owned.every((key) => unsent.some((entry) => Buffer.from(entry).includes(key))));
    }
    for (const key of keys) await send(stage, 3, key, peer);
    assert.equal(await peer.run('dbsize'), 0);
    assert.deepEqual(stage.violations, []);
  },
);

longScenario(
  'under a lease, increments add up with merged ones, and a large old set is converted and deleted',
  async (seed) => {
    const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
    const peer = new TestCentre(PEER, 2);
    await stage.ask(0, 'SADD', 'k:old', ...Array.from({ length: 1_300 }, (_, i) => `m${i}`));
    pretendLink(stage, 1);
    await stage.ask(0, 'KV.POLICY', 'SET', 'k:', 'CONFLICT', 'crdt');
    const increment = [['MULTI'], ['INCR', 'k:n'], ['HINCRBY', 'k:h', 'f', '1'], ['SADD', 'k:old', 'new'], ['EXEC']];
    let count = 0;
    for (let leased = 0; leased < 20; count++) {
      assert.ok(count < 500, 'the node gets a lease');
      assert.match((await stage.askAll(0, increment)) ?? '', /^\[:/);
      if (!hasJournalFor(nodeOf(stage, 0), 'k:n')) continue;
      await peer.run('incrby', 'k:n', 1_000);
      await receive(stage, leased++ % 3, 'k:n', peer);
    }
    await stage.loop.advance(1_000);
    for (const key of ['k:n', 'k:h', 'k:old']) await send(stage, 1, key, peer);
    assert.equal(await stage.ask(2, 'GET', 'k:n'), `$${20_000 + count}`);
    const shown = [await peer.line('get k:n'), await peer.line('hget k:h f'), await peer.line('scard k:old')];
    assert.deepEqual(shown, [String(20_000 + count), String(count), 1_301]);
    assert.equal(
      await stage.askAll(0, [['MULTI'], ['DEL', 'k:old', 'k:h'], ['SET', 'k:old', 'v'], ['EXEC']]),
      '[:2 +OK]',
    );
    await send(stage, 2, 'k:old', peer);
    assert.equal(await peer.content('k:old'), 'v');
    assert.deepEqual(stage.violations, []);
  },
);

for (const nodes of [1, 3]) {
  (nodes === 1 ? scenario : longScenario)(
    `indexes, notifications and WATCH follow a merge, but not the link's bookkeeping: ${nodes} nodes`,
    async (seed) => {
      const [stage, peer] = await open({ nodes, seed });
      const last = nodes - 1;
      await stage.ask(0, ...'FT.CREATE hashes ON HASH PREFIX 1 k: SCHEMA colour TAG'.split(' '));
      await stage.ask(0, ...'FT.CREATE documents ON JSON PREFIX 1 k: SCHEMA $.colour AS colour TAG'.split(' '));
      for (let index = 0; index < nodes; index++)
        await stage.ask(index, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA');
      const heard: string[] = [];
      const watched: string[] = [];
      const listen = (into: string[]): RespClient =>
        stage.connect(last, {
          onOpen: () => undefined,
          onReply: (reply) => into.push(reply),
          onBroken: () => undefined,
        });
      const [subscriber, watcher] = [listen(heard), listen(watched)];
      await stage.loop.advance(100);
      subscriber.send([['SUBSCRIBE', '__keyspace@0__:k:hash']]);
      await stage.loop.advance(500);
      const commits = async (work: () => Promise<void>): Promise<boolean> => {
        watcher.send([['WATCH', 'k:hash']]);
        await stage.loop.advance(100);
        await work();
        watcher.send([['MULTI'], ['EXISTS', 'k:hash'], ['EXEC']]);
        await stage.loop.advance(100);
        return watched.at(-1) === '[:1]';
      };
      await peer.run('hset', 'k:hash', 'colour', 'red');
      await peer.run('json.set', 'k:json', '$', JSON.stringify({ colour: 'red', filler: 'x'.repeat(2_000) }));
      await receive(stage, last, 'k:json', peer);
      assert.equal(await commits(() => receive(stage, last, 'k:hash', peer)), false);
      const found = (index: string): Promise<string | undefined> =>
        stage.ask(last, 'FT.SEARCH', index, '@colour:{red}', 'NOCONTENT');
      assert.deepEqual([await found('hashes'), await found('documents')], ['[:1 $k:hash]', '[:1 $k:json]']);
      await stage.ask(0, 'HINCRBY', 'k:hash', 'n', '1');
      assert.equal(await commits(() => send(stage, last, 'k:hash', peer)), true);
      await peer.run('del', 'k:hash');
      await receive(stage, 0, 'k:hash', peer);
      assert.equal(await found('hashes'), '[:0]');
      await stage.loop.advance(100);
      assert.deepEqual(
        heard.slice(1).map((message) => /\$(\w+)\]$/.exec(message)?.[1]),
        ['hset', 'hincrby', 'del'],
      );
    },
  );
}

scenario('a lock in a slot that has moved away is not resolved for ever', async (seed) => {
  const stage = await Stage.open({ nodes: 5, seed });
  const former = must(
    [0, 1, 2, 3, 4].find((index) => !stage.replicasOf('moved').includes(index)),
    'another node',
  );
  const lock = new Uint8Array(LOCK_BYTES);
  writeLock(lock, 0, { id: { stamp: 1, actor: 1 }, slot: 0, lane: 0, deadlineMs: 1 });
  const head = bytesOf(rowOf('moved'));
  nodeOf(stage, former).storage.state.locked.note(head, 0, head.length, Object.assign(new Head(), { lock }));
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'k:', 'CONFLICT', 'crdt'), '+OK');
  await stage.loop.advance(5_000);
  assert.match((await stage.ask(former, 'INFO', 'everything')) ?? '', /locks_met:0\b/);
});
