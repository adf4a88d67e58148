/** Reads and writes below quorum (repl/eventual/), and what becomes of a write that a replica has missed. */

import { priority } from '../cluster/frame.ts';
import type { MemberId, Member } from '../cluster/member.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { slotOfRow, isJournalRow } from '../keyspace/rows/row-name.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { KeepHint } from '../repl/coordinator/missed-writes.ts';
import { LevelRunner } from '../repl/eventual/level-runner.ts';
import { NewReplicas } from '../repl/eventual/new-replicas.ts';
import { ParkedWrites } from '../repl/handoff/parked-writes.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { PendingRunner } from '../routing/pending-run.ts';
import { coordinatorModule, MISSED_WRITES } from './coordinator.ts';
import { handoffModule } from './handoff.ts';
import { purgeModule } from './purge/module.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';
import type { Deliver } from '../repl/eventual/run-deps.ts';
import { topologyModule } from './topology/module.ts';
import { slotRanges } from '../repl/replica/slot-list.ts';

export const eventualModule = defineClusterModule({
  name: 'eventual',
  needs: {
    topology: topologyModule,
    replica: replicaModule,
    coordinator: coordinatorModule,
    handoff: handoffModule,
    repair: repairModule,
    purge: purgeModule,
  },
  create({ env, engine, identity, server, hooks, bus, keeper: view }, needs) {
    const { timers } = env;
    const { hlc, actor } = identity;
    const { replica } = needs.replica;
    const { coordinator } = needs.coordinator;
    const { hints, pending, conflicts, leaving, ledger, hasMajority } = needs.handoff;
    const { floors, weakWrites } = needs.purge;
    const giveUp = (target: MemberId, slot: number): void => needs.repair.entropy.suspect(target, slotRanges([slot]));
    const keepHint: KeepHint = (target, row, version, state, loose) => {
      const slot = slotOfRow(row);
      if (isJournalRow(row)) {
        // Keep no hint for a journal. What the target lacks are the rows of its entries, so the slot needs repair.
        giveUp(target, slot);
        return true;
      }
      if (loose === true) conflicts.noteMissed(target, row, version);
      // Below the fence of a purge, the row's tombstone may already be removed.
      const isRefused = floors.isFenced(slot, version.stamp) || (loose === true && leaving.isOn);
      const isKept = !isRefused && hints.keep(target, row, version, state, loose);
      if (!isKept) giveUp(target, slot);
      return isKept;
    };
    hooks.provide(MISSED_WRITES, { keepHint, giveUp });
    const parked = new ParkedWrites({ timers, view, clock: hlc, replica, hints, keepHint });
    const newReplicas = new NewReplicas({ view, nowMs: () => coordinator.nowMs() });
    const levelRunner = new LevelRunner({
      env,
      view,
      coordinator,
      hlc,
      actor,
      ledger,
      keepHint,
      onWrite: () => weakWrites.announce(),
      hasNewReplica: (slot) => newReplicas.has(slot),
      deliver: eventualDelivery(view, coordinator, parked),
      whenKept: (run) => replica.whenDurable(engine.lastSequence, run),
      centreOf: (id) => view.topology?.members.find((member) => member.id === id)?.dataCentre ?? '',
    });
    const holdsBack = (member: Member): boolean =>
      bus.lastCapabilitiesOf(member.identity)?.has('sibling-merges') === false ||
      needs.topology.holds.isHolding(member.identity) === true;
    const pendingRunner = new PendingRunner({
      timers,
      view,
      levelRunner,
      hasMajority,
      features: server.keyspace.features,
      writes: pending,
      isHeldBack: () => view.topology?.members.some(holdsBack) === true,
    });
    return { parked, levelRunner, pendingRunner, stop: () => levelRunner.close() };
  },
});

/** Returns the sender of requests below quorum. A member without the capability gets an ordinary request. */
function eventualDelivery(keeper: TopologyKeeper, coordinator: Coordinator, parked: ParkedWrites): Deliver {
  return (to, request, answered) => {
    if (to === keeper.self && parked.concerns(request)) parked.ask(request, keeper.epoch, answered);
    else {
      const sent = keeper.supports(to, 'eventual-requests') ? request : { ...request, isEventual: false };
      coordinator.deliver(to, sent, priority.CLIENT, answered);
    }
  };
}
