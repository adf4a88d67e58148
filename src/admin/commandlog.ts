/** COMMANDLOG of Valkey: the slow log, and the logs of large requests and large replies. */

import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { OK } from '../commands/reply.ts';
import type { CommandLog } from '../dispatch/observe/slowlog-ring.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { ServerCommand } from './server-command.ts';
import { container, plainRow } from './server-row.ts';
import { countAt, entryReply } from './slowlog.ts';

const TYPE = '(SLOW|LARGE-REQUEST|LARGE-REPLY)';
const COMMON = { flags: ['admin', 'loading', 'stale'], since: '8.1.0' } as const;

/** Returns the log that the last argument names. */
function logOf(server: Server, args: Args): CommandLog {
  const type = args.upper(args.count - 1);
  if (type === 'SLOW') return server.slowlog;
  if (type === 'LARGE-REQUEST') return server.largeRequests;
  if (type === 'LARGE-REPLY') return server.largeReplies;
  throw new CommandError('ERR type should be one of the following: slow, large-request, large-reply');
}

export const commandlogCommand: ServerCommand = container({
  name: 'commandlog',
  group: 'server',
  since: COMMON.since,
  summary: 'Reads and resets the logs of slow commands, large requests and large replies.',
  subcommands: [
    plainRow('server', {
      ...COMMON,
      name: 'get',
      arity: 4,
      syntax: `count:i ${TYPE}`,
      tips: ['request_policy:all_nodes', 'nondeterministic_output'],
      summary: 'Returns the latest entries of a log.',
      complexity: 'O(N) for N entries',
      run: (_view, args, { server }) => logOf(server, args).latest(countAt(args, 2)).map(entryReply),
    }),
    plainRow('server', {
      ...COMMON,
      name: 'len',
      arity: 3,
      syntax: TYPE,
      tips: ['request_policy:all_nodes', 'response_policy:agg_sum', 'nondeterministic_output'],
      summary: 'Returns the number of entries of a log.',
      run: (_view, args, { server }) => logOf(server, args).length,
    }),
    plainRow('server', {
      ...COMMON,
      name: 'reset',
      arity: 3,
      syntax: TYPE,
      tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
      summary: 'Removes all entries of a log.',
      run(_view, args, { server }) {
        logOf(server, args).reset();
        return OK;
      },
    }),
  ],
  help: [
    'GET <count> <SLOW|LARGE-REQUEST|LARGE-REPLY>',
    '    Return the latest entries (-1: all): id, time, microseconds or bytes, arguments, client address and name.',
    'LEN <type> | RESET <type>',
    '    Return the number of entries, or remove them.',
  ],
});
