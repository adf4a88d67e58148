/** Commands and options of Valkey 9 and Redis 8 that concern the server or all of its keys. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { long } from '../support/long-tests.ts';
import { shown, Tour } from '../tour/tour.ts';
import { dumpValue } from '../../src/rdb/payload.ts';

for (const nodes of [1, 3]) {
  void describe(`${nodes} nodes`, long(nodes === 1), () => {
    let tour: Tour;
    before(async () => {
      tour = await Tour.start(nodes);
    });
    after(async () => {
      await tour.disconnect();
      await tour.cluster.destroy();
    });

    void test('CLUSTERSCAN and SLOT-STATS cover all keys from any node', async () => {
      await tour.play(`
        MSET a 1 {a}2 1 b 1 c 1 => OK
        CLUSTERSCAN 0 SLOT 3300 => [0 [b]]
        CLUSTERSCAN 0 SLOT 3300 MATCH {a}* => [0 []]
        CLUSTERSCAN 0 SLOT 16384 => -ERR Invalid or out of range slot
        SCAN 0 SLOT 1 => -ERR syntax error
        CLUSTER SLOT-STATS SLOTSRANGE 3299 3300 => [[3299 [key-count 0]] [3300 [key-count 1]]]
        CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 2 => [[15495 [key-count 2]] [3300 [key-count 1]]]
        CLUSTER SLOT-STATS ORDERBY KEY-COUNT ASC LIMIT 1 => [[0 [key-count 0]]]
        CLUSTER SLOT-STATS ORDERBY CPU-USEC => -ERR Unrecognized sort metric for ORDERBY.`);
      const ranges = (await tour.play('CLUSTER SLOTS => …')) as [number, number, [string, number]][];
      const slots: unknown[][] = [];
      for (const port of new Set(ranges.map((range) => range[2][1]))) {
        const shard = await tour.connect({ port });
        slots.push((await shard.call('CLUSTER', 'SLOT-STATS', 'SLOTSRANGE', 0, 16_383)) as unknown[]);
        const pages: string[][] = [];
        for (let cursor = '0'; cursor !== '0' || pages.length === 0;) {
          const [next, keys] = (await shard.call('CLUSTERSCAN', cursor, 'COUNT', 1)) as [string, string[]];
          cursor = next;
          pages.push(keys);
        }
        assert.deepEqual(pages.flat().sort(), ['a', 'b', 'c', '{a}2']);
      }
      assert.equal(slots.flat().length, 16_384);
    });

    void test('CLIENT LIST and KILL apply all of their filters', async () => {
      const [admin, worker] = [await tour.connect(tour.cluster.node(0)), await tour.connect(tour.cluster.node(0))];
      const id = shown(
        await tour.play(
          `
        CLIENT SETNAME worker => OK
        CLIENT SETINFO LIB-NAME lib => OK
        CLIENT CAPA unknown redirect => OK
        SELECT 3 => OK
        CLIENT ID => …`,
          worker,
        ),
      );
      const listed = async (filters: string): Promise<string> =>
        (shown(await admin.call('CLIENT', 'LIST', ...filters.split(' '))).match(/(?<=^id=)\d+/gm) ?? []).join();
      for (const filter of ['NAME worker', 'LIB-NAME lib', 'CAPA r', 'DB 3', `ID 999999 ${id}`]) {
        assert.equal(await listed(`${filter} IP 127.0.0.1 FLAGS N USER default`), id);
        assert.equal(await listed(`NOT-${filter} NAME worker`), '');
      }
      await tour.play(
        `
        CLIENT KILL MAXAGE 99999 => 0
        CLIENT KILL IDLE 99999 => 0
        CLIENT KILL MAXAGE 0 => -ERR maxage should be greater than 0
        CLIENT KILL FLAGS Z => -ERR Unknown flags found in the provided filter: Z`,
        admin,
      );
      await tour.soon('CLIENT KILL NAME worker MAXAGE 1 => 1', admin);
      await worker.closed;
    });

    void test('COMMANDLOG records large requests and replies, without secrets', async () => {
      const value = 'v'.repeat(1_000);
      await tour.play(
        `
        CONFIG SET commandlog-request-larger-than 1000 commandlog-reply-larger-than 1000 slowlog-log-slower-than 0 => OK
        COMMANDLOG GET 1 SLOW => [[… [CONFIG SET …]]
        SET big ${value} => OK
        GET big => v…
        COMMANDLOG GET -1 LARGE-REQUEST => [[0 … 1031 [SET big v…]]
        COMMANDLOG GET 1 LARGE-REPLY => [[… 1009 [GET big] …]]
        AUTH nobody ${value} => -WRONGPASS…
        COMMANDLOG GET 1 LARGE-REQUEST => [[… [AUTH (redacted) (redacted)] …]]
        COMMANDLOG LEN LARGE-REQUEST => 2
        COMMANDLOG RESET LARGE-REQUEST => OK
        COMMANDLOG LEN LARGE-REQUEST => 0
        COMMANDLOG LEN other => -ERR type should be…`,
        await tour.connect(),
      );
    });

    void test('HOTKEYS START SLOTS measures only those slots', async () => {
      await tour.play(
        `
        HOTKEYS START METRICS 1 NET SLOTS 2 1 1 => -ERR duplicate slot number
        HOTKEYS START METRICS 1 NET SLOTS 3 15495 2 1 => OK
        SET a 1 => OK
        SET b 1 => OK
        HOTKEYS GET => …selected-slots [[1 2] [15495]] …net-bytes-all-commands-selected-slots 32 …by-net-bytes [a 32]]]`,
        await tour.connect(),
      );
    });

    void test('SCRIPT SHOW finds a script of any node', async () => {
      await tour.play(`
        SCRIPT SHOW e0e1f9fabfc9d4800c877a703b823ac0578ff8db => -NOSCRIPT No matching script.
        EVAL "return 1" 0 => 1
        SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB => return 1`);
    });

    void test('RESTORE-ASKING restores', async () => {
      const client = await tour.connect();
      await client.call('RESTORE-ASKING', 'moved', 0, dumpValue({ kind: 'string', value: Buffer.from('v') }));
      await tour.play('GET moved => v');
    });

    void test('BGSAVE CANCEL gives up a save, and the next one works', async () => {
      const client = await tour.connect();
      await tour.play('BGSAVE CANCEL => -ERR Background saving is currently not in progress…', client);
      const replies = await client.pipeline([['MULTI'], ['BGSAVE'], ['BGSAVE', 'CANCEL'], ['EXEC']]);
      assert.match(shown(replies), /Background saving cancelled/);
      await tour.soon('INFO persistence => …rdb_bgsave_in_progress:0…', client);
      await tour.play(
        `
        INFO persistence => …rdb_last_bgsave_status:ok…rdb_saves:0…
        SAVE => OK`,
        client,
      );
    });
  });
}
