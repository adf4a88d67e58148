/**
 * What the transfer of a lease saves, in the simulation's virtual time: `node dist/test/bench/lease-transfer-main.js`.
 * All clients run a script on two keys of one slot, at a replica that is not the slot's coordinator. The round trip
 * between the three nodes is about 1.1 ms, and CPU time is not counted.
 */

import { thresholds } from '../../src/repl/lease/lease-demand.ts';
import { must } from '../../src/util/assert.ts';
import type { Stage } from '../sim/node/stage.ts';
import { openStage, virtualRate } from './virtual-load.ts';

const SCRIPT = ['EVAL', `redis.call('DECR', KEYS[1]) return redis.call('INCR', KEYS[2])`, '2', '{t}a', '{t}b'];

function measure(stage: Stage, node: number, clients: number, transactions: number): Promise<number> {
  return virtualRate(stage, new Array<number>(clients).fill(node), transactions, () => SCRIPT);
}

for (const [name, lead] of [
  ['with transfer', thresholds.transferLead],
  ['without', Infinity],
] as const) {
  thresholds.transferLead = lead;
  const stage = await openStage(3);
  const node = must(stage.replicasOf('{t}a')[1], 'the slot has a second replica');
  // The lease is opened, and transferred, during this warm-up.
  await measure(stage, node, 1, 150);
  const alone = await measure(stage, node, 1, 200);
  console.log(`${name}: ${alone}/s with one client, ${await measure(stage, node, 50, 1_500)}/s with 50`);
}
