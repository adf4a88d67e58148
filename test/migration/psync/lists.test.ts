/** A follower mirrors large lists whose positions have gaps and fractions. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ListSession } from '../../commands/list-sessions.ts';
import { SeededRandom } from '../../crash/seeded-random.ts';
import { startNodes } from '../../support/cluster-process.ts';
import { needs } from '../../support/programs.ts';
import { ask, askAll, owned } from '../replication-support.ts';
import { assertSame, startFollower, untilConfirmed } from './support.ts';

const ROUNDS = Number(process.env['KVORUM_SEEDS'] ?? 12);

void test('a follower has the same lists after random edits', needs('redis-server 7.0'), async (t) => {
  const cluster = await startNodes({ nodes: 1 });
  t.after(() => cluster.destroy());
  const source = cluster.node(0);
  const follower = await owned(t, startFollower(source));
  const random = new SeededRandom(1);
  // With many lists, each gets only a few changes in one round of the stream.
  const lists = Array.from({ length: 24 }, (_, i) => ({
    key: `list${i}`,
    session: new ListSession(random, i % 2 === 0 ? 600 : 2_400),
  }));
  const itemsAt = async (server: typeof source): Promise<string[][]> =>
    (await askAll(
      server,
      lists.map(({ key }) => ['LRANGE', key, '0', '-1']),
    )) as string[][];
  let items = await itemsAt(source);
  for (let round = 0; round < ROUNDS; round++) {
    await askAll(
      source,
      lists.flatMap(({ key, session }, i) => session.next(key, items[i] ?? [])),
    );
    await untilConfirmed(source, follower);
    items = await itemsAt(source);
    assert.deepEqual(await itemsAt(follower), items, `round ${round}`);
  }
  assert.match(String(await ask(source, 'INFO')), /stored_features:.*list-gaps/);
  await assertSame(source, follower);
});
