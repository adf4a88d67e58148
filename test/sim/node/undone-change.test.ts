/** `kvorum cluster` tells a change that was undone from one after which other slots move. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { ClusterClient } from '../../../src/tools/cluster/cluster-client.ts';
import { runTool } from './cluster-tool.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';
import { scenario } from './scenario.ts';

/** A gathering must begin within a moment of the last move, so the plans are given its two slots instead. */
async function whileGathering(run: () => Promise<string>): Promise<string> {
  const call = Reflect.get(ClusterClient.prototype, 'call');
  const mocked = mock.method(
    ClusterClient.prototype,
    'call',
    async function (this: ClusterClient, words: readonly string[]) {
      const reply = await call.call(this, words);
      if (words[1] !== 'PLAN' || !Array.isArray(reply)) return reply;
      return reply.map((item, i) => (reply[i - 1] === 'slots' ? Number(item) + 2 : item));
    },
  );
  return await run().finally(() => mocked.mock.restore());
}

scenario('a node is removed although a gathering follows its last move', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 4, later: 0, keys: 0 });
  const printed = await whileGathering(() => runTool(scene, 'remove', addressOf(3)));
  assert.match(printed, /^0: .*removed 10\.0\.0\.4:6379/s);
  await scene.stage.until(() => scene.stage.members(1) === 3, 'the node is forgotten', 10);
});

scenario('a node stays if its removal is cancelled', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 4, later: 0, keys: 300 });
  const { stage } = scene;
  await scene.steer(0, 'LIMIT', '5000');
  stage.loop.life().after(3_000, () => {
    const connection = stage.connect(0, {
      onOpen: () =>
        connection.send([
          ['KV.REBALANCE', 'CANCEL'],
          ['KV.REBALANCE', 'LIMIT', '0'],
        ]),
      onReply: (reply) => assert.equal(reply, '+OK'),
      onBroken: () => assert.fail('the connection has broken'),
    });
  });
  assert.match(await runTool(scene, 'remove', addressOf(3)), /^1: .*the change was cancelled/s);
  assert.equal(stage.members(1), 4);
});
