/** The event log and a day of metrics, which tell an operator what happened at a given time. */

import { resolve } from 'node:path';
import { DiskError } from '../../env/env.ts';
import { defineModule } from '../../kernel/module.ts';
import { NO_MACHINE } from '../../dispatch/machine.ts';
import { single } from '../../admin/metrics/exposition.ts';
import { ClusterHistory, EVENT_LOG, METRIC_LOG } from './cluster-history.ts';
import { historyCommands } from './commands.ts';
import { EventLog } from './event-log.ts';
import { openMetricLog, SAMPLE_INTERVAL_MS, seriesOf } from './metric-log.ts';
import { Sampler } from './sampler.ts';

const STOPPED = 'the node has stopped';

export const historyModule = defineModule({
  name: 'history',
  methods: [EVENT_LOG, METRIC_LOG],
  create({ env, config, engine, jobs, peers, cluster, server, events: feed }) {
    const directory = resolve(config.get('dir'), 'history');
    const events = new EventLog(env, directory);
    const samples = openMetricLog(env, directory);
    const sampler = new Sampler(server);
    const history = new ClusterHistory({ peers, cluster });
    peers.serve(EVENT_LOG, async (query) => ({ events: await events.find(query), kinds: events.kinds() }));
    peers.serve(METRIC_LOG, async (steps) => seriesOf([...(await samples.read()), sampler.peek()], steps));
    // A tool that opens the directory, such as `kvorum export --dir`, is no part of the node's history.
    if (server.machine === NO_MACHINE) return { history };

    let isClosed = false;
    feed.listen((event) => isClosed || events.record(event));
    let writes = engine.writeCount;
    const endPeriod = (): void => {
      const sample = sampler.take();
      const [, commandsPerSecond] = sample;
      // An idle node leaves its disk alone.
      if (commandsPerSecond === 0 && writes === engine.writeCount && samples.unwrittenBytes === 0) samples.hold(sample);
      else samples.append(sample);
      writes = engine.writeCount;
      events.endPeriod();
    };
    jobs.every({ name: 'history', intervalMs: SAMPLE_INTERVAL_MS }, endPeriod);
    return {
      history,
      async start() {
        const hasCrashed = await lacksStop(events);
        const message = `the node has started${hasCrashed ? '; its previous run did not record a clean stop' : ''}`;
        const level = hasCrashed ? 'warning' : 'info';
        events.record({ timeMs: server.startedMs, kind: 'node', level, message, fields: { version: server.version } });
      },
      close() {
        endPeriod();
        samples.flush();
        events.record({ timeMs: env.clock.wallMs(), kind: 'node', level: 'info', message: STOPPED, fields: {} });
        isClosed = true;
      },
      metrics: () => [
        single(
          'kvorum_history_unwritten_bytes',
          'gauge',
          events.unwrittenBytes + samples.unwrittenBytes,
          'Events and samples that wait in memory because the disk refuses them.',
        ),
      ],
    };
  },
  commands: (parts) => historyCommands(() => parts().history),
});

/** Whether an earlier run has left events, but not that of its stop. */
async function lacksStop(events: EventLog): Promise<boolean> {
  try {
    const [last] = await events.find({ sinceMs: 0, untilMs: Infinity, kinds: ['node'], count: 1 });
    return last !== undefined && last.message !== STOPPED;
  } catch (error) {
    if (error instanceof DiskError) return false;
    throw error;
  }
}
