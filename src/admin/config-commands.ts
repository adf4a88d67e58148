/** CONFIG: the options of the node, read and changed while it runs. */

import type { View } from '../keyspace/rows/view.ts';
import { bytesOfText, isText, textOfBytes } from '../config/byte-text.ts';
import { ConfigError, ConfigSetError } from '../config/config.ts';
import { DiskError } from '../env/env.ts';
import { aclLines } from './acl-file.ts';
import { DEFAULT_USER } from '../dispatch/acl/acl-users.ts';
import type { Args } from '../commands/args.ts';
import type { Setting } from '../dispatch/machine.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError, SYNTAX_ERROR } from '../commands/errors.ts';
import { MapReply, OK, type Reply } from '../commands/reply.ts';
import { ADMIN, container, plainRow } from './server-row.ts';
import { oneServerFor } from '../dispatch/emulation.ts';

function get(_view: View, args: Args, { server }: ServerContext): Reply {
  const patterns = Array.from({ length: args.count - 2 }, (_, i) => args.utf8(i + 2));
  const found = server.config.matching(patterns);
  return new MapReply(found.map(([name, value]) => [name, isText(value) ? value : bytesOfText(value)]));
}

const OWN_PASSWORD =
  "ERR CONFIG SET failed (possibly related to argument 'requirepass') - the passwords of the user 'default' " +
  'were set through ACL; change them with ACL SETUSER default resetpass >password';

function isPassword(option: string): boolean {
  return ['requirepass', 'requirepass-previous'].includes(option.toLowerCase());
}

async function set(_view: View, args: Args, context: ServerContext): Promise<Reply> {
  const { server } = context;
  if (args.count % 2 !== 0) throw new CommandError(SYNTAX_ERROR);
  const pairs: [string, string][] = [];
  for (let i = 2; i < args.count; i += 2) pairs.push([args.utf8(i), textOfBytes(args.at(i + 1))]);
  if (server.users.find(DEFAULT_USER)?.hasOwnPassword === true && pairs.some(([name]) => isPassword(name))) {
    throw new CommandError(OWN_PASSWORD);
  }
  await setDirectives(context, pairs);
  return OK;
}

/** Sets directives on the whole machine, and under `emulate-standalone` shares them. Rejects with a `CommandError`. */
export async function setDirectives({ client, server }: ServerContext, settings: readonly Setting[]): Promise<void> {
  const { machine, config, env } = server;
  const cluster = oneServerFor(client, server);
  try {
    const own = cluster === undefined ? settings : await cluster.shareSettings(settings);
    if (machine.shard === undefined) for (const note of await config.set(own)) env.log.warn(note);
    else {
      const refusal = await machine.shard.setConfig(own);
      if (refusal !== undefined) throw new CommandError(refusal);
    }
  } catch (error) {
    throw error instanceof ConfigSetError ? new CommandError(error.message) : error;
  }
}

function rewrite(_view: View, _args: Args, { server }: ServerContext): Reply {
  try {
    server.config.rewrite(server.env.disk, aclLines(server.users.list()));
  } catch (error) {
    if (error instanceof ConfigSetError) throw new CommandError(error.message);
    if (error instanceof DiskError || error instanceof ConfigError) {
      server.env.log.warn('CONFIG REWRITE failed', { reason: error.message });
      throw new CommandError(`ERR Rewriting config file: ${error.message}`);
    }
    throw error;
  }
  server.env.log.info('CONFIG REWRITE executed with success');
  return OK;
}

function resetStat(_view: View, _args: Args, { server }: ServerContext): Reply {
  server.resetStats();
  return OK;
}

export const configCommands: readonly ServerCommand[] = [
  container({
    name: 'config',
    group: 'server',
    since: '2.0.0',
    summary: 'Reads and changes the configuration of this node.',
    subcommands: [
      plainRow('server', {
        name: 'get',
        arity: -3,
        syntax: '{parameter}...',
        flags: ADMIN,
        since: '2.0.0',
        summary: 'Returns the options whose names match a pattern.',
        complexity: 'O(N) for N options and patterns',
        run: get,
      }),
      plainRow('server', {
        name: 'set',
        arity: -4,
        syntax: '(parameter value)...',
        tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
        flags: ADMIN,
        since: '2.0.0',
        summary: 'Sets one or more options atomically.',
        complexity: 'O(N) for N options',
        run: set,
      }),
      plainRow('server', {
        name: 'rewrite',
        arity: 2,
        flags: ADMIN,
        since: '2.8.0',
        summary: 'Writes the options into the configuration file.',
        run: rewrite,
      }),
      plainRow('server', {
        name: 'resetstat',
        arity: 2,
        flags: ADMIN,
        since: '2.0.0',
        summary: 'Resets the statistics of INFO.',
        run: resetStat,
      }),
    ],
    help: [
      'GET <pattern> [<pattern> ...]',
      '    Return the options whose names match, and their values.',
      'SET <option> <value> [<option> <value> ...]',
      '    Set one or more options atomically.',
      'RESETSTAT',
      '    Set the counters of INFO to zero.',
      'REWRITE',
      '    Write the options into the configuration file.',
    ],
  }),
];
