/** ACL: users and their permissions. They are stored in a row: see acl-users.ts. */

import type { View } from '../keyspace/rows/view.ts';
import { bytesOfText } from '../config/byte-text.ts';
import { DiskError, messageOf } from '../env/env.ts';
import { givesAllChannels, readAclFile, writeAclFile } from './acl-file.ts';
import { denialOf } from '../dispatch/acl/access.ts';
import { AclUser, joinSelectors, type Denial } from '../dispatch/acl/acl-user.ts';
import { DEFAULT_USER, linesOf, parseUser, USERS_KEY } from '../dispatch/acl/acl-users.ts';
import type { Args } from '../commands/args.ts';
import { CATEGORIES, categoriesOf } from '../commands/categories.ts';
import type { CommandFlag } from '../commands/command.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, NOT_AN_INTEGER, wrongArity } from '../commands/errors.ts';
import { ErrorReply, MapReply, OK, type Reply, SetReply } from '../commands/reply.ts';
import { INT64_MIN } from '../commands/number.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import { ADMIN, container, integerOf, OPEN, plainRow, wrongSubcommand } from './server-row.ts';
import type { Server } from '../dispatch/server-state.ts';
import { usage } from '../commands/syntax-words.ts';

const NO_FILE =
  'ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.';

const DEFAULT_BITS = 256;
const MAX_BITS = 4096;
const BAD_BITS =
  'ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096';

/** Entries of ACL LOG when no number is given, as in Redis. */
const LOG_ENTRIES = 10;

/** The users stored in the row, by name, `default` included. Throws `Miss`. */
function usersOf(view: View, server: Server): Map<string, AclUser> {
  const { users } = server;
  // In a cluster the row was read for this command; the users that this node follows may be a second old.
  const row = view.row(USERS_KEY, SYSTEM_DATABASE);
  const lines = Buffer.from(row.live ? view.string(row) : users.configured)
    .toString()
    .split('\n');
  const hasAllChannels = givesAllChannels(server);
  const parsed = lines.filter((line) => line !== '').map((line) => parseUser(line, users.names, hasAllChannels));
  const found = new Map(parsed.map((user) => [user.name, user]));
  if (!found.has(DEFAULT_USER)) {
    found.set(DEFAULT_USER, parseUser(`${DEFAULT_USER} on nopass ~* &* +@all`, users.names));
  }
  const standard = found.get(DEFAULT_USER) as AclUser;
  if (standard.hasOwnPassword) return found;
  const passwords = server.config.secrets('requirepass');
  standard.apply(passwords.length === 0 ? 'nopass' : 'resetpass', users.names);
  for (const password of passwords) standard.apply(`>${bytesOfText(password).toString('latin1')}`, users.names);
  return found;
}

