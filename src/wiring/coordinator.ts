/** Proposes this node's writes (repl/coordinator/), or forwards them to the key's coordinator (repl/forwarding/). */

import { TAKES_DIRECT } from '../cluster/bus-messages.ts';
import type { MemberId } from '../cluster/member.ts';
import { RecentWrites } from '../keyspace/state/recent-writes.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { KeepHint } from '../repl/coordinator/missed-writes.ts';
import { OPEN_REQUESTS } from '../repl/forwarding/announced-commits.ts';
import { Forwarder } from '../repl/forwarding/forward.ts';
import { OUTCOME, ANNOUNCE, EDGES, Outcomes, PASS_STAMP } from '../repl/forwarding/outcomes.ts';
import { EARLY_REPLY, PASSED_REPLY, PassedReplies } from '../repl/forwarding/passed-replies.ts';
import { hook } from '../util/hooks.ts';
import { feedsModule } from './feeds.ts';
import { replicaModule, COORDINATOR } from './replica.ts';
import { Failed } from '../cluster/rpc.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { EMPTY } from '../util/bytes.ts';
import type { ReadOutcome } from '../repl/coordinator/row-tasks.ts';
import { QUORUM_READ } from '../repl/coordinator/read-message.ts';
import { BEFORE_FLUSH, serveFlushGaps } from '../repl/forwarding/flush-gaps.ts';

/** Takes over the writes that a replica has missed, as a hint or else for anti-entropy. */
export const MISSED_WRITES = hook<{ readonly keepHint: KeepHint; giveUp(target: MemberId, slot: number): void }>(
  'missed writes',
  'cluster',
);

export const coordinatorModule = defineClusterModule({
  name: 'coordinator',
  needs: { replica: replicaModule, feeds: feedsModule },
  methods: [
    OUTCOME,
    ANNOUNCE,
    OPEN_REQUESTS,
    PASS_STAMP,
    BEFORE_FLUSH,
    EDGES,
    TAKES_DIRECT,
    QUORUM_READ,
    EARLY_REPLY,
    PASSED_REPLY,
  ],
  create({ env, config, state, identity, hooks, peers, bus, keeper }, needs) {
    const { replica, copies } = needs.replica;
    const { hlc, actor } = identity;
    const missed = hooks.later(MISSED_WRITES);
    const common = { env, hooks, bus, replica, view: keeper };
    const outcomes = new Outcomes({ env, hooks, peers, hlc, view: keeper });
    state.listen(outcomes.edges);
    bus.beforeEachFlush(() => outcomes.edges.flush());
    outcomes.serve(peers);
    const writes = new RecentWrites(state.slotMarks, (slot) => replica.recall.isSlotRecovering(slot));
    state.listen(writes);
    serveFlushGaps({ peers, view: keeper, hlc }, state.flushedHeads, writes);
    const coordinator: Coordinator = new Coordinator({
      ...common,
      hlc,
      actor,
      copies,
      peers,
      edges: outcomes.edges,
      takesDirect: (member) =>
        config.get('cluster-direct-changes') && keeper.isHealthy(member) && keeper.supports(member, 'fast-path'),
      keepHint: (...write) => missed().keepHint(...write),
      giveUp: (target, slot) => missed().giveUp(target, slot),
      hasStandIn: (slot) => forwarder.coordinatorOf(slot) !== keeper.self,
      interest: needs.feeds.interest,
    });
    const passed = new PassedReplies({ timers: env.timers, view: keeper, peers, replica });
    const forwarder = new Forwarder({
      ...common,
      outcomes,
      passed,
      mayCoordinate: (slot) => coordinator.mayCoordinate(slot),
    });
    hooks.provide(COORDINATOR, coordinator);
    bus.onHealth((name, isHealthy) => {
      if (!isHealthy) return;
      // The peer may have coordinated rows of this node in the meantime.
      coordinator.forgetBallots();
      coordinator.meet(name);
    });
    peers.serve(QUORUM_READ, async ({ row, isWhole }, { timeLeftMs }) => {
      if (!replica.owns(slotOfRow(row))) return new Failed('this node is not a replica of the key');
      const read = await new Promise<ReadOutcome>((resolve) =>
        coordinator.read(row, isWhole ? 'whole' : 'none', coordinator.nowMs() + timeLeftMs, resolve),
      );
      return read.kind === 'done' ? { version: read.version, state: read.state ?? EMPTY } : new Failed(read.kind);
    });
    // Release f7e18b6 asks this before it sends fast-path writes.
    peers.serve(TAKES_DIRECT, () => null);
    return {
      coordinator,
      forwarder,
      outcomes,
      stop() {
        forwarder.close();
        coordinator.close();
      },
    };
  },
});
