/** When a consumer was seen and active, and to whom XINFO shows that. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { streamCommands } from '../../src/commands/streams/stream.ts';
import { CommandRunner } from '../support/command-runner.ts';

async function groupAt(version: string): Promise<CommandRunner> {
  const runner = new CommandRunner(streamCommands);
  await runner.server.config.set([['reported-redis-version', version]]);
  await runner.line('XGROUP CREATE s g 0 MKSTREAM');
  return runner;
}

/** Returns the numbers of XINFO CONSUMERS: `pending`, `idle` and, if it is shown, `inactive`. */
async function numbersOf(runner: CommandRunner, key = 's'): Promise<number[]> {
  return (
    JSON.stringify(await runner.line(`XINFO CONSUMERS ${key} g`))
      .match(/-?\d+/g)
      ?.map(Number) ?? []
  );
}

test('as Redis 7.0, a consumer is created by its first entry, and has no time of activity', async () => {
  const runner = await groupAt('7.0.15');
  await runner.line('XREADGROUP GROUP g c STREAMS s >');
  assert.deepEqual(await numbersOf(runner), []);
  await runner.line('XADD s 1-1 f v');
  await runner.line('XREADGROUP GROUP g c STREAMS s >');
  assert.deepEqual(await numbersOf(runner), [1, 0]);
});

for (const version of ['7.2.0', '7.10.0', '10.0.0']) {
  test(`as Redis ${version}, an attempt counts as seen, and only a delivery as active`, async () => {
    const runner = await groupAt(version);
    for (const [laterMs, line, expected] of [
      [0, 'XREADGROUP GROUP g c STREAMS s >', [0, 0, -1]],
      [10, 'XADD s 1-1 f v', [0, 10, -1]],
      [10, 'XREADGROUP GROUP g c STREAMS s >', [1, 0, 0]],
      [999, 'XREADGROUP GROUP g c STREAMS s >', [1, 999, 999]],
      [1, 'XREADGROUP GROUP g c BLOCK 1 STREAMS s >', [1, 1_000, 1_000]],
      [0, 'XREADGROUP GROUP g c STREAMS s >', [1, 0, 1_000]],
      [10, 'XREADGROUP GROUP g c STREAMS s 0', [1, 0, 1_010]],
      [10, 'XAUTOCLAIM s g c 60000 0', [1, 0, 1_020]],
      [10, 'XCLAIM s g c 0 1-1', [1, 0, 0]],
    ] as const) {
      runner.nowMs += laterMs;
      await runner.line(line);
      assert.deepEqual(await numbersOf(runner), expected, line);
    }
  });
}

test('a payload in a format of Redis 8 keeps the time of activity', async () => {
  const runner = await groupAt('8.8.0');
  await runner.line('XADD s IDMP p i * f v');
  await runner.line('XREADGROUP GROUP g c STREAMS s >');
  runner.nowMs += 10;
  for (const name of ['c', 'd']) await runner.line(`XREADGROUP GROUP g ${name} STREAMS s 0`);
  await runner.run('RESTORE', 'copy', '0', (await runner.reply('DUMP', 's')) as Uint8Array);
  assert.deepEqual(await numbersOf(runner, 'copy'), [1, 0, 10, 0, 0, -1]);
});
