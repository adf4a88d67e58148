/**
 * Decides what a client's user may do. Nothing outside this folder looks at a client's permissions.
 *
 * `denialOf` judges a call by its arguments, whichever way it arrives: from a connection, the console, a MULTI queue, a
 * script or a wrapping command. It is asked again after every wait, since permissions may have been revoked meanwhile.
 * Other nodes and shards trust the decision of the client's node. A handler that finds keys by itself asks
 * key-access.ts about them.
 */

import type { AclUser, Denial } from './acl-user.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { Config } from '../../config/config.ts';
import type { Clock } from '../../env/env.ts';
import type { AclLog } from './acl-log.ts';
import { limitsKeyspace, userOf } from './key-access.ts';

/** What it needs of the server. */
export interface AccessServer {
  readonly env: { readonly clock: Clock };
  readonly config: Config;
  readonly aclLog: AclLog;
}

/** A command with its arguments. `name` is its full name, such as `config|get`. */
export interface NamedCall {
  readonly name: string;
  readonly command: AnyCommand;
  readonly args: Args;
}

/** When a call is judged: on its arrival, when a script makes it, or when EXEC is about to run it. */
export type Occasion = 'request' | 'script' | 'exec';

/** Returns the permission that the user lacks for this call, or undefined if the call is allowed. */
export function denialOf(config: Config, user: AclUser, { name, command, args }: NamedCall): Denial | undefined {
  return user.denial(name, command, args, limitsKeyspace(config));
}

/** Whether the client may make this call. Nothing is recorded. */
export function permits(config: Config, client: Client, call: NamedCall): boolean {
  const user = userOf(client);
  return user === undefined || denialOf(config, user, call) === undefined;
}

/** Returns the error if the client may not make this call, and records it in ACL LOG. */
export function deny(
  server: AccessServer,
  client: Client,
  call: NamedCall,
  occasion: Occasion,
): ErrorReply | undefined {
  const user = userOf(client);
  if (user === undefined || call.command.flags.includes('no_auth')) return undefined;
  const denial = denialOf(server.config, user, call);
  if (denial === undefined) {
    const error = call.command.needsAllKeys?.(call.args);
    return error === undefined || user.readsAll(call.name) ? undefined : new ErrorReply(error);
  }
  record(server, client, denial);
  return new ErrorReply(ERRORS[occasion](denial));
}

/** Adds a denial to ACL LOG. */
export function record({ aclLog, env }: AccessServer, client: Client, denial: Denial): void {
  const { caller = client } = client;
  const context = caller !== client ? 'lua' : client.queue === undefined ? 'toplevel' : 'multi';
  aclLog.add(caller, env.clock.wallMs(), { ...denial, context, username: caller.user });
}

const REVOKED: Readonly<Record<Denial['reason'], string>> = {
  command: 'execute the command or subcommand',
  key: 'touch the specified keys',
  channel: 'access one of the channels used as arguments',
};

/** The texts of Redis 7.0. */
const ERRORS: Readonly<Record<Occasion, (denial: Denial) => string>> = {
  request: ({ reason, object }) =>
    reason === 'command'
      ? `NOPERM this user has no permissions to run the '${object}' command`
      : `NOPERM this user has no permissions to access one of the ${reason}s used as arguments`,
  script: ({ reason }) =>
    reason === 'command'
      ? "ERR The user executing the script can't run this command or subcommand"
      : `ERR The user executing the script can't access at least one of the ${reason}s mentioned in the command arguments`,
  exec: ({ reason }) =>
    'NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. ' +
    `This command is no longer allowed for the following reason: no permission to ${REVOKED[reason]}`,
};
