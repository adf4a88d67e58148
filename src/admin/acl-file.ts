/**
 * Users that come from files: `aclfile`, or `user` lines of the configuration.
 *
 * Users are stored with the data. A node that has none yet imports those of its files before it serves clients. Later
 * the stored users apply, and a difference is logged. In a cluster, the founding node imports them.
 *
 * An ACL file has a line `user <name> <rules>` for each user, as ACL LIST shows it. Blank lines and those that begin
 * with # are skipped. Words are separated by one space, and there are no quotes.
 */

import { textOf } from '../util/bytes.ts';
import { bytesOfText } from '../config/byte-text.ts';
import { readLines, replaceFile } from '../config/config-file.ts';
import { AclUser, joinSelectors } from '../dispatch/acl/acl-user.ts';
import { DEFAULT_USER } from '../dispatch/acl/acl-users.ts';
import { CommandError } from '../commands/errors.ts';
import type { Server } from '../dispatch/server-state.ts';

/** Throws `ConfigError` if the file cannot be read, and an error with the place of the first wrong rule. */
export function readAclFile(server: Server, path: string): AclUser[] {
  return readLines(server.env.disk, path, path).lines.flatMap((line, index) => {
    const words = line
      .trim()
      .split(' ')
      .filter((word) => word !== '');
    const [keyword, name, ...rules] = words;
    if (keyword === undefined || keyword.startsWith('#')) return [];
    const place = `${path}:${index + 1}`;
    if (keyword !== 'user' || name === undefined) throw new Error(`${place}: expected "user NAME RULES"`);
    return [userOf(server, place, textOf(Buffer.from(name, 'latin1')), rules)];
  });
}

export interface ConfiguredUsers {
  /** For the log. */
  readonly source: string;
  readonly users: readonly AclUser[];
}

/** The users of the file or the lines of the configuration; none: undefined. Throws as `readAclFile`. */
export function configuredUsers(server: Server): ConfiguredUsers | undefined {
  const { config } = server;
  const path = config.get('aclfile');
  const lines = config.userLines;
  if (path !== '') return { source: path, users: readAclFile(server, path) };
  if (lines.length === 0) return undefined;
  const made = lines.map(({ place, name, rules }) =>
    userOf(
      server,
      place,
      name,
      rules.map((rule) => bytesOfText(rule).toString('latin1')),
    ),
  );
  return { source: 'the configuration', users: made };
}

/** Whether a new user may use all channels, as every user could before Redis 7. */
export function givesAllChannels({ config }: Server): boolean {
  return config.get('acl-pubsub-default') === 'allchannels';
}

/** `rules`: in latin1. */
function userOf(server: Server, place: string, name: string, rules: readonly string[]): AclUser {
  const user = new AclUser(name, givesAllChannels(server));
  try {
    for (const rule of joinSelectors(rules)) user.apply(rule, server.users.names);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    // The message quotes the wrong rule, and is logged.
    const message = error.reply.message.replace(/'([<>#!]).*'(?=: )/s, "'$1(redacted)'");
    throw new Error(`${place}: user ${name}: ${message}`, { cause: error });
  }
  user.hasOwnPassword = name === DEFAULT_USER;
  return user;
}

/** Names of users that are not the same, or are only in one of the lists; `default` counts if the first list has it. */
export function differingUsers(wanted: readonly AclUser[], present: readonly AclUser[]): readonly string[] {
  const [first, second] = [wanted, present].map((users) => new Map(users.map((user) => [user.name, user.describe()])));
  if (first === undefined || second === undefined) return [];
  if (!first.has(DEFAULT_USER)) second.delete(DEFAULT_USER);
  return [...new Set([...first.keys(), ...second.keys()])].filter((name) => first.get(name) !== second.get(name));
}

/** As ACL LIST shows them. */
export function aclLines(users: readonly AclUser[]): readonly string[] {
  return users.map((user) => `user ${user.name} ${user.describe()}`);
}

/** ACL SAVE. Throws `DiskError`. */
export function writeAclFile(server: Server, path: string): void {
  const text = aclLines(server.users.list()).join('\n');
  replaceFile(server.env.disk, path, Buffer.from(`${text}\n`));
}
