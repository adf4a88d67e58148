/** CONFIG SET of every option of redis-server, with good and with bad values, on both servers. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { needs } from '../test/support/programs.ts';
import { startRedis } from '../test/support/redis-process.ts';
import { RawClient } from '../test/support/raw-client.ts';
import { RespError, RespSimple } from '../test/support/resp-decoder.ts';
import { startKvorum } from '../test/support/server-process.ts';

/** Changing these would move the servers or lock the test out. */
const UNTOUCHED = new Set(['bind', 'dir', 'port', 'requirepass']);

/** Redis checks the versions only once it serves TLS. */
const DIFFERENT = new Set(['tls-protocols']);

async function answer(client: RawClient, name: string, value: string): Promise<string> {
  const reply = await client.call('CONFIG', 'SET', name, value);
  return reply instanceof RespError ? reply.message : reply instanceof RespSimple ? reply.text : 'neither';
}

test('both take and refuse the same values, with the same errors', needs('redis-server 7.0'), async () => {
  const servers = [await startRedis({}), await startKvorum({})];
  try {
    const [redis, kvorum] = await Promise.all(servers.map(({ port }) => RawClient.connect({ port })));
    assert.ok(redis !== undefined && kvorum !== undefined);
    const all = (await redis.call('CONFIG', 'GET', '*')) as readonly string[];
    assert.ok(all.length > 300);
    const differences: string[] = [];
    for (let i = 0; i < all.length; i += 2) {
      const [name = '', present = ''] = [all[i], all[i + 1]];
      if (UNTOUCHED.has(name) || DIFFERENT.has(name)) continue;
      for (const value of ['no value of any', '-99999999999999', '99999999999999', present]) {
        const [theirs, ours] = [await answer(redis, name, value), await answer(kvorum, name, value)];
        if (theirs !== ours) differences.push(`${name} ${value}: ${theirs} / ${ours}`);
      }
    }
    assert.deepEqual(differences, []);
    await Promise.all([redis.close(), kvorum.close()]);
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
});
