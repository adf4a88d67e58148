/** Directed schedules (schedules.ts) for the bulk copy of a move. */

import { must } from '../../../src/util/assert.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { stringState } from '../../repl/replica-bench.ts';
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
    const { replica, keeper } = must(clusterOf(must(scene.machine(index).node, 'a node')), 'a cluster');
    for (const key of keys.toSpliced(index, 1)) {
      const request = {
        kind: 'accept',
        row: rowOf(key),
        ballot,
        next: ballot,
        value: stringState('1', ballot),
      } as const;
      replica.ask(request, keeper.epoch, ({ kind }) => kind === 'accepted' || stage.violations.push(`${key}: ${kind}`));
    }
  }
  await moveAllToNewNode(scene);
  await scene.untilIdle(3);
  const found = await stage.ask(3, 'EXISTS', ...keys);
  return found === ':3' ? stage.violations[0] : `EXISTS of three keys was answered with ${found}`;
}

/** Clients overwrite and delete keys after the snapshot was taken, but before its rows arrive. */
async function writtenBehindSnapshot(seed: number, ingests = false): Promise<string | undefined> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0, ingests });
  const { stage } = scene;
  // The keys arrive in the order of their slots and names. So the writes come in the middle of one slot, and before the other.
  const [first, second] = ['{a}', '{b}'].sort((a, b) => slotOfRow(rowOf(a)) - slotOfRow(rowOf(b))) as [string, string];
  const fillers = Array.from({ length: 20 }, (_, i) => ['SET', `${first}a${i}`, 'v'.repeat(500)]);
  const keys = [`${first}deleted`, `${first}overwritten`, `${second}overwritten`] as const;
  await stage.askAll(0, [...fillers, ...keys.map((key) => ['SET', key, 'old'])]);
  await scene.steer(0, 'LIMIT', '5000');
  await moveAllToNewNode(scene);
  await scene.untilStatus(0, (field) => Number(field('bytes-moved')) > 0);
  await stage.askAll(1, [
    ['DEL', keys[0]],
    ['SET', keys[1], 'new'],
    ['SET', keys[2], 'new'],
  ]);
  await scene.untilIdle(3);
  if (ingests && scene.machine(3).ingestedRuns === 0) return 'nothing was ingested';
  const found = `${await stage.ask(3, 'MGET', ...keys)} ${await stage.ask(3, 'DBSIZE')}`;
  return found === '[nil $new $new] :22' ? stage.violations[0] : `MGET and DBSIZE were answered with ${found}`;
}

export const bulkSchedules = {
  everyReplicaLacksAWrite,
  writtenBehindSnapshot,
  writtenBehindRun: (seed: number) => writtenBehindSnapshot(seed, true),
};
