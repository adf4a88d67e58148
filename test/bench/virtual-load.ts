/** Load on simulated nodes, measured in virtual time, in which the network has a delay and CPU time is free. */

import assert from 'node:assert/strict';
import { machineName } from '../sim/node/setting.ts';
import { Stage } from '../sim/node/stage.ts';

/** Added to the simulated network's 150 µs in each direction, for a round trip of about 1.1 ms. */
const LAG_US = 400;

export async function openStage(nodes: number): Promise<Stage> {
  const stage = await Stage.open({ nodes, seed: 1, appendfsync: 'everysec' });
  for (const from of stage.machines.keys()) {
    for (const to of stage.machines.keys()) stage.network.lag(machineName(from), machineName(to), LAG_US);
  }
  return stage;
}

/**
 * Sends `count` commands that reply with an integer, from one client for each entry of `nodes`. Returns the commands per
 * virtual second.
 */
export async function virtualRate(
  stage: Stage,
  nodes: readonly number[],
  count: number,
  command: () => readonly string[],
): Promise<number> {
  const startUs = stage.loop.nowUs;
  let left = count;
  const runClient = (node: number): Promise<void> =>
    new Promise((resolve, reject) => {
      const sendNext = (): void => {
        if (left-- > 0) client.send([command()]);
        else resolve();
      };
      const client = stage.connect(node, {
        onOpen: sendNext,
        onReply: (reply) => {
          assert.match(reply, /^:/);
          sendNext();
        },
        onBroken: () => reject(new Error('the connection broke')),
      });
    });
  await stage.loop.settle(Promise.all(nodes.map(runClient)));
  return Math.round((count * 1e6) / (stage.loop.nowUs - startUs));
}
