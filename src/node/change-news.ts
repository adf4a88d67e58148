/**
 * Connects the feeds of repl/feeds/ to the bus and to clients. `interest` and `watch` wake blocked clients. `feed`
 * and `follower` invalidate the caches of clients that use CLIENT TRACKING.
 */

import { busMethod } from '../cluster/bus-method.ts';
import { type Env, monotonicMs } from '../env/env.ts';
import { ChangeFeed } from '../repl/feeds/change-feed.ts';
import { ChangeFollower } from '../repl/feeds/change-follower.ts';
import { RowInterest } from '../repl/feeds/row-interest.ts';
import { RowWatch } from '../repl/feeds/row-watch.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { Hlc } from '../keyspace/versions/hlc.ts';
import { keyOfHead } from '../keyspace/rows/row-key.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** A check that times out makes this node poll many rows, which would add to the load of a replica that is only slow. */
const CHECK_TIMEOUT_MS = 2_000;

export class ChangeNews {
  readonly interest: RowInterest;
  readonly watch: RowWatch;
  readonly feed: ChangeFeed;
  readonly follower: ChangeFollower;

  constructor(options: {
    env: Env;
    hlc: Hlc;
    keeper: TopologyKeeper;
    calls: MemberCalls;
    server: Server;
    state: KeyspaceState;
  }) {
    const { env, hlc, keeper, calls, server, state } = options;
    const { timers } = env;
    const nowMs = (): number => monotonicMs(env.clock);
    const tell = (name: string, method: number, payload: Uint8Array): void => calls.tell(name, method, payload);
    this.interest = new RowInterest({
      get self() {
        return keeper.self;
      },
      replicas: (slot) => keeper.replicas(slot),
      nameOf: (id) => keeper.nameOf(id),
      nowMs,
      tell,
      heard: (row, type) => server.blocked.shared?.heard(row, type),
    });
    state.listen(this.interest);
    const answerCheck = (from: string | undefined, request: Uint8Array): Uint8Array =>
      this.interest.onCheck(from, request, state.locked.select(() => true).keys());
    this.watch = new RowWatch({
      timers,
      view: keeper,
      nowMs,
      want: (rows, durationMs) => this.interest.want(rows, durationMs),
      check: (member, payload, answered) => {
        if (member === keeper.self) answered(answerCheck(undefined, payload));
        else calls.ask(keeper.nameOf(member), { method: busMethod.CHECK_ROWS, payload }, answered, CHECK_TIMEOUT_MS);
      },
      isAwaited: (row) => server.blocked.table.has(row),
      poll: (row) => server.blocked.shared?.poll(row),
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
    calls.serve(busMethod.CHECK_ROWS, ({ message, from }, answer) => answer(answerCheck(from, message.payload)));
    calls.serve(busMethod.FOLLOW, ({ message, from }, answer) => answer(this.feed.onFollow(from, message.payload)));
    calls.hear(busMethod.ROWS_WRITTEN, (payload, from) => this.follower.onWritten(from, payload));
  }
}
