/** A node's part of a cluster backup. */

import { defineModule } from '../../kernel/module.ts';
import { Backups } from './backups.ts';
import { BACKUP_CONTROL } from '../../dispatch/node-services.ts';
import { backupCommands } from './commands.ts';
import { withContext } from '../../admin/server-command.ts';

export const backupsModule = defineModule({
  name: 'backups',
  create({ env, engine, server, hooks }) {
    const backups = new Backups({
      env,
      store: engine,
      pause: server.pause,
      values: engine,
      mayLackWrites: () => server.mayLackWrites,
      sharedWrites: () => (server.rows?.isShared === true ? server.rows.writes : undefined),
    });
    hooks.provide(BACKUP_CONTROL, backups);
    return { backups, close: () => backups.close() };
  },
  commands: (parts) => withContext(backupCommands, (context) => ({ ...context, backups: parts().backups })),
});
