/** Removes tombstones once every replica has them (repl/purge/). */

import { aboutOf } from '../../cluster/membership.ts';
import { STARTING, Failed } from '../../cluster/rpc.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { LateHints } from '../../repl/handoff/late-hints.ts';
import { GoneRows } from '../../repl/purge/gone-rows.ts';
import { PurgeSteps } from '../../repl/purge/purge-steps.ts';
import { PurgeWatermarks } from '../../repl/purge/purge-watermarks.ts';
import { PURGE, WATERMARKS, Purge } from '../../repl/purge/purge.ts';
import { SharedFlush } from '../../repl/purge/shared-flush.ts';
import { WeakWrites } from './weak-writes.ts';
import { coordinatorModule } from '../coordinator.ts';
import { handoffModule, PURGE_FACTS } from '../handoff.ts';
import { repairModule } from '../repair.ts';
import { replicaModule } from '../replica.ts';
import { slotRanges } from '../../repl/replica/slot-list.ts';

export const purgeModule = defineClusterModule({
  name: 'purge',
  needs: { replica: replicaModule, coordinator: coordinatorModule, handoff: handoffModule, repair: repairModule },
  methods: [PURGE, WATERMARKS],
  create({ env, engine, state, shared, hooks, peers, keeper: view, membership }, needs) {
    const { replica, copies, trees } = needs.replica;
    const { coordinator } = needs.coordinator;
    const { hints, pending, ledger } = needs.handoff;
    const { owed, versionAt } = needs.repair;
    const floorOf = (slot: number): number => state.floors[slot] as number;
    const flushes = new SharedFlush({ env, store: engine });
    const flush = (): Promise<void> => flushes.flush();
    const gone = new GoneRows({
      env,
      store: engine,
      state,
      trees,
      flush,
      isFilling: (slot) => replica.isFilling(slot),
      endLock: (row, lock) => coordinator.endLock(row, lock),
    });
    // A crash or a recovery can leave such tombstones at this replica alone, where the driver does not see them.
    needs.repair.builder.onGoneRows.listen((slot) => gone.add(slotRanges([slot])));
    const floors = new PurgeWatermarks({ inForce: state.floors, values: engine });
    const steps = new PurgeSteps({
      env,
      view,
      replica,
      floors,
      trees,
      gone,
      flush,
      hasHints: (floor, slots) => hints.hasUpTo(floor, slots) || pending.holdsBack(floor, slots),
      isBehind: () => owed.total > 0 || copies.lacking > 0,
    });
    const weakWrites = new WeakWrites(shared, env.jobs);
    const purge = new Purge({
      env,
      view,
      peers,
      trees,
      weakWrites,
      floorOf,
      isUnfinished: (slot) => floors.isUnfinished(slot),
      epochOf: (member) => aboutOf(membership.get(view.nameOf(member))?.about ?? '').epoch,
      versionAt: (at, row) => new Promise((told) => versionAt(at, row, told)),
      rowsIn: (slot) => state.counts.ofSlot(slot),
    });
    const late = new LateHints({ env, view, peers, weakWrites, ledger, coordinator, floorOf });
    hooks.provide(PURGE_FACTS, { late, weakWrites });
    floors.follow(view.clusterId);
    view.onTopology(() => floors.follow(view.clusterId));
    // Until its hints and pending writes are loaded, this node would wrongly answer that it has none.
    let hasStarted = false;
    peers.serve(PURGE, (request, { epoch }) => (hasStarted ? steps.take(request, epoch) : STARTING));
    peers.serve(WATERMARKS, (slots, { epoch }) => {
      if (!hasStarted) return STARTING;
      if (epoch !== view.epoch) return new Failed('this node has a different topology epoch');
      return slots.flatMap(({ from, end }) => [...state.floors.subarray(from, end)]);
    });
    return {
      purge,
      steps,
      floors,
      gone,
      flushes,
      weakWrites,
      start() {
        hasStarted = true;
      },
      close() {
        // The trees are saved next, and must not hold tombstones that are gone at the next start.
        for (const slot of floors.close()) trees.changedInBulk(slot);
      },
    };
  },
});
