/** A plain client of a machine with shards crosses the network once for a write, whichever shard it is connected to. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { useSlots } from '../node/mutant-run.ts';
import type { Commands, Rig as OpenRig } from './rig.ts';

useSlots(256);
const { Rig } = await import('./rig.ts');
const { machineName } = await import('../node/setting.ts');

const KEY = '{queue}';
const TRANSACTION: Commands = [['MULTI'], ['INCR', `${KEY}:a`], ['INCR', `${KEY}:b`], ['EXEC']];

/** Returns a replica of the key other than its coordinator, and the other shard of that replica's machine. */
async function open(): Promise<{ rig: OpenRig; replica: number; outsider: number }> {
  const rig = await Rig.open({ nodes: 6, replicas: 3, shards: 2 });
  const replica = rig.stage.replicasOf(KEY)[1] as number;
  return { rig, replica, outsider: replica ^ 1 };
}

/** Returns the round trips of one step, after as many steps that warm up. */
function tripsOf(rig: OpenRig, node: number, step: Commands): Promise<number> {
  const steps = 20;
  return rig.run(async () => {
    const client = await rig.connect(node, 'text');
    for (let i = 0; i < steps; i++) await client.pipeline(step);
    const start = rig.now;
    for (let i = 0; i < steps; i++) await client.pipeline(step);
    return (rig.now - start) / steps;
  });
}

void test('a write and a transaction take one round trip from a shard that is no replica', async () => {
  const { rig, outsider } = await open();
  assert.ok(!rig.stage.replicasOf(KEY).includes(outsider));
  for (const step of [[['INCR', KEY]], TRANSACTION]) {
    const trips = await tripsOf(rig, outsider, step);
    assert.ok(trips < 1.2, `${step.join(' ')} takes ${trips} round trips`);
  }
});

void test('the coordinator answers if the shard that passes its replies on does not', async () => {
  const { rig, replica, outsider } = await open();
  await tripsOf(rig, outsider, TRANSACTION);
  rig.stage.network.cut(machineName(replica), machineName(outsider));
  const trips = await tripsOf(rig, outsider, TRANSACTION);
  assert.ok(trips < 2.2, `it takes ${trips} round trips`);
  assert.equal(await rig.stage.ask(outsider, 'GET', `${KEY}:a`), '$80');
});
