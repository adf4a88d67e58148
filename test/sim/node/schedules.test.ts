/** The product under each directed schedule. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { schedules, type ScheduleName } from './schedules.ts';

for (const name of Object.keys(schedules) as ScheduleName[]) {
  scenario(`nothing is wrong under the schedule ${name}`, async (seed) => {
    assert.equal(await schedules[name](seed), undefined);
  });
}
