/** CLIENT KILL and CLIENT LIST. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { Client } from '../dispatch/client.ts';
import { clientLine } from '../dispatch/client-list.ts';
import type { ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import { OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import { chosenClients } from './client-filters.ts';
import type { Server } from '../dispatch/server-state.ts';

/** Closes the connection; the client that runs the command gets its reply first. */
function kill(server: Server, client: Client, caller: Client): void {
  // Its blocked command, if any, takes nothing any more.
  server.blocked.drop(client);
  if (client === caller) client.connection.closeAfterReply();
  else client.connection.close();
}

export function killClients(_view: View, args: Args, context: ServerContext): Reply {
  const { client, server } = context;
  if (args.count === 3) return killByAddress(server, client, args.text(2));
  const chosen = chosenClients(args, context, true);
  for (const each of chosen) kill(server, each, client);
  return chosen.length;
}

/** The old form: one address, an error if there is no such client; a client may kill itself. */
function killByAddress(server: Server, caller: Client, address: string): Reply {
  for (const candidate of server.clients.values()) {
    if (candidate.connection.peer !== address) continue;
    kill(server, candidate, caller);
    return OK;
  }
  throw new CommandError('ERR No such client');
}

export function listClients(_view: View, args: Args, context: ServerContext): Reply {
  const { client: caller, server } = context;
  const lines = chosenClients(args, context, false).map(
    (client) => `${clientLine(server, client, client === caller ? args : undefined)}\n`,
  );
  return new VerbatimReply('txt', lines.join(''));
}
