/** The filters of CLIENT KILL and CLIENT LIST, as in Valkey 9. Where Redis 7.0 has a filter, its errors are those of Redis. */

import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { INT64_MIN, parseInt64 } from '../commands/number.ts';
import { clientType, flagsOf, typeOf } from '../dispatch/client-list.ts';
import type { Client } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { ServerContext } from './server-command.ts';
import { integerOf, syntaxError } from './server-row.ts';

type Filter = (client: Client) => boolean;

const TEXTS = new Map<string, (client: Client) => string>([
  ['ADDR', ({ connection }) => connection.peer],
  ['LADDR', ({ connection }) => connection.local],
  ['IP', ({ connection }) => connection.peer.replaceAll(/^\[|\]?:\d+$/g, '')],
  ['NAME', ({ name }) => name],
  ['LIB-NAME', ({ libraryName }) => libraryName],
  ['LIB-VER', ({ libraryVersion }) => libraryVersion],
]);

/** Returns the clients that pass all filters from argument 2 on. Throws `CommandError`. */
export function chosenClients(args: Args, { client: caller, server }: ServerContext, isKill: boolean): Client[] {
  const filters: Filter[] = [];
  let candidates = [...server.clients.values()];
  let skipsCaller = isKill;
  for (let i = 2; i < args.count; i += 2) {
    if (i + 1 >= args.count) throw syntaxError();
    const name = args.upper(i);
    if (name === 'SKIPME') skipsCaller = yesOrNo(args, i + 1);
    else if (name === 'ID' || name === 'NOT-ID') {
      const ids = idsFrom(args, i + 1, isKill);
      const named = new Set(ids);
      filters.push(({ id }) => named.has(id) === (name === 'ID'));
      // Redis lists these clients in the order of the arguments.
      if (name === 'ID' && !isKill) candidates = ids.flatMap((id) => server.clients.get(id) ?? []);
      i += ids.length - 1;
    } else if (name === 'MAXAGE' || name === 'IDLE') filters.push(timeFilter(server, name, args, i + 1));
    else {
      const matches = filterAt(server, name, args, i + 1);
      filters.push(name.startsWith('NOT-') ? (client) => !matches(client) : matches);
    }
  }
  return candidates.filter(
    (client) => !(skipsCaller && client === caller) && filters.every((passes) => passes(client)),
  );
}

function yesOrNo(args: Args, i: number): boolean {
  const word = args.upper(i);
  if (word !== 'YES' && word !== 'NO') throw syntaxError();
  return word === 'YES';
}

/** The list ends before the first further argument that is not a number. */
function idsFrom(args: Args, first: number, isKill: boolean): number[] {
  const [error, min] = isKill ? ['ERR client-id should be greater than 0', 1] : ['ERR Invalid client ID', INT64_MIN];
  const ids = [integerOf(args, first, error, min)];
  for (let i = first + 1; i < args.count && parseInt64(args.at(i), 0, args.length(i)) !== undefined; i++)
    ids.push(integerOf(args, i, error, min));
  return ids;
}

function timeFilter(server: Server, name: 'MAXAGE' | 'IDLE', args: Args, i: number): Filter {
  const seconds = integerOf(args, i, `ERR ${name.toLowerCase()} is not an integer or out of range`, INT64_MIN);
  if (seconds <= 0) throw new CommandError(`ERR ${name.toLowerCase()} should be greater than 0`);
  if (name === 'IDLE') return ({ connection }) => connection.counters().idleSeconds >= seconds;
  return ({ createdMs }) => server.env.clock.wallMs() - createdMs >= seconds * 1000;
}

/** Returns the filter without its `NOT-`. */
function filterAt(server: Server, name: string, args: Args, i: number): Filter {
  const value = args.text(i);
  const plain = name.replace(/^NOT-/, '');
  const letters = (known: RegExp, lettersOf: (client: Client) => string): Filter => {
    const filter = plain === name ? 'provided' : name;
    if (!known.test(value))
      throw new CommandError(`ERR Unknown ${plain.toLowerCase()} found in the ${filter} filter: ${value}`);
    const wanted = [...new Set(value)];
    return (client) => wanted.every((letter) => lettersOf(client).includes(letter));
  };
  switch (plain) {
    case 'TYPE': {
      const type = clientType(value);
      if (type === undefined) throw new CommandError(`ERR Unknown client type '${value}'`);
      return (client) => typeOf(client) === type;
    }
    case 'USER':
      if (server.users.find(value) === undefined) throw new CommandError(`ERR No such user '${value}'`);
      return ({ user }) => user === value;
    case 'DB': {
      const last = server.settings.databases - 1;
      const wanted = integerOf(args, i, `ERR ${name} is not an integer or out of range`, INT64_MIN);
      if (wanted < 0 || wanted > last) throw new CommandError(`ERR ${name} number should be between 0 and ${last}`);
      return ({ database }) => database === wanted;
    }
    case 'FLAGS':
      return letters(/^[OSMPxbtRBdcuAUreTIiEN]*$/, flagsOf);
    case 'CAPA':
      return letters(/^r*$/, ({ followsRedirects }) => (followsRedirects ? 'r' : ''));
    default: {
      const textOf = TEXTS.get(plain);
      if (textOf === undefined) throw syntaxError();
      return (client) => value !== '' && textOf(client) === value;
    }
  }
}
