/** How an application learns that it should leave its node: from Sentinel, from a closed connection, or from MOVED. */

import assert from 'node:assert/strict';
import { machineAt } from './restart-steps.ts';
import { scenario } from './scenario.ts';
import { CLIENT_PORT, machineName } from './setting.ts';
import { Stage } from './stage.ts';
import { slotOf } from '../../../src/schema/slot.ts';
import { bytesOf } from '../../../src/util/bytes.ts';

const SHARD_PORT = 11_379;
const SENTINEL_PORT = 26_379;
const PORTS = ['--cluster-shard-port', String(SHARD_PORT), '--sentinel-port', String(SENTINEL_PORT)];

/** Sends commands, which are separated by semicolons. The result collects the replies, and `closed`. */
function open(stage: Stage, index: number, commands: string, port = CLIENT_PORT): string[] {
  const seen: string[] = [];
  const client = stage.connectTo(
    machineName(index),
    {
      onOpen: () => client.send(commands.split('; ').map((command) => command.split(' '))),
      onReply: (reply) => void seen.push(reply),
      onBroken: () => void seen.push('closed'),
    },
    port,
  );
  return seen;
}

async function masterAt(stage: Stage, index: number): Promise<string | undefined> {
  return /\$(\S+) /.exec((await stage.ask(index, 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster')) ?? '')?.[1];
}

const FAULTS: Readonly<Record<string, (stage: Stage) => void>> = {
  'loses its power': (stage) => machineAt(stage, 0).end('power cut'),
  'is frozen': (stage) => machineAt(stage, 0).pause(),
  'is cut off': (stage) => stage.isolate(0, 'both'),
  'hears nothing': (stage) => stage.isolate(0, 'in'),
  'is not heard': (stage) => stage.isolate(0, 'out'),
  stops: (stage) => machineAt(stage, 0).stop(),
};

for (const nodes of [3, 5]) {
  for (const [name, inflict] of Object.entries(FAULTS)) {
    scenario(`each of ${nodes} nodes announces one switch when the master ${name}`, async (seed) => {
      const stage = await Stage.open({ nodes, seed, takesDetours: true });
      const all = [...stage.machines.keys()];
      const heard = all.map((i) => open(stage, i, 'SUBSCRIBE +switch-master'));
      await stage.loop.advance(3_000);
      for (const i of all) assert.equal(await masterAt(stage, i), machineName(0));
      inflict(stage);
      await stage.loop.advance(name === 'stops' ? 1_000 : 8_000);
      const next = await masterAt(stage, 1);
      const event = `[$message $+switch-master $mymaster ${machineName(0)} ${CLIENT_PORT} ${next} ${CLIENT_PORT}]`;
      assert.deepEqual(
        heard[0]?.filter((each) => each.includes('mymaster')),
        name === 'stops' ? [event] : [],
      );
      if (name === 'is cut off') {
        assert.equal(await masterAt(stage, 0), undefined);
        assert.equal(await stage.ask(0, 'SENTINEL', 'MASTERS'), '[]');
        assert.equal(await stage.ask(0, 'SENTINEL', 'REPLICAS', 'mymaster'), '[]');
      }
      await stage.loop.advance(3_000);
      stage.network.mendAll();
      machineAt(stage, 0).heal();
      machineAt(stage, 0).start();
      await stage.loop.advance(10_000);
      for (const i of all) assert.equal(await masterAt(stage, i), next);
      for (const each of heard.slice(1)) assert.deepEqual(each.slice(1), [event]);
      assert.deepEqual(stage.violations, []);
    });
  }
}

scenario(
  'the master stays when a link to it is cut, or another node is cut off',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, takesDetours: seed % 2 === 0 });
    const heard = [0, 1, 2].map((i) => open(stage, i, 'SUBSCRIBE +switch-master'));
    stage.network.cut(machineName(0), machineName(1));
    stage.network.cut(machineName(1), machineName(0));
    await stage.loop.advance(10_000);
    assert.equal(await masterAt(stage, 1), machineName(0));
    stage.isolate(1, 'both');
    await stage.loop.advance(10_000);
    assert.equal(await masterAt(stage, 1), undefined);
    stage.network.mendAll();
    await stage.loop.advance(10_000);
    assert.deepEqual(
      heard.map(({ length }) => length),
      [1, 1, 1],
    );
  },
  2,
);

scenario('a cut-off node disconnects the clients that it cannot serve, and only those', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, flags: ['--emulate-standalone', 'yes', ...PORTS] });
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cache:', 'LEVEL', 'one'), '+OK');
  const leaving = ['GET k', 'BLPOP jobs 0', 'SUBSCRIBE news', 'KV.LEVEL all'];
  const staying = [
    'KV.LEVEL one',
    'READONLY',
    'KV.WITH one GET k',
    'GET cache:a',
    'SET cache:a 1',
    'CLIENT SETNAME kvorum',
  ];
  const seen = new Map([...leaving, ...staying].map((commands) => [commands, open(stage, 0, commands)]));
  seen.set('a Sentinel client', open(stage, 0, 'SUBSCRIBE +switch-master', SENTINEL_PORT));
  seen.set('a client of another node', open(stage, 1, 'GET k'));
  const closed = (): string[] => [...seen].flatMap(([name, replies]) => (replies.includes('closed') ? [name] : []));
  await stage.loop.advance(1_000);
  stage.isolate(0, 'both');
  await stage.loop.advance(1_500);
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  assert.deepEqual(closed(), []);
  stage.isolate(0, 'both');
  await stage.loop.advance(5_000);
  assert.deepEqual(closed(), leaving);
  const late = open(stage, 0, 'SUBSCRIBE news');
  await stage.loop.advance(3_000);
  assert.equal(late.at(-1), 'closed');
});

scenario(
  'a cut-off node sends Redis Cluster clients to the others, and keeps plain clients by default',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, flags: PORTS });
    const [own, next] = stage.replicasOf('k') as [number, number];
    const waiting = ['BLPOP k 0', 'SUBSCRIBE news'].map((command) => open(stage, own, command, SHARD_PORT));
    const plain = open(stage, own, 'SUBSCRIBE news');
    await stage.loop.advance(2_000);
    stage.isolate(own, 'both');
    await stage.loop.advance(5_000);
    for (const replies of waiting) assert.equal(replies.at(-1), 'closed');
    const moved = ['GET k', 'INCR k', 'BLPOP k 0', 'EVAL return 1 k', 'MULTI; INCR k'].map((commands) =>
      open(stage, own, commands, SHARD_PORT),
    );
    await stage.loop.advance(100);
    const refused = open(stage, own, 'CLUSTER SLOTS', SHARD_PORT);
    await stage.loop.advance(100);
    assert.match(refused[0] ?? '', /^-CLUSTERDOWN/);
    const weak = open(stage, own, 'KV.WITH one SET k 1', SHARD_PORT);
    await stage.loop.advance(3_000);
    assert.deepEqual(
      moved.map((replies) => replies.at(-1)),
      moved.map(() => `-MOVED ${slotOf(bytesOf('k'), 0, 1)} ${machineName(next)}:${SHARD_PORT}`),
    );
    assert.deepEqual([weak, plain.length], [['+OK'], 1]);
    const map = open(stage, own, 'CLUSTER SLOTS', SHARD_PORT);
    await stage.loop.advance(100);
    assert.match(map[0] ?? '', /^\[/, 'a machine with a client at a weak level still gets the map');
    assert.match((await stage.ask(own, 'GET', 'k')) ?? '', /^-NOQUORUM/);
  },
);
