/**
 * What the transfer of a lease saves, in the simulation's virtual time: `node dist/test/bench/lease-transfer-main.js`.
 * All clients run a script on two keys of one slot, at a replica that is not the slot's coordinator. The round trip
 * between the three nodes is about 1.1 ms, and CPU time is not counted.
 */

import assert from 'node:assert/strict';
import { thresholds } from '../../src/repl/lease/lease-demand.ts';
import { must } from '../../src/util/assert.ts';
import { machineName } from '../sim/node/setting.ts';
import { Stage } from '../sim/node/stage.ts';

const SCRIPT = ['EVAL', `redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])`, '2', '{t}a', '{t}b'];

/** Added to the simulated network's 150 µs in each direction. */
const LAG_US = 400;

/** Returns the transactions per virtual second. */
async function measure(stage: Stage, node: number, clients: number, transactions: number): Promise<number> {
  const startUs = stage.loop.nowUs;
  let left = transactions;
  const runClient = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const sendNext = (): void => {
        if (left-- > 0) client.send([SCRIPT]);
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
  await stage.loop.settle(Promise.all(Array.from({ length: clients }, runClient)));
  return Math.round((transactions * 1e6) / (stage.loop.nowUs - startUs));
}

for (const [name, lead] of [
  ['with transfer', thresholds.transferLead],
  ['without', Infinity],
] as const) {
  thresholds.transferLead = lead;
  const stage = await Stage.open({ nodes: 3, seed: 1, appendfsync: 'everysec' });
  for (const from of stage.machines.keys()) {
    for (const to of stage.machines.keys()) stage.network.lag(machineName(from), machineName(to), LAG_US);
  }
  const node = must(stage.ownersOf('{t}a')[1], 'the slot has a second replica');
  // The lease is opened, and transferred, during this warm-up.
  await measure(stage, node, 1, 150);
  const alone = await measure(stage, node, 1, 200);
  console.log(`${name}: ${alone}/s with one client, ${await measure(stage, node, 50, 1_500)}/s with 50`);
}
