/** What the commands of a line are told after a fault. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Fate } from '../../../src/repl/batch/batch-row.ts';
import { verdictsOf } from '../../../src/routing/pipeline/batch-outcome.ts';

const ROWS: Readonly<Record<string, { fate: Fate }>> = {
  o: { fate: 'ordered' },
  a: { fate: 'applied' },
  v: { fate: 'void' },
  u: { fate: 'unknown' },
};

/** Each word is a command, and each letter one of its rows. A capital is a write. Commands without a verdict run again. */
for (const [rule, line, verdicts] of [
  ['without a fault all are answered', 'O o oo', 'reply reply reply'],
  ['commands without effect run again', 'O V o v', 'reply'],
  ['a read runs again if one of its keys may have changed', 'o ov o', 'reply'],
  ['they fail instead if a later write stands', 'V v o O o', 'no-quorum no-quorum reply reply'],
  ['or if a later write may stand', 'V U V', 'no-quorum uncertain'],
  ['a read is never uncertain', 'U u O', 'uncertain no-quorum reply'],
  ['a late write is in order if only its own key follows', 'O A a A o', 'reply reply reply reply'],
  ['a late write may have been overtaken by that of another key', 'A O', 'uncertain reply'],
  ['or by a read that cannot run again', 'A o A', 'uncertain reply reply'],
] as const) {
  void test(`${line}: ${rule}`, () => {
    const commands = line.split(' ').map((word) => ({
      rows: Array.from(word.toLowerCase(), (name) => ROWS[name] as { fate: Fate }),
      hasChanged: word !== word.toLowerCase(),
    }));
    assert.equal(verdictsOf(commands).join(' '), verdicts);
  });
}
