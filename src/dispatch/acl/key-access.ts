/** What a client's user may do with keys that no argument names, such as those that SCAN or a query finds. */

import type { Config } from '../../config/config.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { AclUser } from './acl-user.ts';

/** What it needs of a client. */
interface Subject {
  readonly permissions: AclUser | undefined;
  readonly caller: Subject | undefined;
}

/** Whether the client's user lacks any permission. */
export function isRestricted(client: Subject): boolean {
  return userOf(client) !== undefined;
}

/** Whether the command `name` may show the client this key. */
export function mayRead(client: Subject, name: string, key: Uint8Array): boolean {
  return userOf(client)?.readsKey(name, key) ?? true;
}

export function mayReadAll(client: Subject, name: string): boolean {
  return userOf(client)?.readsAll(name) ?? true;
}

/** Like `mayRead`, for the commands with which Redis lists the names of all keys to every user. */
export function mayList(config: Config, client: Subject, name: string, key: Uint8Array): boolean {
  const user = userOf(client);
  return user === undefined || !limitsKeyspace(config) || user.readsKey(name, key);
}

/** Whether CLIENT TRACKING may tell the client that this key has changed: some command of its user can read it. */
export function mayTrack(config: Config, client: Subject, key: Uint8Array): boolean {
  const user = userOf(client);
  return user === undefined || !limitsKeyspace(config) || user.readsKey(undefined, key);
}

/** Returns a prefix under which the command `name` may not read, or also write, every key for this client. */
export function forbiddenPrefix(
  client: Subject,
  name: string,
  prefixes: readonly string[],
  writes: boolean,
): string | undefined {
  const user = userOf(client);
  return user && prefixes.find((prefix) => !user.coversPrefix(name, bytesOf(prefix), writes));
}

/** Returns undefined if the user may do everything. A script has the permissions of the client that runs it. */
export function userOf(client: Subject): AclUser | undefined {
  return (client.caller ?? client).permissions;
}

export function limitsKeyspace(config: Config): boolean {
  return config.get('acl-keyspace-commands') !== 'allkeys';
}
