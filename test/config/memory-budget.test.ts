import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Config } from '../../src/config/config.ts';
import { MEMTABLES, type MemoryPlan, planMemory } from '../../src/config/memory-budget.ts';
import { MemoryDisk } from '../support/memory-disk.ts';

const MIB = 2 ** 20;

function planOf(flags: string, limitBytes = Infinity): MemoryPlan {
  const args = flags.split(' ').filter((word) => word !== '');
  return planMemory(Config.load(new MemoryDisk(), { args }), limitBytes);
}

test('the default has the memtables and the block cache of the releases', () => {
  const { budgetBytes, memtableBytes, blockCacheBytes } = planOf('', 16_384 * MIB);
  assert.deepEqual([budgetBytes, memtableBytes, blockCacheBytes], [1024 * MIB, 64 * MIB, 128 * MIB]);
});

test("the default is half of a container's limit, and never too small to start", () => {
  assert.equal(Math.round(planOf('', 512 * MIB).budgetBytes / MIB), 256);
  assert.equal(planOf('', 64 * MIB).budgetBytes, 214 * MIB);
});

test('the parts add up to the budget, whatever is overridden', () => {
  const overrides = ['', '--memtable-size 2mb', '--block-cache-size 40mb', '--eviction yes', '--io-threads 256'];
  for (const budget of ['0', '256mb', '1gb', '64gb']) {
    for (const override of [...overrides, overrides.join(' ')]) {
      const { budgetBytes, memtableBytes, ...others } = planOf(`--memory-budget ${budget} ${override}`);
      const parts = [MEMTABLES * memtableBytes, ...Object.values(others)];
      const unused = budgetBytes - parts.reduce((sum, bytes) => sum + bytes, 0);
      assert.ok(parts.every((bytes) => bytes >= MIB) && unused >= 0, `${budget} ${override}`);
      if (!override.includes('block-cache')) assert.equal(unused, 0, `${budget} ${override}`);
    }
  }
});

test('I/O threads are paid from the budget, and never make it too small', () => {
  const threadBytes = (flags: string): number => planOf(flags).runtimeBytes - planOf('').runtimeBytes;
  assert.equal(threadBytes('--io-threads 3'), 64 * MIB);
  assert.equal(Math.round(planOf('--io-threads 3').budgetBytes / MIB), 1024);
  assert.equal(threadBytes('--io-threads 3 --memory-budget 280mb'), 32 * MIB);
  assert.equal(threadBytes('--io-threads 3 --memory-budget 214mb'), 0);
});

test('overrides hold, and without a budget they may have any size', () => {
  const plan = planOf('--memtable-size 1gb --block-cache-size 8gb', 512 * MIB);
  assert.deepEqual([plan.memtableBytes, plan.blockCacheBytes], [1024 * MIB, 8192 * MIB]);
});

test('a budget that is too small is refused with the size that is needed', () => {
  assert.throws(() => planOf('--memory-budget 213mb'), /^ConfigError: memory-budget: .* at least 214mb$/);
  assert.equal(planOf('--memory-budget 214mb').budgetBytes, 214 * MIB);
  assert.throws(
    () => planOf('--memory-budget 256mb --memtable-size 64mb'),
    /at least 574mb, including 6 memtables of memtable-size$/,
  );
});

test('CONFIG GET shows a derived size, and CONFIG REWRITE does not fix it in the file', () => {
  const disk = new MemoryDisk();
  disk.put('/kvorum.conf', Buffer.from('memory-budget 256mb\n'));
  const config = Config.load(disk, { path: '/kvorum.conf' });
  config.showDerived('memtable-size', 9 * MIB);
  assert.deepEqual(config.matching(['memtable-size']), [['memtable-size', String(9 * MIB)]]);
  config.rewrite(disk);
  assert.equal(Buffer.from(disk.bytes('/kvorum.conf')).toString(), 'memory-budget 256mb\n');
});
