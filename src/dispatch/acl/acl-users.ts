/**
 * The users of the server. `default` always exists; its password is the option `requirepass`, until ACL SETUSER or an ACL
 * file gives it one of its own. The other users, and the permissions of `default`, are a row of the system database, so
 * that they are as durable, and in a cluster as shared, as any row: lines in the format of ACL LIST, without `user`. The
 * line of `default` begins with `resetpass` if it has passwords of its own.
 *
 * Invariant: `client.permissions` is the client's user, or undefined if it may do everything, so that a server
 * without restricted users pays one comparison per command.
 */

import { textOf, utf8 } from '../../util/bytes.ts';
import { bytesOfText } from '../../config/byte-text.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { AclUser, type CommandNames, joinSelectors } from './acl-user.ts';
import type { AnyCommand, Client } from '../client.ts';
import { isPassword, passwordHash } from './password-hash.ts';
import { revokeLost, type RevokingServer } from './revocation.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { Emitter } from '../../util/emitter.ts';

export const DEFAULT_USER = 'default';

const OWN_PASSWORD = 'resetpass';

/** The row's key in the system database. */
export const USERS_KEY: Uint8Array = utf8('users');

/** What it needs of the server. */
interface UsersServer extends RevokingServer {
  readonly keyspace: Keyspace;
  readonly clients: ReadonlyMap<number, Client>;
  readonly pubsub: { drop(client: Client): void };
  /** The table of commands; empty until it is complete. */
  readonly commands: readonly AnyCommand[];
}

export class AclUsers {
  private readonly server: UsersServer;
  private users = new Map<string, AclUser>();
  private commandNames: CommandNames | undefined = undefined;
  /** The timestamp of the stored users that are in force, or -1 if they have not been read. */
  stamp = -1;
  /** This node has not read the users of its cluster yet. */
  isTentative = false;
  /** Clients that came in meanwhile without a password: they need one as soon as `default` turns out to need it. */
  readonly unasked = new WeakSet<Client>();
  /** Called once, when the stored users are in force for the first time. */
  readonly onFirstRead = new Emitter();
  private hasReadStored = false;
  /** The lines of the configured users. They apply while none are stored, so removing those opens no server. */
  configured: Uint8Array = new Uint8Array(0);

  constructor(server: UsersServer) {
    this.server = server;
  }

  /** Every command by its full name. */
  get names(): CommandNames {
    this.commandNames ??= new Map(
      this.server.commands.flatMap((command): [string, AnyCommand][] => [
        [command.name, command],
        ...(command.subcommands ?? []).map((sub): [string, AnyCommand] => [`${command.name}|${sub.name}`, sub]),
      ]),
    );
    return this.commandNames;
  }

