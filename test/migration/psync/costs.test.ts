/** A change of a large collection costs a follower what has changed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startNodes } from '../../support/cluster-process.ts';
import { long } from '../../support/long-tests.ts';
import { needs } from '../../support/programs.ts';
import { infoOf, owned } from '../replication-support.ts';
import { assertSame, lines, many, startFollower, statOf, untilConfirmed } from './support.ts';

for (const nodes of [1, 5]) {
  const options = nodes > 1 && long().skip ? long() : needs('redis-server 7.0');
  void test(`a follower of ${nodes} gets only the changed elements of a large collection`, options, async (t) => {
    const cluster = await startNodes({ nodes, flags: ['--request-timeout', '30000'] });
    t.after(() => cluster.destroy());
    const source = cluster.node(0);
    await lines(
      source,
      `HSET hash ${many(5_000, (i) => `field${i} ${i}`)}`,
      `SADD set ${many(5_000, (i) => `member${i}`)}`,
      `ZADD zset ${many(5_000, (i) => `${i} member${i}`)}`,
      `RPUSH list ${many(5_000, (i) => `item${i}`)}`,
      'LINSERT list AFTER item135 first',
      `SETRANGE string 2000000 ${many(5_000, String).replaceAll(' ', '')}`,
      ...many(2_000, (i) => `${i}-1`)
        .split(' ')
        .map((id) => `XADD stream ${id} field value`),
      'XGROUP CREATE stream workers 0',
      'XREADGROUP GROUP workers ann COUNT 1000 STREAMS stream >',
    );
    const follower = await owned(t, startFollower(source));
    await untilConfirmed(source, follower);
    const changes = [
      'HINCRBY hash field7 1; HDEL hash field8; PEXPIRE hash 900000',
      'SADD set new; SREM set member1',
      'ZINCRBY zset 0.1 member7; ZPOPMIN zset',
      'LPOP list 2; RPUSH list last; LSET list 2500 middle; LPUSH list a b c; RPOP list',
      'LREM list 1 item120; LINSERT list AFTER item40 new',
      'LPOP list 60; LPUSH list d; LSET list 20 inside; RPUSH list e',
      'SETRANGE string 77 text; SETBIT string 17000000 0',
      'XADD stream MAXLEN 1990 * field new; XDEL stream 1500-1; XACK stream workers 500-1',
      'XREADGROUP GROUP workers bob COUNT 2 STREAMS stream >; XCLAIM stream workers eve 0 600-1',
      'XGROUP CREATE stream others $; XGROUP DELCONSUMER stream workers bob; XGROUP SETID stream workers 5-1',
    ];
    for (const [i, change] of changes.entries()) {
      const before = await statOf(source, 'total_net_repl_output_bytes');
      await lines(cluster.node(i % nodes), ...change.split('; '));
      await untilConfirmed(source, follower);
      const bytes = (await statOf(source, 'total_net_repl_output_bytes')) - before;
      assert.ok(bytes > 50 && bytes < 2_500, `${change} has cost ${bytes} bytes`);
    }
    // The probe has sent each command once, without arguments.
    assert.match((await infoOf(follower, 'commandstats'))['cmdstat_restore'] ?? '', /^calls=0,/);
    await assertSame(source, follower);

    // These do not fit into one read, and a pending entry that is deleted needs the whole stream.
    await lines(
      source,
      `LPUSH list ${many(2_500, String)}`,
      `HSET hash ${many(2_500, (i) => `other${i} ${i}`)}`,
      'MULTI',
      'XREADGROUP GROUP workers ann COUNT 1500 STREAMS stream >',
      'XDEL stream 1200-1',
      'EXEC',
    );
    await assertSame(source, follower);
    assert.match((await infoOf(follower, 'commandstats'))['cmdstat_restore'] ?? '', /^calls=1,/);
  });
}
