/** Directed schedules (schedules.ts) for the bulk copy of a move. */

import { must } from '../../../src/util/assert.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { stringState } from '../../repl/owner-bench.ts';
import { clusterOf, rowOf } from './inside.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';

/** Makes machine 3 the only replica of every slot, so that it alone decides what has survived the move. */
async function moveAllToNewNode(scene: RebalanceScene): Promise<void> {
  await scene.steer(0, 'PAUSE');
  await scene.join([3], 4);
  await scene.steer(0, 'APPLY', 'REPLICAS', '1', ...[0, 1, 2].flatMap((index) => ['WEIGHT', addressOf(index), '0']));
  await scene.steer(0, 'RESUME');
}

/** Each replica has missed another acknowledged write of one slot, and no hint is left. No single snapshot is complete. */
async function everyReplicaLacksAWrite(seed: number): Promise<string | undefined> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0 });
  const { stage } = scene;
  const keys = ['{slot}a', '{slot}b', '{slot}c'];
  for (const index of [0, 1, 2]) await stage.ask(index, 'KV.REPAIR', 'PAUSE');
  await stage.loop.advance(1_000);
  const ballot = { stamp: stage.loop.clock.wallMs() * STAMPS_PER_MS, actor: 7 };
  for (const index of [0, 1, 2]) {
    const { owner, keeper } = must(clusterOf(must(scene.machine(index).node, 'a node')), 'a cluster');
    for (const key of keys.toSpliced(index, 1)) {
      const request = {
        kind: 'accept',
        row: rowOf(key),
        ballot,
        next: ballot,
        value: stringState('1', ballot),
      } as const;
      owner.ask(request, keeper.epoch, ({ kind }) => kind === 'accepted' || stage.violations.push(`${key}: ${kind}`));
    }
  }
  await moveAllToNewNode(scene);
  await scene.untilIdle(3);
  const found = await stage.ask(3, 'EXISTS', ...keys);
  return found === ':3' ? stage.violations[0] : `EXISTS of three keys was answered with ${found}`;
}

/** Clients overwrite and delete keys after the snapshot was taken, but before its rows arrive. */
async function writtenBehindSnapshot(seed: number): Promise<string | undefined> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0 });
  const { stage } = scene;
  // One slot makes one snapshot, whose keys arrive in the order of their names.
  const fillers = Array.from({ length: 20 }, (_, i) => ['SET', `{slot}a${i}`, 'v'.repeat(500)]);
  const keys = ['{slot}deleted', '{slot}overwritten'];
  await stage.askAll(0, [...fillers, ...keys.map((key) => ['SET', key, 'old'])]);
  await scene.steer(0, 'LIMIT', '5000');
  await moveAllToNewNode(scene);
  await scene.untilStatus(0, (field) => Number(field('bytes-moved')) > 0);
  await stage.askAll(1, [
    ['DEL', '{slot}deleted'],
    ['SET', '{slot}overwritten', 'new'],
  ]);
  await scene.untilIdle(3);
  const found = `${await stage.ask(3, 'MGET', ...keys)} ${await stage.ask(3, 'DBSIZE')}`;
  return found === '[nil $new] :21' ? stage.violations[0] : `MGET and DBSIZE were answered with ${found}`;
}

export const bulkSchedules = { everyReplicaLacksAWrite, writtenBehindSnapshot };
