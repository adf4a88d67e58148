/**
 * Tells other nodes about the rows that this replica writes (repl/feeds/): those on which their clients are blocked,
 * and all of them for CLIENT TRACKING.
 */

import { monotonicMs } from '../env/env.ts';
import { defineClusterModule } from '../kernel/module.ts';
import type { RowType } from '../keyspace/rows/head.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { FOLLOW, ROWS_WRITTEN, InvalidationFeed } from '../repl/feeds/invalidation-feed.ts';
import { InvalidationSubscriber } from '../repl/feeds/invalidation-subscriber.ts';
import { WANT_ROWS, ROW_CHANGED, CHECK_ROWS, RowInterest } from '../repl/feeds/row-interest.ts';
import { SHARED_CHANGES } from '../dispatch/pubsub/tracking-feed.ts';
import { hook } from '../util/hooks.ts';

/** The replica is built after the feeds, to which it reports its writes. */
export const PENDING_ENTRIES = hook<{ readonly overdueRows: readonly RowName[] }>('pending entries', 'cluster');

export const feedsModule = defineClusterModule({
  name: 'feeds',
  methods: [WANT_ROWS, ROW_CHANGED, CHECK_ROWS, FOLLOW, ROWS_WRITTEN],
  create({ env, identity, state, server, hooks, peers, keeper }) {
    const journals = hooks.later(PENDING_ENTRIES);
    const { timers } = env;
    const nowMs = (): number => monotonicMs(env.clock);
    const heard = (row: RowName, type: RowType): void => server.blocked.shared?.heard(row, type);
    const interest = new RowInterest({
      get self() {
        return keeper.self;
      },
      replicas: (slot) => keeper.replicas(slot),
      nowMs,
      peers,
      heard,
    });
    state.listen(interest);
    const feed: InvalidationFeed = new InvalidationFeed({
      timers,
      nowMs,
      peers,
      newFeed: () => identity.hlc.next(),
      tellSelf: (row, version) => subscriber.onOwn(row, version),
    });
    const subscriber = new InvalidationSubscriber({
      jobs: env.jobs,
      timers,
      nowMs,
      peers,
      members: () =>
        (keeper.topology?.members ?? []).filter(({ id }) => id !== keeper.self).map(({ id }) => keeper.nameOf(id)),
      followSelf: (follows) => feed.followSelf(follows),
      changed: (row) => server.tracking.changed(keyOfHead(Buffer.from(row, 'latin1')), undefined),
      anyChanged: () => server.tracking.anyChanged(),
    });
    hooks.provide(SHARED_CHANGES, {
      get isShared() {
        return keeper.isShared;
      },
      start: () => subscriber.start(),
      stop: () => subscriber.stop(),
    });
    // Once other nodes can write rows, tracking clients need subscriptions there.
    keeper.onTopology(() => {
      if (keeper.isShared && server.tracking.isActive) void subscriber.start();
    });
    peers.hear(WANT_ROWS, (wanted, from) => interest.onWant(from, wanted));
    peers.hear(ROW_CHANGED, ({ row, type }) => heard(row, type));
    peers.serve(CHECK_ROWS, (sent, { from }) => {
      const undecided = [...state.locked.select(() => true).keys(), ...journals().overdueRows];
      return interest.onCheck(from === peers.self ? undefined : from, sent, undecided);
    });
    peers.serve(FOLLOW, (durationMs, { from }) => feed.onFollow(from, durationMs));
    peers.hear(ROWS_WRITTEN, (written, from) => subscriber.onWritten(from, written));
    return { interest, feed, stop: () => subscriber.stop() };
  },
});