  /** By name. The users are copies and may be changed. */
  list(): AclUser[] {
    return [...this.users.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: string): AclUser | undefined {
    return this.users.get(name);
  }

  /** Gives `default` the passwords of the configuration. */
  followPasswords(): void {
    const user = this.users.get(DEFAULT_USER);
    // Before the table of commands is complete there are no users.
    if (user === undefined || user.hasOwnPassword) return;
    const passwords = this.server.config.secrets('requirepass');
    user.passwords.clear();
    user.isOpen = passwords.length === 0;
    for (const password of passwords) user.passwords.add(passwordHash(bytesOfText(password)));
  }

  /** The user with this name and password. Returns undefined if there is none, or it is off. */
  login(name: string, password: Uint8Array): AclUser | undefined {
    const user = this.users.get(name);
    if (user === undefined || !user.isOn) return undefined;
    if (user.isOpen) return user;
    let isRight = false;
    // Compares with every password, so that the timing does not reveal which one is right.
    for (const hash of user.passwords) if (isPassword(password, hash)) isRight = true;
    return isRight ? user : undefined;
  }

  /** Logs the client in as this user. */
  become(client: Client, user: AclUser): void {
    if (!client.authenticated) this.server.pubsub.drop(client);
    client.user = user.name;
    client.permissions = user.isEverything ? undefined : user;
    client.authenticated = true;
    client.connection.authenticated = true;
  }

  logOut(client: Client): void {
    this.server.pubsub.drop(client);
    client.user = DEFAULT_USER;
    client.permissions = undefined;
    client.authenticated = false;
    client.connection.authenticated = false;
  }

  /** Reads the row when the node starts, from disk if need be. */
  async load(): Promise<void> {
    const { keyspace, env } = this.server;
    for (;;) {
      const view = keyspace.newView();
      view.begin(0, env.clock.wallMs());
      try {
        this.followView(view);
        return;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
  }

  /**
   * Stores users where there are none yet, before the node serves clients and before its rows are shared. Returns false
   * if there are some.
   */
  async store(users: readonly AclUser[]): Promise<boolean> {
    const { keyspace, env } = this.server;
    for (;;) {
      const view = keyspace.newView();
      view.begin(0, env.clock.wallMs());
      try {
        const row = view.row(USERS_KEY, SYSTEM_DATABASE);
        if (row.live) return false;
        view.setString(row, linesOf(users), 0);
        keyspace.commit(view);
        return true;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
  }

  /** Lets these users count as long as none are stored. */
  beginWith(users: readonly AclUser[]): void {
    const { isTentative } = this;
    this.follow(linesOf(users), -1);
    this.isTentative = isTentative;
    // That of an absent row.
    this.stamp = 0;
  }

  /** Follows the row as the view sees it. Throws `Miss`. */
  private followView(view: View): void {
    const row = view.row(USERS_KEY, SYSTEM_DATABASE);
    const stamp = row.live ? row.before.modifiedStamp : 0;
    if (!row.dirty && stamp === this.stamp) return;
    this.follow(row.live ? view.string(row) : new Uint8Array(0), row.dirty ? -1 : stamp);
  }

  /** Takes over the users in the row's value. `stamp`: the row's; if it has not changed, nothing is done. */
  follow(value: Uint8Array, stamp: number): void {
    const wasTentative = this.isTentative;
    this.isTentative = false;
    if (stamp === this.stamp && stamp >= 0) return;
    this.stamp = stamp;
    const users = new Map<string, AclUser>();
    users.set(DEFAULT_USER, openUser(this.names));
    for (const line of textOf(value.length > 0 ? value : this.configured)
      .split('\n')
      .filter((each) => each !== '')) {
      const user = parseUser(line, this.names);
      users.set(user.name, user);
    }
    this.users = users;
    this.followPasswords();
    if (wasTentative) this.askForPasswords();
    this.followClients();
    if (stamp === 0 || this.hasReadStored) return;
    this.hasReadStored = true;
    this.onFirstRead.emit();
  }

  private askForPasswords(): void {
    const standard = this.users.get(DEFAULT_USER);
    if (standard?.isOn === true && standard.isOpen) return;
    for (const client of this.server.clients.values()) {
      if (this.unasked.has(client)) this.logOut(client);
    }
  }

  /** Clients get the present permissions of their user. If the user is gone, they lose all, and their connection. */
  private followClients(): void {
    for (const client of this.server.clients.values()) {
      if (!client.authenticated) continue;
      const user = this.users.get(client.user);
      client.permissions = user?.isEverything === true ? undefined : (user ?? new AclUser(client.user));
      if (client.permissions !== undefined) revokeLost(this.server, client);
      if (user === undefined) client.connection.closeAfterReply();
    }
  }
}

/** Returns the user `default` as it is before any restriction. */
function openUser(names: CommandNames): AclUser {
  const user = new AclUser(DEFAULT_USER);
  for (const rule of ['on', 'nopass', '~*', '&*', '+@all']) user.apply(rule, names);
  return user;
}

/** A user from a line: its name, then its rules. `hasAllChannels`: see `AclUser`. Throws `CommandError`. */
export function parseUser(line: string, names: CommandNames, hasAllChannels = false): AclUser {
  const [name = '', ...rules] = line.split(' ');
  const user = new AclUser(name, hasAllChannels);
  for (const rule of joinSelectors(rules)) user.apply(rule, names);
  user.hasOwnPassword = name === DEFAULT_USER && rules[0] === OWN_PASSWORD;
  return user;
}

/** The lines of users, as stored in the row. */
export function linesOf(users: readonly AclUser[]): Uint8Array {
  const lineOf = (user: AclUser): string =>
    [user.name, ...(user.hasOwnPassword ? [OWN_PASSWORD] : []), user.describe()].join(' ');
  return utf8(users.map(lineOf).join('\n'));
}
