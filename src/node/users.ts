/** Loads the ACL users of `aclfile` and of `user` directives when the node starts (admin/acl-file.ts). */

import { type ConfiguredUsers, configuredUsers, differingUsers } from '../admin/acl-file.ts';
import { linesOf } from '../dispatch/acl/acl-users.ts';
import type { Server } from '../dispatch/server-state.ts';

/**
 * Stores the configured users if none are stored yet. Otherwise the stored users apply, and differences are logged.
 *
 * `isOwn` says that the node is standalone, so it may store users itself. In a cluster the configured users apply only
 * until the node has read those of the cluster, which keeps unauthorized clients out meanwhile. Rejects with an error
 * for the operator if a rule is unsupported, because ignoring it would give the user too many rights.
 */
export async function takeOverUsers(server: Server, isOwn: boolean): Promise<void> {
  server.users.isTentative = !isOwn;
  const configured = configuredUsers(server);
  if (configured === undefined) return;
  const { source, users } = configured;
  server.users.configured = linesOf(users);
  if (!isOwn) server.users.beginWith(users);
  else if (await server.users.store(users)) {
    const names = users.map(({ name }) => name);
    server.env.log.info('imported the configured users; from now on they are stored with the data', {
      source,
      users: names,
    });
  }
  server.users.onFirstRead.listen(() => tellDifferences(server, configured, isOwn));
}

function tellDifferences(
  { config, env, users }: Server,
  { source, users: wanted }: ConfiguredUsers,
  isOwn: boolean,
): void {
  const differing = differingUsers(wanted, users.list());
  if (differing.length === 0) return;
  const how = isOwn && config.get('aclfile') !== '' ? 'ACL LOAD applies the file' : 'ACL SETUSER changes them';
  env.log.warn(`the stored users differ from the configured ones and take precedence; ${how}`, {
    source,
    users: differing,
  });
}
