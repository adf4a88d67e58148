/** The product under each directed schedule. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { schedules, type ScheduleName } from './schedules.ts';

for (const name of Object.keys(schedules) as ScheduleName[]) {
  scenario(`nothing is wrong under the schedule ${name}`, async (seed) => {
    assert.equal(await schedules[name](seed), undefined);
  });
}

// Which of the two slow replicas is late, and when, differs from seed to seed.
scenario(
  'reads at quorum and at all outlast two replicas that have just become slow',
  async (seed) => {
    assert.equal(await schedules.lateLoneRead(seed + 1), undefined);
  },
  4,
);
