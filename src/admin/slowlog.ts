/** SLOWLOG: the slow commands. */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { CommandFlag } from '../commands/command.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { OK, type Reply } from '../commands/reply.ts';
import { container, integerOf, plainRow, wrongSubcommand } from './server-row.ts';
import type { LogEntry } from '../dispatch/observe/slowlog-ring.ts';
import { type Stall, workOf } from '../dispatch/observe/stalls.ts';

export const DEFAULT_COUNT = 10;
const FLAGS: readonly CommandFlag[] = ['admin', 'loading', 'stale'];

function get(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count === 4 && args.upper(3) === 'STALLS')
    return server.stalls.worst(server.env.clock.monotonicUs()).slice(0, countAt(args, 2)).map(stallReply);
  const onlyBlocking = args.count === 4 && args.upper(3) === 'BLOCKING';
  if (args.count > 3 && !onlyBlocking) throw wrongSubcommand(args);
  return server.slowlog.latest(args.count > 2 ? countAt(args, 2) : DEFAULT_COUNT, onlyBlocking).map(entryReply);
}

export function countAt(args: Args, i: number): number {
  const count = integerOf(args, i, 'ERR count should be greater than or equal to -1', -1);
  return count === -1 ? Infinity : count;
}

export function entryReply({ id, time, amount, words, peer, clientName }: LogEntry): Reply {
  return [id, time, amount, words, peer, clientName];
}

/** It begins like any other entry. A tick has no single client. */
function stallReply(stall: Stall): Reply {
  const { id, time, us, subject, cause } = stall;
  return [id, time, us, subject === undefined ? [] : [subject.command, subject.key], '', '', cause, workOf(stall)];
}

function reset(_view: View, _args: Args, { server }: ServerContext): Reply {
  server.slowlog.reset();
  server.stalls.reset();
  return OK;
}

export const slowlogCommands: readonly ServerCommand[] = [
  container({
    name: 'slowlog',
    group: 'server',
    since: '2.2.12',
    summary: 'Reads and resets the log of slow commands.',
    subcommands: [
      plainRow('server', {
        name: 'get',
        arity: -2,
        syntax: '[count:i]',
        tips: ['request_policy:all_nodes', 'nondeterministic_output'],
        flags: FLAGS,
        since: '2.2.12',
        summary: 'Returns the latest entries.',
        complexity: 'O(N) for N entries',
        run: get,
      }),
      plainRow('server', {
        name: 'len',
        arity: 2,
        tips: ['request_policy:all_nodes', 'response_policy:agg_sum', 'nondeterministic_output'],
        flags: FLAGS,
        since: '2.2.12',
        summary: 'Returns the number of entries.',
        run: (_view, _args, { server }) => server.slowlog.length,
      }),
      plainRow('server', {
        name: 'reset',
        arity: 2,
        tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
        flags: FLAGS,
        since: '2.2.12',
        summary: 'Removes all entries.',
        complexity: 'O(N) for N entries',
        run: reset,
      }),
    ],
    help: [
      'GET [<count>]',
      '    Return the latest entries (default: 10, -1: all): id, time, microseconds, arguments, ' +
        'client address and name.',
      'LEN',
      '    Return the number of entries.',
      'RESET',
      '    Remove all entries.',
    ],
  }),
];
