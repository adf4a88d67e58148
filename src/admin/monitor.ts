/** MONITOR: from now on the connection shows every command that runs. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { OK, type Reply } from '../commands/reply.ts';
import { ADMIN, plainRow } from './server-row.ts';
import { oneServerFor } from '../dispatch/emulation.ts';

function monitor(_view: View, _args: Args, { client, server }: ServerContext): Reply | Promise<Reply> {
  const cluster = oneServerFor(client, server);
  if (cluster !== undefined) return cluster.monitor(client).then(() => OK);
  server.monitors.add(client);
  return OK;
}

export const monitorCommands: readonly ServerCommand[] = [
  plainRow('server', {
    name: 'monitor',
    arity: 1,
    flags: ADMIN,
    since: '1.0.0',
    summary: 'Shows every command that runs.',
    run: monitor,
  }),
];
