/** The scripts of test/commands/scripts: from memory, with every read missing first, and against the real server. */

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { hashCommands } from '../../src/commands/collections/hash.ts';
import { listCommands } from '../../src/commands/collections/list.ts';
import { setCommands } from '../../src/commands/collections/set.ts';
import { jsonCommands } from '../../src/commands/json/json.ts';
import { geoCommands } from '../../src/commands/sorted-sets/geo.ts';
import { sortedSetCommands } from '../../src/commands/sorted-sets/sorted-set.ts';
import { suggestionCommands } from '../../src/search/commands/suggestions.ts';
import { streamCommands } from '../../src/commands/streams/stream.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { loadScript, runBlock, runBlockOn } from '../support/command-script.ts';
import { needs } from '../support/programs.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import type { ServerProcess } from '../support/server-process.ts';

/** What redis-server 7.0 does not have, or is written with its source in the file instead of recorded. */
const NOT_RECORDED = new Set(['json', 'newer', 'range-keys', 'suggestions', 'time']);

const COLLECTIONS = [
  ...hashCommands,
  ...listCommands,
  ...setCommands,
  ...sortedSetCommands,
  ...geoCommands,
  ...streamCommands,
  ...jsonCommands,
  ...suggestionCommands,
];

const names = readdirSync(new URL('../../../test/commands/scripts', import.meta.url)).map((file) =>
  file.replace(/\.txt$/, ''),
);

const { skip } = needs('redis-server 7.0');
let redis: ServerProcess | undefined;
let client: RawClient | undefined;

before(async () => {
  if (skip !== false) return;
  redis = await startRedis();
  client = await RawClient.connect({ port: redis.port });
});

after(async () => {
  await client?.close();
  await redis?.stop();
});

test('there are scripts', () => {
  assert.ok(names.length >= 9);
});

for (const name of names) {
  for (const block of loadScript(name)) {
    test(`${name}: ${block.title}`, async () => {
      assert.deepEqual(await runBlock(new CommandRunner(COLLECTIONS), block, false), []);
    });

    test(`${name}: ${block.title}, from disk`, async () => {
      const runner = new CommandRunner(COLLECTIONS);
      assert.deepEqual(await runBlock(runner, block, true), []);
      assert.ok(runner.store.misses > 0, 'nothing was read from disk');
      assert.equal(runner.store.openCursors, 0);
    });

    if (!NOT_RECORDED.has(name)) {
      test(`${name}: ${block.title}, as redis-server`, { skip }, async () => {
        assert.deepEqual(await runBlockOn(client as RawClient, block), []);
      });
    }
  }
}
