import assert from 'node:assert/strict';
import { test } from 'node:test';
import { inOneGo, type Sliced } from '../../src/commands/sliced.ts';
import { withTimeout } from '../../src/search/commands/ft-row.ts';

test('a query that runs out of time fails, and releases what it holds', () => {
  let nowUs = 0;
  let isOpen = false;
  const clock = { monotonicUs: () => nowUs, wallMs: () => 0 };
  function* tenMilliseconds(): Sliced<string> {
    isOpen = true;
    try {
      for (let slice = 0; slice < 10; slice++, nowUs += 1000) yield undefined;
      return 'all results';
    } finally {
      isOpen = false;
    }
  }
  const run = (timeoutMs: number): string =>
    inOneGo(withTimeout({ server: { env: { clock } } }, timeoutMs, tenMilliseconds()));
  assert.deepEqual([run(0), run(10)], ['all results', 'all results']);
  assert.throws(() => run(5), { message: 'Timeout limit was reached' });
  assert.equal(isOpen, false);
});
