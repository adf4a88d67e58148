/** Kvorum against the recorded answers of redis-server 8.8; redis8.ts records them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { firstDifference, RECORDED, recordedLines, startSubject, transcriptOf } from './redis8.ts';

for (const nodes of [1, 3]) {
  test(`${nodes === 1 ? 'one node answers' : 'three nodes answer'} as redis-server 8.8 did`, async () => {
    const subject = await startSubject(nodes);
    try {
      for (const run of RECORDED) {
        assert.equal(firstDifference(recordedLines(run), await transcriptOf(subject.ports, run), nodes === 1), '');
      }
    } finally {
      await subject.stop();
    }
  });
}
