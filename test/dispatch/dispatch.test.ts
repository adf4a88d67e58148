import assert from 'node:assert/strict';
import { test } from 'node:test';

import type { AnyCommand } from '../../src/dispatch/client.ts';
import { RenamedCommands } from '../../src/dispatch/renamed-commands.ts';
import { argsOf } from '../support/command-runner.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

test('a command that follows another one begins when that has ended, any other when it is executed', () => {
  const runner = new TicksRunner({ store: new MemoryStore() });
  const { dispatcher } = runner;
  const stat = runner.server.stats.commands.of(dispatcher.table.get('get') as AnyCommand);
  const tookUs = (waitedMs: number, follows: boolean): number => {
    const before = stat.totalUs;
    runner.nowMs += waitedMs;
    void dispatcher.execute(runner.client(0), argsOf(['GET', 'key']), follows);
    return stat.totalUs - before;
  };
  assert.equal(tookUs(3, false), 0);
  assert.equal(tookUs(5, true), 5000);
  assert.equal(tookUs(0, true), 0);
  assert.equal(tookUs(7, false), 0);
});

test('a renamed KV.WITH may be nested to any depth', () => {
  const runner = new TicksRunner({ store: new MemoryStore() });
  const { dispatcher } = runner;
  runner.server.renamed = new RenamedCommands(new Map([['kv.with', 'w']]), (name) => name === 'kv.with');
  const nested = argsOf([...Array.from({ length: 20_000 }, () => ['W', 'one']).flat(), 'GET', 'key']);
  assert.equal(dispatcher.isLoad(runner.client(0), nested), true);
  assert.equal(dispatcher.execute(runner.client(0), nested), null);
  const byFormerName = argsOf(['W', 'one', 'KV.WITH', 'one', 'GET', 'key']);
  assert.equal(dispatcher.isLoad(runner.client(0), byFormerName), false);
});
