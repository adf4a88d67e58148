/**
 * Who may connect: `maxclients`, protected mode, and the clients that are connected.
 *
 * Invariant: `server.clients` holds exactly the admitted clients whose connection is not closed.
 */

import { stampMs } from '../env/env.ts';
import type { AclUser } from '../dispatch/acl/acl-user.ts';
import { DEFAULT_USER } from '../dispatch/acl/acl-users.ts';
import { Client } from '../dispatch/client.ts';
import type { ClientConnection } from '../dispatch/client-connection.ts';
import { MAX_CLIENTS, PROTECTED_MODE } from '../commands/errors-server.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { Server } from '../dispatch/server-state.ts';

/** The client of a new connection, or the error that refuses it. */
export function admit(server: Server, connection: ClientConnection): Client | ErrorReply {
  const { config } = server;
  if (server.clients.size >= config.get('maxclients')) return new ErrorReply(MAX_CLIENTS);
  const standard = server.users.find(DEFAULT_USER);
  const needsPassword = standard === undefined ? config.get('requirepass') !== '' : !standard.isOn || !standard.isOpen;
  if (config.get('protected-mode') && !needsPassword && !isLoopback(connection.peer)) {
    return new ErrorReply(PROTECTED_MODE);
  }
  const client = new Client({
    server,
    id: newClientId(server),
    connection,
    nowMs: server.env.clock.wallMs(),
    authenticated: !needsPassword,
  });
  connection.authenticated = client.authenticated;
  const user = certifiedUser(server, connection) ?? (needsPassword ? undefined : standard);
  if (user !== undefined) server.users.become(client, user);
  if (server.users.isTentative && user === standard) server.users.unasked.add(client);
  server.clients.set(client.id, client);
  return client;
}

function newClientId({ clientIds, cluster, config, env, machine }: Server): number {
  const isOfCluster = cluster?.topology !== undefined && config.get('emulate-standalone');
  // The stamp time does not go back with the wall clock, but lags at a node that has started alone.
  return isOfCluster
    ? clientIds.ofCluster(cluster.self, Math.max(env.clock.wallMs(), stampMs(env.clock)))
    : clientIds.ofMachine(machine.shard?.index);
}

/**
 * The user that the client's certificate names, if `tls-auth-clients-user` wants it. Returns undefined if there is
 * none, or it is off.
 */
function certifiedUser({ config, users }: Server, { certificate }: ClientConnection): AclUser | undefined {
  const field = config.get('tls-auth-clients-user');
  const name = field === 'off' ? undefined : certificate?.[field];
  const user = name === undefined ? undefined : users.find(name);
  return user?.isOn === true ? user : undefined;
}

/** The client hears nothing more: it has said QUIT, or closed its side. */
export function silence(server: Server, client: Client): void {
  server.monitors.remove(client);
  server.pubsub.drop(client);
}

/** The client's connection is closed. */
export function dismiss(server: Server, client: Client): void {
  server.clients.delete(client.id);
  server.monitors.remove(client);
  server.pubsub.drop(client);
  server.blocked.drop(client);
  server.pause.drop(client);
  server.tracking.end(client);
}

/** `peer`: `127.0.0.1:4711`, `[::1]:4711`, or `/run/redis.sock:0`, where clients of this machine come in, too. */
export function isLoopback(peer: string): boolean {
  return peer.startsWith('127.') || peer.startsWith('[::1]:') || peer.startsWith('/');
}