function inOrder(users: ReadonlyMap<string, AclUser>): AclUser[] {
  return [...users.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function list(view: View, _args: Args, { server }: ServerContext): Reply {
  return inOrder(usersOf(view, server)).map((user) => `user ${user.name} ${user.describe()}`);
}

function names(view: View, _args: Args, { server }: ServerContext): Reply {
  return inOrder(usersOf(view, server)).map((user) => user.name);
}

function getUser(view: View, args: Args, { server }: ServerContext): Reply {
  const user = usersOf(view, server).get(args.utf8(2));
  if (user === undefined) return null;
  const flags = [user.isOn ? 'on' : 'off'];
  if (user.isOpen) flags.push('nopass');
  if (user.sanitizing !== '') flags.push(user.sanitizing);
  return new MapReply([
    ['flags', new SetReply(flags)],
    ['passwords', [...user.passwords]],
    ['commands', user.root.commandText],
    ['keys', user.root.keyText],
    ['channels', user.root.channelText],
    [
      'selectors',
      user.selectors.map(
        (selector) =>
          new MapReply([
            ['commands', selector.commandText],
            ['keys', selector.keyText],
            ['channels', selector.channelText],
          ]),
      ),
    ],
  ]);
}

function setUser(view: View, args: Args, { server }: ServerContext): Reply {
  const name = args.utf8(2);
  if (/[\s\0]/.test(name)) throw new CommandError("ERR Usernames can't contain spaces or null characters");
  const users = usersOf(view, server);
  const user = users.get(name) ?? new AclUser(name, givesAllChannels(server));
  for (const rule of joinSelectors(Array.from({ length: args.count - 3 }, (_, i) => args.text(3 + i)))) {
    if (name === DEFAULT_USER && isAboutPassword(rule)) user.hasOwnPassword = true;
    try {
      user.apply(rule, server.users.names);
    } catch (thrown) {
      if (!(thrown instanceof CommandError)) throw thrown;
      const { message } = thrown.reply;
      throw new CommandError(`ERR Error in ACL SETUSER modifier '${rule}': ${message}`);
    }
  }
  users.set(name, user);
  keep(view, server, users);
  return OK;
}

function isAboutPassword(rule: string): boolean {
  return /^[><#!]/.test(rule) || ['nopass', 'resetpass', 'reset'].includes(rule.toLowerCase());
}

function deleteUsers(view: View, args: Args, { server }: ServerContext): Reply {
  const users = usersOf(view, server);
  let deleted = 0;
  for (let i = 2; i < args.count; i++) {
    if (args.utf8(i) === DEFAULT_USER) throw new CommandError("ERR The 'default' user cannot be removed");
    if (users.delete(args.utf8(i))) deleted++;
  }
  if (deleted > 0) keep(view, server, users);
  return deleted;
}

/** Writes the row. If rows belong to this node alone, the users are in force at once. */
function keep(view: View, server: Server, users: ReadonlyMap<string, AclUser>): void {
  const lines = linesOf([...users.values()]);
  view.setString(view.row(USERS_KEY, SYSTEM_DATABASE), lines, 0);
  if (!view.isGiven) server.users.follow(lines, -1);
}

/** The users of `aclfile` take the place of all others; without a line of its own `default` stays as it is. */
function loadUsers(view: View, _args: Args, { server }: ServerContext): Reply {
  const path = aclFileOf(server);
  if (view.isGiven) throw new CommandError('ERR in a cluster, change users with ACL SETUSER and ACL DELUSER');
  const before = usersOf(view, server);
  const users = new Map([[DEFAULT_USER, before.get(DEFAULT_USER) as AclUser]]);
  try {
    for (const user of readAclFile(server, path)) users.set(user.name, user);
  } catch (error) {
    throw new CommandError(`ERR ${messageOf(error)}`);
  }
  keep(view, server, users);
  return OK;
}

function saveUsers(_view: View, _args: Args, { server }: ServerContext): Reply {
  const path = aclFileOf(server);
  try {
    writeAclFile(server, path);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    server.env.log.warn('ACL SAVE failed', { path, reason: error.message });
    throw new CommandError(
      'ERR There was an error trying to save the ACLs. Please check the server logs for more information',
    );
  }
  return OK;
}

function aclFileOf({ config }: Server): string {
  const path = config.get('aclfile');
  if (path === '') throw new CommandError(NO_FILE);
  return path;
}

function category(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count > 3) throw wrongSubcommand(args);
  if (args.count === 2) return CATEGORIES.map((name) => name);
  const wanted = args.text(2).toLowerCase();
  if (!CATEGORIES.includes(wanted)) throw new CommandError(`ERR Unknown category '${args.text(2)}'`);
  return namesIn(server, wanted);
}

function namesIn(server: Server, wanted: string): string[] {
  return [...server.users.names].filter(([, command]) => categoriesOf(command).includes(wanted)).map(([name]) => name);
}

function generatePassword(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count > 3) throw wrongSubcommand(args);
  const bits = args.count === 3 ? integerOf(args, 2, NOT_AN_INTEGER, INT64_MIN) : DEFAULT_BITS;
  if (bits <= 0 || bits > MAX_BITS) throw new CommandError(BAD_BITS);
  const digits = Math.ceil(bits / 4);
  return Buffer.from(server.env.random.bytes(Math.ceil(digits / 2)))
    .toString('hex')
    .slice(0, digits);
}

function dryRun(view: View, args: Args, { server }: ServerContext): Reply {
  const user = usersOf(view, server).get(args.utf8(2));
  if (user === undefined) throw new CommandError(`ERR User '${args.text(2)}' not found`);
  const words = args.from(3);
  const container = server.findCommand(words.utf8(0));
  const sub = container?.subcommands === undefined || words.count < 2 ? undefined : words.utf8(1).toLowerCase();
  const name = `${words.utf8(0).toLowerCase()}${sub === undefined ? '' : `|${sub}`}`;
  const command = server.findCommand(name);
  if (command === undefined) throw new CommandError(`ERR Command '${args.text(3)}' not found`);
  if (command.arity > 0 ? words.count !== command.arity : words.count < -command.arity) {
    return new ErrorReply(wrongArity(name));
  }
  const denial = denialOf(server.config, user, { name, command, args: words });
  return denial === undefined ? OK : dryRunText(denial);
}

function dryRunText({ reason, object }: Denial): string {
  if (reason === 'command') return `This user has no permissions to run the '${object}' command`;
  return `This user has no permissions to access the '${object}' ${reason}`;
}

function log(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count > 3) throw wrongSubcommand(args);
  const nowMs = server.env.clock.wallMs();
  if (args.count === 2) return server.aclLog.list(LOG_ENTRIES, nowMs);
  if (args.upper(2) === 'RESET') {
    server.aclLog.reset();
    return OK;
  }
  return server.aclLog.list(Math.max(integerOf(args, 2, NOT_AN_INTEGER, INT64_MIN), 0), nowMs);
}

