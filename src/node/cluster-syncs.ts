/** Sends and handles the bus method SYNC, for WAITAOF (run/cluster/synced-copies.ts). */

import { EMPTY, utf8 } from '../util/bytes.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import type { MemberId } from '../cluster/member.ts';
import { syncStore } from '../engine/store.ts';
import { SyncedCopies, type SyncedCopiesDeps } from '../run/cluster/synced-copies.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';

/** A member that takes longer is asked again in the next round. */
const SYNC_TIMEOUT_MS = 2000;

interface SyncDeps extends Pick<SyncedCopiesDeps, 'view' | 'runs'> {
  readonly server: Server;
  readonly calls: MemberCalls;
  readonly isRecovering: () => boolean;
}

export function connectSyncs({ server, calls, view, runs, isRecovering }: SyncDeps): SyncedCopies {
  const syncHere = async (): Promise<boolean> => {
    if (isRecovering()) return false;
    // If the fsync fails, the engine has already reported it and the node is about to exit.
    return syncStore(server.keyspace.store).then(
      () => true,
      () => false,
    );
  };
  calls.serve(busMethod.SYNC, (_arrival, answer) => {
    void syncHere().then((isSynced) =>
      isSynced ? answer(EMPTY) : answer(utf8('the log was not synced'), METHOD_FAILED),
    );
  });
  const sync = (member: MemberId): Promise<boolean> => {
    if (member === view.self) return syncHere();
    if (!view.isHealthy(member)) return Promise.resolve(false);
    return new Promise((resolve) => {
      const question = { method: busMethod.SYNC, payload: EMPTY };
      calls.ask(view.nameOf(member), question, (answer) => resolve(answer !== undefined), SYNC_TIMEOUT_MS);
    });
  };
  return new SyncedCopies({ view, runs, timers: server.env.timers, sync });
}
