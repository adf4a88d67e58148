/** What is due on a single node ends, all of it, and leaves nothing in the indexes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hashCommands } from '../../../src/commands/collections/hash.ts';
import { lookup } from '../../../src/engine/store.ts';
import { fieldDeadlines, rowDeadlines } from '../../../src/keyspace/rows/deadline-index.ts';
import { CommandRunner } from '../../support/command-runner.ts';

function entriesOf({ store }: CommandRunner): number {
  let entries = 0;
  for (const { prefix } of [rowDeadlines, fieldDeadlines]) {
    const cursor = store.cursor({ lower: prefix, upper: Uint8Array.of(...prefix, 0xff) });
    while (cursor.next() === lookup.FOUND) entries++;
    cursor.close();
  }
  return entries;
}

void test('many fields with one deadline are all removed, however many sweeps that takes', async () => {
  const runner = new CommandRunner(hashCommands);
  const fields = Array.from({ length: 500 }, (_, i) => `field ${i}`);
  await runner.run('hset', 'hash', 'stays', 'v', ...fields.flatMap((field) => [field, 'v']));
  await runner.run('hpexpire', 'hash', 1_000, 'fields', fields.length, ...fields);
  assert.equal(entriesOf(runner), 1);
  runner.nowMs += 2_000;
  while (await runner.keyspace.sweepFields(runner.nowMs));
  assert.equal(await runner.run('hlen', 'hash'), 1);
  assert.equal(entriesOf(runner), 0);
});

void test('entries of rows that a flush mark has ended are dropped when they are due', async () => {
  const runner = new CommandRunner(hashCommands);
  runner.client.database = 1;
  await runner.run('set', 'keeps the store from being emptied', 'v');
  runner.client.database = 0;
  await runner.run('set', 'string', 'v', 'px', 1_000);
  await runner.run('hset', 'hash', 'field', 'v');
  await runner.run('hpexpire', 'hash', 1_000, 'fields', 1, 'field');
  await runner.run('flushdb');
  assert.equal(entriesOf(runner), 2);
  runner.nowMs += 2_000;
  while (await runner.keyspace.sweepExpired(runner.nowMs));
  while (await runner.keyspace.sweepFields(runner.nowMs));
  assert.equal(entriesOf(runner), 0);
  assert.equal(runner.keyspace.expiredRows, 0);
});

void test('a sweep does not pass what earlier ones have dealt with, but finds a deadline that is set before that', async () => {
  const runner = new CommandRunner(hashCommands);
  const { store, keyspace } = runner;
  const begins: string[] = [];
  const cursor = store.cursor.bind(store);
  store.cursor = (options) => {
    begins.push(Buffer.from(options?.lower ?? []).toString('hex'));
    return cursor(options);
  };
  const start = runner.nowMs;
  for (const lock of ['a', 'b', 'c']) {
    await runner.run('set', lock, 'v', 'px', 1_000);
    await runner.run('del', lock);
  }
  await runner.run('set', 'later', 'v', 'px', 60_000);
  for (const afterMs of [2_000, 3_000, 4_000]) await keyspace.sweepExpired(start + afterMs);
  assert.equal(new Set(begins).size, 3);
  assert.deepEqual(begins, begins.toSorted());
  // The clock was set back.
  await runner.run('set', 'early', 'v', 'px', 500);
  await keyspace.sweepExpired(start + 600);
  assert.equal(keyspace.expiredRows, 1);
  await keyspace.sweepExpired(start + 61_000);
  assert.equal(keyspace.expiredRows, 2);
  assert.equal(entriesOf(runner), 0);
});
