/** TS.READ BLOCK at every end of its key. */

import assert from 'node:assert/strict';
import { inEveryShape } from './shapes.ts';

const ENDS = [
  'DEL k',
  'UNLINK k',
  'PEXPIRE k 50',
  'RENAME k other',
  'MOVE k 1',
  'FLUSHDB',
  'FLUSHALL',
  'KV.DELPREFIX START k',
];

inEveryShape('a reader waits for a series to be created, but does not outlive it', async (say, stage) => {
  async function repliesAfter(work: () => Promise<unknown>): Promise<string> {
    const readers = stage.machines.map((_, i) => stage.begin(i, 'TS.READ', 'k', '2', 'BLOCK', '0', '1'));
    await stage.loop.advance(1_000);
    assert.match(await say('INFO clients'), /blocked_clients:1/);
    await work();
    return [...new Set(await stage.loop.settle(Promise.all(readers)))].map(String).join();
  }
  assert.equal(await repliesAfter(() => say('SET k x', 'FLUSHALL', 'TS.ADD k 2 5')), '[[:2 $5]]');
  await say('DEL k');
  assert.equal(await repliesAfter(() => say('TS.CREATE k').then(() => say('DEL k'))), '[]');
  await say('TS.ADD k 1 1');
  assert.match(await repliesAfter(() => say('SET k x')), /^-ERR WRONGTYPE[^,]*$/);
  for (const end of stage.machines.length === 1 ? ['SWAPDB 0 2', ...ENDS] : ENDS) {
    await say('DEL k', 'TS.ADD k 1 1');
    assert.equal(await repliesAfter(() => say(end)), '[]', end);
  }
  await stage.loop.advance(5_000);
  await say('TS.ADD k 1 1');
  const evict = async (): Promise<void> => {
    for (const i of stage.machines.keys())
      await stage.ask(i, ...'CONFIG SET eviction yes maxmemory-policy allkeys-lru maxmemory 1'.split(' '));
  };
  assert.equal(await repliesAfter(evict), '[]');
});
