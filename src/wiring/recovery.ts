/** Fetches from the other replicas what this node has lost to a crash or a damaged SSTable (repl/recovery/). */

import { stampMs } from '../env/env.ts';
import type { ClusterKernel } from '../kernel/kernel.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { STAMPS_PER_MS } from '../keyspace/versions/hlc.ts';
import { ceilingVersion } from '../keyspace/versions/version.ts';
import { DamagedTables } from '../repl/recovery/damaged-tables.ts';
import { SlotRecovery } from '../repl/recovery/slot-recovery.ts';
import { watchUnwritableEntries } from '../repl/recovery/unwritable-entries.ts';
import type { Replica } from '../repl/replica/replica.ts';
import { visitRows } from '../repl/replica/slot-walk.ts';
import { latin1 } from '../util/bytes.ts';
import { purgeModule } from './purge/module.ts';
import { repairModule } from './repair.ts';
import { replicaModule } from './replica.ts';
import { rollbackModule } from './rollback/module.ts';
import { topologyModule } from './topology/module.ts';

export const recoveryModule = defineClusterModule({
  name: 'recovery',
  needs: {
    replica: replicaModule,
    rollback: rollbackModule,
    repair: repairModule,
    purge: purgeModule,
    topology: topologyModule,
  },
  create(kernel, needs) {
    const { env, engine: store, state, identity, server, peers, keeper: view, boot, promisedBefore } = kernel;
    const { replica } = needs.replica;
    const recovery: SlotRecovery = new SlotRecovery({
      env,
      view,
      peers,
      replica,
      promisedBefore,
      knowsTime: () => kernel.clock.isKnown,
      hasLostRecords: boot.hasLostRecords,
      isExcused: (member) => needs.rollback.check.isExcused(member),
      complete: (slots) => damage.count(slots),
      adoptFloors: (floors) => needs.purge.steps.adopt(floors),
      visit: async (slot, see) => {
        await visitRows({ store, state, timers: env.timers }, slot, (key, { stamp, actor }) => {
          see(latin1(key), { stamp, actor });
          return true;
        });
      },
    });
    let hasRecovered = false;
    let isBounded = !boot.mayHaveLostWrites;
    const recover = (slots: readonly number[]): void => {
      replica.recall.markRecovering(slots);
      recovery.lost(slots, ceilingVersion(identity.hlc.newest));
      void recovery.run();
    };
    // A restored snapshot has an older clock ceiling than the lost incarnation had, so only the present time bounds that
    // incarnation's promises. The stamps jump to it once the node knows it.
    kernel.clock.onJump.listen(() => {
      if (isBounded) return;
      isBounded = hasRecovered && kernel.clock.isCurrent;
      const present = ceilingVersion(Math.max(identity.hlc.newest, stampMs(env.clock) * STAMPS_PER_MS));
      identity.hlc.observe(present.stamp);
      replica.promises.raiseAll(present);
      needs.topology.voter.promise(present);
      recovery.mayHavePromised(present);
    });
    watchUnwritableEntries({ env, view, replica, recover });
    const damage = new DamagedTables({
      env,
      store,
      state,
      view,
      replica,
      lost: (slots) => {
        recover(slots);
        server.mayLackWrites = true;
      },
      regained: () => {
        server.mayLackWrites = false;
      },
      lostHints: () => needs.repair.entropy.suspectAll(),
    });
    return {
      recovery,
      damage,
      recoverLostWrites: () => recoverLostWrites(kernel, replica, recovery).then(() => (hasRecovered = true)),
      stop: () => recovery.close(),
    };
  },
});

/** This node does not vote on a slot until it has recovered it. */
async function recoverLostWrites(
  { env, server, boot }: ClusterKernel,
  replica: Replica,
  recovery: SlotRecovery,
): Promise<void> {
  server.mayLackWrites = true;
  env.log.warn(`${boot.reason}; recovering this node's slots from the other replicas`, {
    event: 'repair',
    slots: replica.recall.recoveringSlots,
  });
  await recovery.run();
  server.mayLackWrites = false;
  env.log.info('recovery is complete: no acknowledged write is missing any more', {
    event: 'repair',
    restored: recovery.restored,
  });
  try {
    await boot.recovered();
  } catch (error) {
    // The only consequence is that the next start recovers again.
    env.log.error('failed to record that recovery is complete', { reason: String(error) });
  }
}
