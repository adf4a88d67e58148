/** Lets clients block on rows that other nodes write (routing/cluster-waits.ts). */

import { monotonicMs } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { RowWatch } from '../repl/feeds/row-watch.ts';
import { SHARED_WAITS } from '../dispatch/blocking/blocked-clients.ts';
import { ClusterWaits } from '../routing/cluster-waits.ts';
import { feedsModule } from './feeds.ts';
import { memberModule } from './member/module.ts';
import { runnerModule } from './runner.ts';

export const blockingModule = defineClusterModule({
  name: 'blocking',
  needs: { member: memberModule, feeds: feedsModule, runner: runnerModule },
  create({ env, server, hooks, peers, bus, keeper }, needs) {
    const watch: RowWatch = new RowWatch({
      jobs: env.jobs,
      view: keeper,
      peers,
      nowMs: () => monotonicMs(env.clock),
      want: (rows, durationMs) => needs.feeds.interest.want(rows, durationMs),
      isAwaited: (row) => waits.isAwaited(row),
      poll: (row) => waits.pollSoon(row),
    });
    const waits = new ClusterWaits({ server, rows: needs.runner.runner, watch });
    hooks.provide(SHARED_WAITS, waits);
    // A node that fails may owe the notices of its last writes.
    keeper.onLateness(() => watch.checkAll());
    // A subscription that a cut link has held up may have missed a write.
    bus.onDetour.listen(() => watch.checkAll());
    bus.onHealth((_name, isHealthy) => {
      if (isHealthy) waits.askAgain();
      else watch.checkAll();
    });
    // Once other nodes can write rows, blocked clients need subscriptions there.
    keeper.onTopology(() => {
      if (keeper.isShared) waits.joined();
    });
    return { drain: ({ atOnce }) => (atOnce ? undefined : waits.finish()), stop: () => waits.close() };
  },
});
