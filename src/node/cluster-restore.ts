/** Connects the restore of a backup to the replica, and to the parts that keep copies of system rows. */

import type { ClusterView } from '../cluster/cluster-view.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { SystemRows } from '../run/cluster/system/system-rows.ts';
import { NodeRestore } from '../run/restore/node-restore.ts';
import type { NodeStorage } from './cluster-rows.ts';

export function connectRestore(
  { env, engine, identity, server }: NodeStorage,
  { view, replica, systemRows }: { view: ClusterView; replica: Replica; systemRows: SystemRows },
): void {
  const { keyspace } = server;
  const reload = async (): Promise<boolean> => {
    if (view.isShared) {
      if (!(await systemRows.canReadUsers())) return false;
      await systemRows.reread();
    } else await Promise.all([server.users.load(), server.functions.load(keyspace, env)]);
    await server.search.catalog.refresh();
    server.links?.forgetRecord();
    return true;
  };
  server.restore = new NodeRestore({ env, keyspace, hlc: identity.hlc, values: engine, view, replica, reload });
}
