/** Restores a backup into a running cluster (run/restore/). */

import { ErrorReply } from '../../commands/reply.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { NODE_RESTORE } from '../../run/node-services.ts';
import { worksWhileLoading } from '../../run/refusals.ts';
import { NodeRestore, RESTORING } from '../../run/restore/node-restore.ts';
import { memberModule } from '../member/module.ts';
import { replicaModule } from '../replica/module.ts';
import { runnerModule } from '../runner/module.ts';

export const restoreModule = defineClusterModule({
  name: 'restore',
  needs: { member: memberModule, replica: replicaModule, runner: runnerModule },
  create({ env, engine, identity, server, hooks, keeper: view }, needs) {
    const { replica } = needs.replica;
    const { systemRows } = needs.runner.runner;
    const { keyspace } = server;
    const reload = async (): Promise<boolean> => {
      if (!view.isShared) await Promise.all([server.users.load(), server.functions.load(keyspace, env)]);
      else if (!(await systemRows.users.refresh())) return false;
      await server.shared.reread();
      server.links?.forgetRecord();
      return true;
    };
    const restore = new NodeRestore({ env, keyspace, hlc: identity.hlc, values: engine, view, replica, reload });
    hooks.provide(NODE_RESTORE, restore);
    return {
      gate: (_client, command) => (restore.isOn && !worksWhileLoading(command) ? new ErrorReply(RESTORING) : undefined),
      stop: () => restore.close(),
    };
  },
});