function row(
  words: string,
  arity: number,
  flags: readonly CommandFlag[],
  summary: string,
  run: NonNullable<ServerCommand['run']>,
  access: ServerCommand['access'] = 'none',
): ServerCommand {
  const { name, syntax } = usage(words);
  const since = name === 'dryrun' ? '7.0.0' : '6.0.0';
  const plain = plainRow('server', { name, syntax, arity, flags, since, summary, run }, access);
  return access === 'none' ? plain : { ...plain, systemRow: USERS_KEY };
}

export const aclCommands: readonly ServerCommand[] = [
  container({
    name: 'acl',
    group: 'server',
    since: '6.0.0',
    summary: 'Manages users and their permissions.',
    subcommands: [
      row('whoami', 2, OPEN, 'Returns the user of this connection.', (_view, _args, { client }) => client.user),
      row('cat [category]', -2, OPEN, 'Lists the command categories, or the commands in one.', category),
      row('genpass [bits:i]', -2, OPEN, 'Generates a random password.', generatePassword),
      row('list', 2, ADMIN, 'Lists the users and their rules in the format of an ACL file.', list, 'read'),
      row('users', 2, ADMIN, 'Lists the user names.', names, 'read'),
      row('getuser username', 3, ADMIN, 'Returns the permissions of a user.', getUser, 'read'),
      row('setuser username [rule]...', -3, ADMIN, 'Creates or changes a user.', setUser, 'update'),
      row('deluser username...', -3, ADMIN, 'Deletes users and closes their connections.', deleteUsers, 'update'),
      row('dryrun username command [arg]...', -4, ADMIN, 'Checks whether a user may run a command.', dryRun, 'read'),
      row('log [count:i|RESET]', -2, ADMIN, 'Lists recently denied commands and logins.', log),
      row('save', 2, ADMIN, 'Saves the users to aclfile.', saveUsers),
      row('load', 2, ADMIN, 'Replaces all users with those in aclfile.', loadUsers, 'update'),
    ],
    help: [
      'WHOAMI',
      '    Return the user of this connection.',
      'LIST | USERS | GETUSER <name>',
      '    Return the users and their rules.',
      'SETUSER <name> [<rule> ...]',
      '    Create or change a user.',
      'DELUSER <name> [...]',
      '    Delete users and close their connections.',
      'CAT [<category>]',
      '    Return the categories, or the commands of one.',
      'GENPASS [<bits>]',
      '    Return a random password in hex.',
      'DRYRUN <user> <command> [<arg> ...]',
      '    Return whether the user may run the command.',
      'LOG [<count>|RESET]',
      '    Return the commands and logins that this node denied.',
      'SAVE | LOAD',
      '    Save the users to aclfile, or replace all users with those in the file.',
    ],
  }),
];
