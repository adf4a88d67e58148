/** The fixed part of the runs with one failing node. More of them: `npm run check -- one-failure`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../../support/long-tests.ts';
import { hunt } from './mutant-run.ts';

const ONE_FAILURE = ['--combined', '--one-failure', '--slots', '64'];
const MUTANT = 'hedgesWithoutLooking';

void test('the clients of healthy nodes do not notice a failing one, seeds 1 to 6', async () => {
  const { output } = await hunt(MUTANT, { seed: 1, seeds: 6, words: [...ONE_FAILURE, '--intact'] });
  const seed = /^caught by seed (\d+)/m.exec(output)?.[1];
  const replay = `replay: npm run suite -- sim ${ONE_FAILURE.join(' ')} --seeds 1 --seed ${seed} --trace`;
  assert.match(output, /^not caught/m, output + replay);
});

void test('the runs with one failing node catch a hedged write that is applied twice', long(), async () => {
  const { output } = await hunt(MUTANT, { seed: 1, seeds: 30, words: [...ONE_FAILURE, '--fault', 'slowNetwork'] });
  assert.match(output, /^caught by seed.*applied twice/m);
});
