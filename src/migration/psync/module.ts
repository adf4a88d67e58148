/** Lets Redis and Valkey follow this server (docs/design/followers.md). */

import { type Metric, single } from '../../admin/metrics/exposition.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { FollowerFacts } from '../../dispatch/follower-control.ts';
import { FOLLOWER_CONTROL } from '../../dispatch/node-services.ts';
import { changesModule } from '../../features/change-feed/module.ts';
import { defineModule } from '../../kernel/module.ts';
import { callerTls } from '../../kernel/tls.ts';
import { foundingModule } from '../../wiring/founding.ts';
import { sharedValuesModule } from '../../wiring/shared-values/module.ts';
import { FLUSHED_SLOTS } from './flushes.ts';
import { Followers } from './followers.ts';
import { followerRead } from './reads/command.ts';
import { Records } from './records.ts';

export const followersModule = defineModule({
  name: 'followers',
  needs: { changes: changesModule, sharedValues: sharedValuesModule, founding: foundingModule },
  methods: [FLUSHED_SLOTS],
  dataCommands: [followerRead],
  create(kernel, { changes, founding }) {
    const { server, jobs, hooks, config, env, peers } = kernel;
    const records = new Records(kernel);
    const followers = new Followers({
      feed: changes.deps,
      records,
      jobs,
      whyNoCopy: async () => await founding?.founding.whyNoCopy(),
      tls: () => callerTls(config, env.disk),
    });
    peers.serve(FLUSHED_SLOTS, () => server.keyspace.state.slotMarks.slots);
    hooks.provide(FOLLOWER_CONTROL, followers);
    return {
      drain: () => followers.endAll('this node stops'),
      info: () => [['followers_gone', records.gone().join()]],
      metrics: () => [
        single('kvorum_followers_gone', 'gauge', records.gone().length, 'The followers that are connected to no node.'),
        ...metricsOf(followers.list()),
      ],
    };
  },
});

function metricsOf(followers: readonly FollowerFacts[]): Metric[] {
  const gauge = (name: string, help: string, valueOf: (facts: FollowerFacts) => number): Metric => ({
    name,
    type: 'gauge',
    help,
    samples: followers
      .map((facts) => ({ labels: { follower: formatHostPort(facts) }, value: valueOf(facts) }))
      .filter(({ value }) => value >= 0),
  });
  return [
    gauge('kvorum_follower_online', 'Whether the follower has loaded its copy.', ({ isOnline }) => Number(isOnline)),
    gauge(
      'kvorum_follower_lag_seconds',
      'The follower has confirmed all writes that are older than this.',
      ({ lagMs }) => lagMs / 1000,
    ),
    gauge(
      'kvorum_follower_left_out',
      'The keys and indexes that the follower lacks, wholly or partly.',
      ({ leftOut }) => leftOut,
    ),
    gauge('kvorum_follower_rejects_writes', 'Whether the follower was sent commands that it lacks.', ({ rejected }) =>
      Number(rejected.length > 0),
    ),
  ].filter(({ samples }) => samples.length > 0);
}
