/** SINTER and SDIFF of sets that are cached in memory, while their members change. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setCommands } from '../../src/commands/collections/set.ts';
import { CellElements } from '../../src/keyspace/cells/element-cells.ts';
import { Prng } from '../sim/prng.ts';
import { CommandRunner } from '../support/command-runner.ts';

test('sets that are combined often are not walked, and give the members of a walk in its order', async (t) => {
  const random = new Prng(1);
  const runner = new CommandRunner(setCommands);
  const keys = ['a', 'b', 'c'];
  const some = (length: number): string[] => Array.from({ length }, () => `member:${random.below(600)}`);
  const members = async (...words: string[]): Promise<string[]> => (await runner.run(...words)) as string[];
  for (const key of keys) await runner.run('SADD', key, ...some(400));
  const walks = t.mock.method(CellElements.prototype, 'steps').mock;
  for (let step = 0; step < 40; step++) {
    await runner.run('SADD', random.pick(keys), ...some(10));
    await runner.run('SREM', random.pick(keys), ...some(10));
    if (step === 20) await runner.run('SUNIONSTORE', 'b', 'b', 'c');
    const a = await members('SMEMBERS', 'a');
    const others = [new Set(await members('SMEMBERS', 'b')), new Set(await members('SMEMBERS', 'c'))];
    const inAll = a.filter((member) => others.every((set) => set.has(member)));
    const inNone = a.filter((member) => !others.some((set) => set.has(member)));
    walks.resetCalls();
    assert.deepEqual(await members('SINTER', ...keys), inAll);
    assert.deepEqual(await members('SDIFF', ...keys), inNone);
    assert.equal(await runner.run('SINTERCARD', '3', ...keys), inAll.length);
    if (step % 20 >= 10) assert.equal(walks.callCount(), 0, `step ${step}`);
    await runner.run('SINTERSTORE', 'result', ...keys);
    assert.deepEqual(await members('SMEMBERS', 'result'), inAll);
  }
});
