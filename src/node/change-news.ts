/**
 * Connects the feeds of repl/feeds/ to the bus and to clients. `interest` wakes blocked clients on other nodes. `feed`
 * and `follower` invalidate the caches of clients that use CLIENT TRACKING.
 */

import { busMethod } from '../cluster/bus-method.ts';
import { type Env, monotonicMs } from '../env/env.ts';
import { ChangeFeed } from '../repl/feeds/change-feed.ts';
import { ChangeFollower } from '../repl/feeds/change-follower.ts';
import { RowInterest } from '../repl/feeds/row-interest.ts';
import type { Hlc } from '../keyspace/versions/hlc.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';

export class ChangeNews {
  readonly interest: RowInterest;
  readonly feed: ChangeFeed;
  readonly follower: ChangeFollower;

  constructor(options: { env: Env; hlc: Hlc; keeper: TopologyKeeper; calls: MemberCalls; server: Server }) {
    const { env, hlc, keeper, calls, server } = options;
    const { timers } = env;
    const nowMs = (): number => monotonicMs(env.clock);
    const tell = (name: string, method: number, payload: Uint8Array): void => calls.tell(name, method, payload);
    this.interest = new RowInterest({
      get self() {
        return keeper.self;
      },
      owners: (slot) => keeper.owners(slot),
      nameOf: (id) => keeper.nameOf(id),
      nowMs,
      tell,
      heard: (row, type) => server.blocked.shared?.heard(row, type),
    });
    this.feed = new ChangeFeed({
      timers,
      nowMs,
      newFeed: () => hlc.next(),
      tell,
      tellSelf: (row, version) => this.follower.onOwn(row, version),
    });
    this.follower = new ChangeFollower({
      timers,
      nowMs,
      members: () =>
        (keeper.topology?.members ?? []).filter(({ id }) => id !== keeper.self).map(({ id }) => keeper.nameOf(id)),
      ask: (name, method, payload, answered) => calls.ask(name, { method, payload }, answered),
      followSelf: (follows) => this.feed.followSelf(follows),
      changed: (row) => server.tracking.changed(keyOfHead(Buffer.from(row, 'latin1')), undefined),
      anyChanged: () => server.tracking.anyChanged(),
    });
    server.tracking.shared = {
      get isShared() {
        return keeper.isShared;
      },
      start: () => this.follower.start(),
      stop: () => this.follower.stop(),
    };
    calls.hear(busMethod.WANT_ROWS, (payload, from) => this.interest.onWant(from, payload));
    calls.hear(busMethod.ROW_CHANGED, (payload) => this.interest.onChanged(payload));
    calls.serve(busMethod.FOLLOW, ({ message, from }, answer) => answer(this.feed.onFollow(from, message.payload)));
    calls.hear(busMethod.ROWS_WRITTEN, (payload, from) => this.follower.onWritten(from, payload));
  }
}
