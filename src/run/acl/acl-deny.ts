/** The error for a client that lacks a permission, and its entry in ACL LOG. */

import type { Denial } from './acl-user.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { Clock } from '../../env/env.ts';
import type { AclLog } from './acl-log.ts';

/** What it needs of the server. */
export interface DenyingServer {
  readonly env: { readonly clock: Clock };
  readonly aclLog: AclLog;
}

/**
 * The error if the client may not make this call. Returns undefined if it may. `name`: the full name, as `config|get`.
 */
export function deny(
  server: DenyingServer,
  client: Client,
  name: string,
  command: AnyCommand,
  args: Args,
): ErrorReply | undefined {
  const denial = denied(server, client, name, command, args, client.queue === undefined ? 'toplevel' : 'multi');
  if (denial === undefined) return denyUnnamed(client, name, command, args);
  if (denial.reason === 'command') {
    return new ErrorReply(`NOPERM this user has no permissions to run the '${denial.object}' command`);
  }
  return new ErrorReply(`NOPERM this user has no permissions to access one of the ${denial.reason}s used as arguments`);
}

/** Like `deny`, for a call by a script of the client. */
export function denyScript(
  server: DenyingServer,
  client: Client,
  name: string,
  command: AnyCommand,
  args: Args,
): ErrorReply | undefined {
  const denial = denied(server, client, name, command, args, 'lua');
  if (denial === undefined) return denyUnnamed(client, name, command, args);
  if (denial.reason === 'command') {
    return new ErrorReply("ERR The user executing the script can't run this command or subcommand");
  }
  return new ErrorReply(
    `ERR The user executing the script can't access at least one of the ${denial.reason}s mentioned in the command arguments`,
  );
}

/** The error for a call that would show values of unnamed keys to a client that may not read all keys. */
function denyUnnamed(client: Client, name: string, command: AnyCommand, args: Args): ErrorReply | undefined {
  const error = command.needsAllKeys?.(args);
  return error === undefined || client.permissions?.readsAll(name) !== false ? undefined : new ErrorReply(error);
}

/** The error for a call that is not allowed; notes it in ACL LOG. */
function denied(
  server: DenyingServer,
  client: Client,
  name: string,
  command: AnyCommand,
  args: Args,
  context: 'toplevel' | 'multi' | 'lua',
): Denial | undefined {
  const denial = client.permissions?.denial(name, command, args);
  if (denial === undefined) return undefined;
  const { reason, object } = denial;
  server.aclLog.add(client, server.env.clock.wallMs(), { reason, context, object, username: client.user });
  return denial;
}
