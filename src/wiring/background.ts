/** Shows the background jobs and their budget in INFO and in the metrics. */

import { defineModule } from '../kernel/module.ts';
import { type Metric, type MetricType, single } from '../admin/metrics/exposition.ts';
import type { JobStats } from '../background/scheduler.ts';

export const backgroundModule = defineModule({
  name: 'background',
  create({ scheduler: { budget, stats } }) {
    const byJob = (name: string, type: MetricType, help: string, valueOf: (job: JobStats) => number): Metric => ({
      name,
      type,
      help,
      samples: [...stats].map(([task, job]) => ({ value: valueOf(job), labels: { task } })),
    });
    return {
      info: () => [
        ['background_load', budget.level().name],
        ['background_share', budget.level().share],
        ['background_waiting_jobs', budget.waiting],
        ...[...stats].map(([name, job]) => [`job_${name.replaceAll('-', '_')}`, describe(job)] as const),
      ],
      metrics: () => [
        single(
          'kvorum_background_share',
          'gauge',
          budget.level().share,
          'The share of the time that paced jobs may take.',
        ),
        byJob('kvorum_background_runs_total', 'counter', 'Runs that began.', (job) => job.runs),
        byJob('kvorum_background_failures_total', 'counter', 'Runs that failed.', (job) => job.failures),
        byJob(
          'kvorum_background_worked_seconds_total',
          'counter',
          'Time charged to the budget.',
          (job) => job.workedMs / 1000,
        ),
        byJob(
          'kvorum_background_waited_seconds_total',
          'counter',
          'Time spent waiting for the budget.',
          (job) => job.waitedMs / 1000,
        ),
      ],
    };
  },
});

function describe({ running, runs, failures, workedMs, waitedMs }: JobStats): string {
  return `running=${running},runs=${runs},failures=${failures},worked_ms=${Math.round(workedMs)},waited_ms=${Math.round(waitedMs)}`;
}
