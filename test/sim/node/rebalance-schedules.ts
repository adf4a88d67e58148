/** Directed schedules (schedules.ts) for writes that meet a change of the topology. */

import { RebalanceScene } from './rebalance-scene.ts';
import { machineName } from './setting.ts';

/**
 * The answer to an increment is lost just after the topology has changed, and a replica overwrites the key on the fast
 * path before the client's node searches the key's lineage. The search must still find the increment.
 * With `isReset`, that node is not paused, and its connection to the coordinator is reset.
 */
export async function overwrittenAfterNewEpoch(seed: number, { isReset = false } = {}): Promise<string | undefined> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 0, keys: 0 });
  const { stage } = scene;
  await scene.steer(0, 'LIMIT', '1mb');
  await stage.loop.advance(100);
  const [coordinator, origin, writer] = stage.replicasOf('k') as [number, number, number];
  await stage.ask(origin, 'CONFIG', 'SET', 'cluster-direct-changes', 'no');
  stage.network.cut(machineName(coordinator), machineName(origin));
  const increment = stage.begin(origin, 'INCR', 'k');
  if (isReset) {
    await stage.loop.advance(20);
    stage.network.resetBetween(scene.machine(coordinator).host, scene.machine(origin).host);
    stage.network.mend(machineName(coordinator), machineName(origin));
  } else {
    await stage.loop.advance(2);
    // The origin would otherwise find its coordinator late, and search before the key is overwritten.
    scene.machine(origin).pause();
  }
  for (let i = 0; i < 6; i++) {
    await stage.loop.advance(50);
    await stage.ask(writer, 'SET', 'k', '100');
  }
  if (!isReset) scene.machine(origin).resume();
  const reply = await stage.loop.settle(increment);
  return reply === ':1' ? stage.violations[0] : `the increment was answered with ${reply}`;
}

/** The replication factor goes from 3 to 1 and back, slowly. Every read on the way must find its key. */
export async function raisedReplicationFactor(seed: number): Promise<string | undefined> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 0, keys: 40 });
  await scene.steer(0, 'APPLY', 'REPLICAS', '1');
  await scene.untilIdle(0);
  await scene.steer(0, 'LIMIT', '40kb');
  await scene.steer(1, 'APPLY', 'REPLICAS', '3');
  while ((await scene.fields(1, 'STATUS'))('state') !== 'idle') {
    const wrong = await scene.findMissingKeys(1);
    if (wrong !== undefined) return wrong;
    await scene.stage.loop.advance(100);
  }
  // Whichever node had the only copy of a key, the other two must have it now.
  scene.machine(0).end('killed');
  return await scene.judge(1);
}
