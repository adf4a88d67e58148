/**
 * Stores the writes that this node has yet to deliver (repl/handoff/): hints, and pending writes to keys with siblings.
 * It also records the writes that lose on delivery, and stops taking more before the node is removed.
 */

import { stampMs } from '../env/env.ts';
import { priority } from '../cluster/frame.ts';
import type { ClusterKernel } from '../kernel/kernel.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { LOST_WRITE, Conflicts } from '../repl/eventual/conflicts.ts';
import { Ledger } from '../repl/eventual/ledger.ts';
import { Hints } from '../repl/handoff/hints.ts';
import type { LateHints } from '../repl/handoff/late-hints.ts';
import { PendingWrites } from '../repl/handoff/pending-writes.ts';
import type { WeakWrites } from './purge/weak-writes.ts';
import { hasHealthyMajority } from '../repl/register/quorum.ts';
import { LEAVE, Leaving } from '../repl/topology/leaving.ts';
import { PendingDelivery } from '../routing/pending-delivery.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import { must } from '../util/assert.ts';
import { hook } from '../util/hooks.ts';
import { coordinatorModule } from './coordinator.ts';
import { replicaModule } from './replica.ts';

/** A delivery must not bring back a row whose tombstone has been purged. */
export const PURGE_FACTS = hook<{ readonly late: LateHints; readonly weakWrites: WeakWrites }>(
  'purge facts',
  'cluster',
);

export const handoffModule = defineClusterModule({
  name: 'handoff',
  needs: { replica: replicaModule, coordinator: coordinatorModule },
  methods: [LOST_WRITE, LEAVE],
  create(kernel, needs) {
    const { env, engine: store, server, hooks, peers, keeper } = kernel;
    const { remembered } = needs.replica.replica;
    const { coordinator } = needs.coordinator;
    const purge = hooks.later(PURGE_FACTS);
    const ledger = new Ledger();
    const conflicts = newConflicts(kernel, coordinator, ledger);
    const hints: Hints = new Hints({
      env,
      store,
      view: keeper,
      write: (batch) => remembered.writeLocalRecords(batch),
      send: (to, request, answered) => {
        const isWeak = hints.looseVersion(to, request.row) !== undefined;
        conflicts.deliver(to, request, isWeak, (answer) => server.backups.afterMoment(() => answered(answer)));
      },
      settle: (row) => coordinator.repairByNoOpWrite(row),
      bring: (target, hint, done) =>
        purge().late.bring(target, hint, (isDone) => server.backups.afterMoment(() => done(isDone))),
    });
    const undelivered = (): number => pending.size + hints.undelivered();
    const leaving = new Leaving({ log: env.log, values: store, keeper, peers, undelivered });
    const hasMajority = (row: RowName): boolean =>
      keeper.topology !== undefined && hasHealthyMajority(keeper, slotOfRow(row));
    const delivery = new PendingDelivery({
      env,
      coordinator,
      ledger,
      deliveredUpTo: (slot) => purge().late.deliveredUpTo(slot),
      // SWAPDB is refused in a cluster, so the physical database is the logical one.
      newClient: (database) => standInFor(server, { isResp3: false, database }),
      run: (client, words) =>
        must(server.rows, 'a cluster runs its commands through replication').runUncounted(client, words),
    });
    const pending = new PendingWrites({
      env,
      store,
      hasMajority,
      write: (batch) => remembered.writeLocalRecords(batch),
      isLeaving: () => leaving.isOn,
      onWrite: () => purge().weakWrites.announce(),
      deliver: async (due) => {
        const version = await delivery.deliver(due);
        return new Promise((resolve) => server.backups.afterMoment(() => resolve(version)));
      },
    });
    peers.serve(LEAVE, (epoch) => leaving.begin(epoch));
    return {
      ledger,
      conflicts,
      hints,
      pending,
      leaving,
      hasMajority,
      async start() {
        await hints.load();
        await pending.load();
      },
      stop() {
        hints.close();
        pending.close();
      },
    };
  },
});

function newConflicts({ env, peers, bus, keeper }: ClusterKernel, coordinator: Coordinator, ledger: Ledger): Conflicts {
  const conflicts = new Conflicts({
    peers,
    view: keeper,
    actor: coordinator.actor,
    ledger,
    wallMs: () => env.clock.wallMs(),
    stampMs: () => stampMs(env.clock),
    send: (to, hint, answered) => coordinator.deliverHint(to, hint, answered),
    stateAt: (member, row) =>
      new Promise((resolve) => {
        const request = { kind: 'read', row, digest: false, byReference: true } as const;
        coordinator.deliver(member, request, priority.REPAIR, (answer) => {
          resolve(answer.kind === 'held' ? answer.value : undefined);
        });
      }),
  });
  peers.serve(LOST_WRITE, (loss) => conflicts.listIfIsolated(loss));
  bus.onHealth((name, isHealthy) => {
    if (!isHealthy) conflicts.noteDown(name);
  });
  return conflicts;
}
