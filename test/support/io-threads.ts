/** I/O threads for a server in the test's own process. */

import assert from 'node:assert/strict';
import { ThreadPool } from '../../src/env/io-threads/thread-pool.ts';
import { linux } from '../../src/env/linux.ts';
import { must } from '../../src/util/assert.ts';
import { silent } from './silent-log.ts';

export async function startThreadPool(count: number): Promise<ThreadPool> {
  const calls = must(linux(), 'koffi has loaded');
  const pool = await ThreadPool.start({ count, linux: calls, log: silent, onDeath: (reason) => assert.fail(reason) });
  assert.equal(pool?.count, count);
  return pool;
}
