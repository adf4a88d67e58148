/**
 * Whoever brings the default configuration of a Redis or Valkey starts with it. The files in default-configurations/ name
 * each directive of a version with its default value.
 */

import assert from 'node:assert/strict';
import { accessSync, constants, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parseLine } from '../src/config/config-file.ts';
import { Config } from '../src/config/config.ts';
import { memoryBytes } from '../src/config/option.ts';
import { options } from '../src/config/option-table.ts';
import { redisOptions } from '../src/config/redis-options.ts';
import { NodeDisk } from '../src/env/disk.ts';
import { RawClient } from './support/raw-client.ts';
import { startKvorum } from './support/server-process.ts';

const directory = fileURLToPath(new URL('../../test/default-configurations/', import.meta.url));

/** Where Debian's package redis-server puts it. */
const DEBIAN = '/etc/redis/redis.conf';

/** CONFIG GET shows the sum of several lines, or a path in full. */
const SHOWN_OTHERWISE = new Set(['save', 'client-output-buffer-limit', 'dir']);

function shownValue(words: readonly string[]): string {
  const [word = ''] = words;
  return words.length === 1 && /^\d+[a-z]+$/.test(word) ? String(memoryBytes(word)) : words.join(' ');
}

for (const name of readdirSync(directory)) {
  test(`${name}: each directive is known, and CONFIG GET shows its value`, () => {
    const path = join(directory, name);
    const config = Config.load(new NodeDisk(), { path });
    const lines = readFileSync(path, 'latin1').split('\n').map(parseLine);
    const given = lines.flatMap((line) => (line?.name === undefined ? [] : [[line.name, shownValue(line.words)]]));
    assert.ok(given.length > 60);
    const wrong = given.filter(
      ([directive = '', value]) => !SHOWN_OTHERWISE.has(directive) && config.matching([directive])[0]?.[1] !== value,
    );
    assert.deepEqual(wrong, []);
    assert.ok(config.warnings.length < 10, 'many directives without an effect make few lines in the log');
  });
}

test('the documents say what happens instead of each directive without an effect', () => {
  const page = readFileSync(join(directory, '../../docs/configuration.md'), 'utf8');
  const without = Object.entries({ ...redisOptions, ...options }).filter(([, option]) => 'instead' in option);
  assert.ok(without.length > 150);
  const missing = without.map(([name]) => name).filter((name) => !page.includes(`\`${name}`));
  assert.deepEqual(missing, []);
});

function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}

for (const path of [DEBIAN, join(directory, 'redis-8.8.conf'), join(directory, 'valkey-9.1.conf')]) {
  test(`a server starts with ${path.replace(directory, '')}`, async (context) => {
    if (!isReadable(path)) {
      context.skip('the file is not here, or only root and redis may read it');
      return;
    }
    const server = await startKvorum({ file: path, flags: ['--daemonize', 'no', '--logfile', '', '--pidfile', ''] });
    try {
      const client = await RawClient.connect({ port: server.port });
      assert.deepEqual(await client.call('CONFIG', 'GET', 'appendonly'), ['appendonly', 'no']);
      await client.call('SET', 'k', 'v');
      assert.equal(await client.call('GET', 'k'), 'v');
      await client.close();
    } finally {
      await server.stop();
    }
  });
}

test("Kvorum's own sample loads without a warning, and its examples are valid directives", () => {
  const path = join(directory, '../../packaging/kvorum.conf');
  assert.deepEqual(Config.load(new NodeDisk(), { path }).warnings, []);
  const examples = [...readFileSync(path, 'utf8').matchAll(/^# ([a-z-]+) (\S+)$/gm)];
  assert.ok(examples.length > 10);
  const args = examples.flatMap(([, name = '', value = '']) => [`--${name}`, value]);
  assert.deepEqual(Config.load(new NodeDisk(), { path, args }).warnings, []);
});
