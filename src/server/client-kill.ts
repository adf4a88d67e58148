/** CLIENT KILL and CLIENT LIST: the filters that select clients. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { Client } from '../run/client.ts';
import { clientLine, type ClientType, clientType, typeOf } from '../run/client-list.ts';
import type { ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import { OK, type Reply, VerbatimReply } from '../commands/reply.ts';
import { INT64_MIN } from '../commands/number.ts';
import { integerOf, syntaxError } from './server-row.ts';
import type { Server } from '../run/server-state.ts';

function typeAt(args: Args, i: number): ClientType {
  const type = clientType(args.text(i));
  if (type === undefined) throw new CommandError(`ERR Unknown client type '${args.text(i)}'`);
  return type;
}

/** Closes the connection; the client that runs the command gets its reply first. */
function kill(server: Server, client: Client, caller: Client): void {
  // Its blocked command, if any, takes nothing any more.
  server.blocked.drop(client);
  if (client === caller) client.connection.closeAfterReply();
  else client.connection.close();
}

export function killClients(_view: View, args: Args, { client, server }: ServerContext): Reply {
  if (args.count === 3) return killByAddress(server, client, args.text(2));
  const meant = filterOf(server, args);
  let killed = 0;
  for (const candidate of server.clients.values()) {
    if (!meant(candidate, client)) continue;
    kill(server, candidate, client);
    killed++;
  }
  return killed;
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

type Filter = (candidate: Client, caller: Client) => boolean;

/** The filters from argument 2 on; all of them must match. */
function filterOf(server: Server, args: Args): Filter {
  const filters: Filter[] = [];
  let skipsCaller = true;
  for (let i = 2; i < args.count; i += 2) {
    if (i + 1 >= args.count) throw syntaxError();
    const name = args.upper(i);
    if (name === 'SKIPME') skipsCaller = yesOrNo(args, i + 1);
    else filters.push(filter(server, name, args, i + 1));
  }
  return (candidate, caller) =>
    !(skipsCaller && candidate === caller) && filters.every((matches) => matches(candidate, caller));
}

function yesOrNo(args: Args, i: number): boolean {
  const word = args.upper(i);
  if (word !== 'YES' && word !== 'NO') throw syntaxError();
  return word === 'YES';
}

function filter(server: Server, name: string, args: Args, i: number): Filter {
  const value = args.text(i);
  switch (name) {
    case 'ID': {
      const id = integerOf(args, i, 'ERR client-id should be greater than 0', 1);
      return (candidate) => candidate.id === id;
    }
    case 'TYPE': {
      const type = typeAt(args, i);
      return (candidate) => typeOf(candidate) === type;
    }
    case 'ADDR':
      return (candidate) => candidate.connection.peer === value;
    case 'LADDR':
      return (candidate) => candidate.connection.local === value;
    case 'USER': {
      if (server.users.find(value) === undefined) throw new CommandError(`ERR No such user '${value}'`);
      return (candidate) => candidate.user === value;
    }
    default:
      throw syntaxError();
  }
}

export function listClients(_view: View, args: Args, { client: caller, server }: ServerContext): Reply {
  const lines = chosen(server, args).map(
    (client) => `${clientLine(server, client, client === caller ? args : undefined)}\n`,
  );
  return new VerbatimReply('txt', lines.join(''));
}

function chosen(server: Server, args: Args): Client[] {
  const all = [...server.clients.values()];
  if (args.count === 2) return all;
  const option = args.upper(2);
  if (option === 'TYPE' && args.count === 4) {
    const type = typeAt(args, 3);
    return all.filter((client) => typeOf(client) === type);
  }
  if (option !== 'ID' || args.count < 4) throw syntaxError();
  const ids = Array.from({ length: args.count - 3 }, (_, i) =>
    integerOf(args, i + 3, 'ERR Invalid client ID', INT64_MIN),
  );
  return ids.flatMap((id) => server.clients.get(id) ?? []);
}
