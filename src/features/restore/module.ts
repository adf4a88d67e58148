/** Restores a backup into a running cluster. */

import { RESTORING } from '../../commands/errors-server.ts';
import { ErrorReply } from '../../commands/reply.ts';
import { defineClusterModule } from '../../kernel/module.ts';
import { NODE_RESTORE } from '../../dispatch/node-services.ts';
import { worksWhileLoading } from '../../dispatch/refusals.ts';
import { NodeRestore } from './node-restore.ts';
import { restoreCommands } from './commands.ts';
import { withContext } from '../../admin/server-command.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import { archiveModule } from '../archive/module.ts';
import { memberModule } from '../../wiring/member/module.ts';
import { replicaModule } from '../../wiring/replica.ts';
import { runnerModule } from '../../wiring/runner.ts';
import { timeModule } from '../../wiring/time/module.ts';
import { beginOutage, lastUnplannedGapMs, type Outage } from './planned-gap.ts';

/** The durable value with the last `Outage`, as JSON. It is empty or absent if there is none. */
const OUTAGE_VALUE = 'restore-outage';

export const restoreModule = defineClusterModule({
  name: 'restore',
  needs: {
    archive: archiveModule,
    member: memberModule,
    replica: replicaModule,
    runner: runnerModule,
    time: timeModule,
  },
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
    const { seat } = needs.archive;
    const stored = engine.getValue(OUTAGE_VALUE);
    let outage = stored === undefined || stored.length === 0 ? undefined : (JSON.parse(textOf(stored)) as Outage);
    const noteLoading = (isLoading: boolean): Promise<void> => {
      const nowMs = env.clock.wallMs();
      outage = isLoading ? beginOutage(outage, seat.window, nowMs) : outage && { ...outage, toMs: nowMs };
      return engine.setValue(OUTAGE_VALUE, utf8(outage === undefined ? '' : JSON.stringify(outage)));
    };
    const restore = new NodeRestore({
      env,
      keyspace,
      hlc: identity.hlc,
      require: (stamp) => needs.time.require(stamp),
      values: engine,
      view,
      replica,
      reload,
      noteLoading,
    });
    hooks.provide(NODE_RESTORE, restore);
    return {
      restore,
      gate: (_client, command) => (restore.isOn && !worksWhileLoading(command) ? new ErrorReply(RESTORING) : undefined),
      info: () => [['last_unplanned_gap_time', Math.ceil(lastUnplannedGapMs(outage, seat.window) / 1000)]],
      stop: () => restore.close(),
    };
  },
  commands: (parts) =>
    withContext(restoreCommands, (context) => ({ ...context, restore: context.server.restore && parts().restore })),
});
