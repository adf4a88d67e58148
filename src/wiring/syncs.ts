/** Has members fsync their logs, for WAITAOF (dispatch/cluster/synced-copies.ts). */

import type { MemberId } from '../cluster/member.ts';
import { Failed } from '../cluster/rpc.ts';
import { syncStore } from '../engine/store.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { SYNC, SyncedCopies } from '../dispatch/cluster/synced-copies.ts';
import { SYNCED_COPIES } from '../dispatch/node-services.ts';
import { eventualModule } from './eventual.ts';
import { replicaModule } from './replica.ts';

export const syncsModule = defineClusterModule({
  name: 'syncs',
  needs: { replica: replicaModule, eventual: eventualModule },
  methods: [SYNC],
  create({ env, engine, hooks, peers, keeper: view }, needs) {
    peers.serve(SYNC, async () => {
      if (needs.replica.isRecovering()) return new Failed('this node is recovering');
      await syncStore(engine);
      return null;
    });
    const sync = async (member: MemberId): Promise<boolean> =>
      view.isHealthy(member) && (await peers.ask(member, SYNC, null)) !== undefined;
    hooks.provide(
      SYNCED_COPIES,
      new SyncedCopies({ view, runs: needs.eventual.levelRunner, timers: env.timers, sync }),
    );
    return {};
  },
});
