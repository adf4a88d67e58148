/**
 * A replica accepts a wide journal only when it knows that none of its slots has a journal of its own. That takes a lookup
 * for each slot, and with a cold cache many disk reads. This job makes them in advance, so that no write has to wait for them.
 */

import { isAnyMoving, type SlotEntry } from '../../cluster/slot-stretches.ts';
import type { LeaseDeps } from './lease-deps.ts';

const CHECK_MS = 500;

export function surveyJournals({ env, view, replica, isAllowed }: LeaseDeps): void {
  const { journals } = replica;
  let surveyed: readonly SlotEntry[] | undefined;
  env.jobs.every({ name: 'journal-survey', intervalMs: CHECK_MS }, async ({ rest }) => {
    const slots = view.topology?.slots;
    if (slots === undefined || slots === surveyed || !view.isShared || isAnyMoving(slots)) return;
    for (const span of journals.spans.all())
      if (replica.owns(span.home) && isAllowed(span)) await journals.learnAll(span.ranges, rest);
    surveyed = slots;
  });
}
