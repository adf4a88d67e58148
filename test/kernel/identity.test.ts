/** Where the clock starts after a clean stop, and after a crash. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Env } from '../../src/env/env.ts';
import { identify, stopClock } from '../../src/kernel/identity.ts';

void test('the stamp of a clean stop counts for the next run only, and the ceiling rises with every run', async () => {
  const stored = new Map<string, Uint8Array>();
  const values = {
    getValue: (name: string) => stored.get(name),
    setValue: (name: string, value: Uint8Array) => Promise.resolve(void stored.set(name, value)),
    setValueNow: () => false,
  };
  const env = {
    clock: { wallMs: () => 1e12 },
    random: { bytes: (length: number) => new Uint8Array(length).fill(1) },
  } as Env;
  const first = await identify(env, values, 0);
  const promised = first.hlc.next() + 1_000;
  assert.ok(first.hlc.observe(promised));
  await stopClock(first, values);

  const second = await identify(env, values, 0);
  assert.deepEqual([second.stampBefore, second.hlc.next()], [promised, promised + 1]);
  assert.ok(second.hlc.durableCeiling > first.hlc.durableCeiling);

  const afterCrash = await identify(env, values, 0);
  assert.equal(afterCrash.stampBefore, second.hlc.durableCeiling);
  assert.ok(afterCrash.hlc.next() > second.hlc.durableCeiling);
});
