/** A cluster of every release is upgraded node by node under load. `npm run suite -- upgrade` does it for longer, and back again. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { optionsFor, releasedMain, RELEASES } from './release.ts';
import { upgrade } from './upgrade.ts';

for (const release of RELEASES) {
  test(`a cluster of ${release} is upgraded under load`, optionsFor(release), async (context) => {
    const outcome = await upgrade([releasedMain(release), KVORUM_MAIN]);
    context.diagnostic(JSON.stringify(outcome));
    assert.deepEqual(outcome.problems, []);
    assert.ok(outcome.done > 100, `${outcome.done} increments`);
  });
}
