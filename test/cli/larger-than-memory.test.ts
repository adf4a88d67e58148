import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { infoCounter } from '../support/counters.ts';

test('a node with a memory budget shows its parts, and answers a pipeline from a cold disk in order', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-budget-'));
  const server = await startKvorum({
    directory,
    flags: ['--memory-budget', '256mb', '--enable-debug-command', 'local'],
  });
  const client = await RawClient.connect({ port: server.port });
  t.after(async () => {
    await client.close();
    await server.stop();
    rmSync(directory, { recursive: true });
  });
  const field = async (name: string): Promise<number> =>
    infoCounter((await client.call('INFO', 'everything')) as string, name);
  assert.equal(await field('memory_budget_bytes'), 256 * 2 ** 20);
  const [, shown] = (await client.call('CONFIG', 'GET', 'block-cache-size')) as readonly string[];
  assert.equal(Number(shown), await field('memory_budget_block_cache_bytes'));

  const keys = Array.from({ length: 500 }, (_, i) => `key${i}`);
  await client.pipeline(keys.map((key) => ['SET', key, key.padEnd(1000)]));
  await client.call('DEBUG', 'COMPACT');
  execFileSync('find', [directory, '-name', '*.sst', '-exec', 'dd', 'if={}', 'iflag=nocache', 'count=0', ';'], {
    stdio: 'ignore',
  });
  // Reading ahead must not let the second GET see what its key held before the APPEND.
  const replies = await client.pipeline(
    keys.flatMap((key) => [
      ['GET', key],
      ['APPEND', key, '!'],
      ['GET', key],
    ]),
  );
  assert.deepEqual(
    replies,
    keys.flatMap((key) => [key.padEnd(1000), 1001, `${key.padEnd(1000)}!`]),
  );
  assert.ok((await field('block_reads_background')) > 0);
});
