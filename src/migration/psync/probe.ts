/**
 * Finds out which commands a follower has, since its handshake does not name its modules, and a value of an unknown type
 * would make it exit. This node connects to the follower's own port, as Sentinel does, and sends each command without
 * arguments. Redis rejects that in one of two ways, even before a login, so no password is needed. Valkey 9 asks for
 * the login first, and so tells nothing.
 */

import type { HostPort } from '../../config/cluster-options.ts';
import { type Env, messageOf, type TlsIdentity } from '../../env/env.ts';
import type { Findings } from './abilities.ts';
import { wordsOf } from '../command-stream.ts';
import { RemoteError, type RemoteReply, RemoteServer } from '../remote-server.ts';

const PROBE_MS = 2_000;

export type Probed = Findings | { readonly failure: string };

/** These would run without arguments, so they get too many. */
const WITHOUT_ARGUMENTS = new Set(['MULTI', 'EXEC', 'FLUSHALL', 'FLUSHDB']);
const SURPLUS = ['not', 'to', 'run'];

/** Returns those of the commands that the follower has. */
export async function probe(
  { network, timers }: Pick<Env, 'network' | 'timers'>,
  address: HostPort & { readonly tls?: TlsIdentity },
  commands: readonly string[],
): Promise<Probed> {
  try {
    const server = await RemoteServer.open(network, { ...address, user: '', password: '', connectMs: PROBE_MS });
    const timer = timers.after(PROBE_MS, () => server.close());
    try {
      const replies: RemoteReply[] = [];
      for (const words of [['ROLE'], ['CONFIG', 'GET', 'databases'], ...commands.map(requestFor)])
        await server.ask(wordsOf(words), (reply) => replies.push(reply));
      await server.drain();
      return verdictOf(replies, commands);
    } finally {
      timer.cancel();
      server.close();
    }
  } catch (error) {
    return { failure: messageOf(error) };
  }
}

function requestFor(name: string): string[] {
  return WITHOUT_ARGUMENTS.has(name) ? [name, ...SURPLUS] : [name];
}

function verdictOf([role, setting, ...replies]: readonly RemoteReply[], commands: readonly string[]): Probed {
  // Behind a proxy or a port mapping, another server may have the address.
  if (Array.isArray(role) && String(role[0]) !== 'slave') return { failure: 'the server at its address is no replica' };
  const errors = replies.map((reply) => (reply instanceof RemoteError ? reply.message : ''));
  // A server that hides its commands gives one reply to all, so an error of another kind proves nothing by itself.
  if (!errors.some((error) => /^ERR (?:unknown command|wrong number of arguments)/.test(error)))
    return { failure: `it replied: ${errors[0]}` };
  const databases = Array.isArray(setting) ? String(setting[1]) : '';
  return {
    commands: new Set(commands.filter((_, i) => errors[i]?.startsWith('ERR unknown command') === false)),
    databases: /^[1-9]\d{0,8}$/.test(databases) ? Number(databases) : undefined,
  };
}
