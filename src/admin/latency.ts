/** LATENCY: slow events, long ticks, slow requests, and histograms of command times. */

import { workOf } from '../dispatch/observe/stalls.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { CommandError } from '../commands/errors.ts';
import type { LatencyEvent } from '../dispatch/observe/latency-monitor.ts';
import { MapReply, type Reply, VerbatimReply } from '../commands/reply.ts';
import { ADMIN, container, plainRow, type PlainRow, wrongSubcommand } from './server-row.ts';
import { countAt } from './slowlog.ts';

const GRAPH_COLUMNS = 80;
const GRAPH_ROWS = 8;
const DEFAULT_COUNT = 10;

function texts(args: Args, from: number): string[] {
  return Array.from({ length: Math.max(0, args.count - from) }, (_, i) => args.utf8(i + from));
}

function latest(_view: View, _args: Args, { server }: ServerContext): Reply {
  return server.latency.events().map((event) => {
    const last = event.samples.at(-1);
    return [event.name, last?.time ?? 0, last?.ms ?? 0, event.maxMs];
  });
}

function history(_view: View, args: Args, { server }: ServerContext): Reply {
  return (server.latency.event(args.utf8(2))?.samples ?? []).map(({ time, ms }) => [time, ms]);
}

function graph(_view: View, args: Args, { server }: ServerContext): Reply {
  const event = server.latency.event(args.utf8(2));
  if (event === undefined) throw new CommandError(`ERR No samples available for event '${args.text(2)}'`);
  return new VerbatimReply('txt', drawGraph(event));
}

/** One column per sample, the newest on the right; the slowest is as high as the graph. */
function drawGraph(event: LatencyEvent): string {
  const samples = event.samples.slice(-GRAPH_COLUMNS);
  const worst = samples.reduce((max, { ms }) => Math.max(max, ms), 0);
  const best = samples.reduce((min, { ms }) => Math.min(min, ms), worst);
  const lines = [`${event.name} - high ${worst} ms, low ${best} ms (all time high ${event.maxMs} ms)`, '-'.repeat(80)];
  for (let row = GRAPH_ROWS; row > 0; row--) {
    lines.push(
      samples
        .map(({ ms }) => ((ms * GRAPH_ROWS) / worst > row - 1 ? '#' : ' '))
        .join('')
        .trimEnd(),
    );
  }
  return `${lines.join('\n')}\n`;
}

function reset(_view: View, args: Args, { server }: ServerContext): Reply {
  if (args.count === 2) {
    server.longTicks.reset();
    server.slowRequests.reset();
  }
  return server.latency.reset(texts(args, 2));
}

function countIn(args: Args): number {
  if (args.count > 3) throw wrongSubcommand(args);
  return args.count === 3 ? countAt(args, 2) : DEFAULT_COUNT;
}

function ticks(_view: View, args: Args, { server }: ServerContext): Reply {
  return server.longTicks.latest(countIn(args)).map(
    (tick) =>
      new MapReply([
        ['time', tick.time],
        ['microseconds', tick.us],
        ['cause', tick.cause],
        ['work', workOf(tick)],
        ['garbage-collection', tick.collectionUs],
        ['processor-wait', tick.processorWaitUs],
      ]),
  );
}

function requests(_view: View, args: Args, { server }: ServerContext): Reply {
  return server.slowRequests
    .latest(countIn(args), server.longTicks)
    .map(
      ({ time, us, words, peer, clientName, parts }) =>
        new MapReply([
          ['time', time],
          ['microseconds', us],
          ['command', words],
          ['client', peer],
          ['client-name', clientName],
          ...Object.entries(parts),
        ]),
    );
}

function doctor(_view: View, _args: Args, { server }: ServerContext): Reply {
  const { latency } = server;
  if (latency.thresholdMs === 0) {
    return new VerbatimReply(
      'txt',
      'Latency monitoring is off. Turn it on with CONFIG SET latency-monitor-threshold <milliseconds>.\n',
    );
  }
  const events = latency.events();
  if (events.length === 0) {
    return new VerbatimReply(
      'txt',
      `Nothing took ${latency.thresholdMs} ms or more since the start or the last reset.\n`,
    );
  }
  const lines = events.map(({ name, samples, maxMs }) => {
    const mean = samples.reduce((sum, { ms }) => sum + ms, 0) / samples.length;
    return `${name}: ${samples.length} slow seconds, mean ${mean.toFixed(0)} ms, worst ${maxMs} ms`;
  });
  return new VerbatimReply(
    'txt',
    `${lines.join('\n')}\nLATENCY REQUESTS shows what they waited for, and LATENCY TICKS what kept the node busy.\n`,
  );
}

function histogram(_view: View, args: Args, { server }: ServerContext): Reply {
  const names = new Set(texts(args, 2).map((name) => name.toLowerCase()));
  const isWanted = (name: string): boolean =>
    names.size === 0 || names.has(name) || names.has(name.slice(0, Math.max(0, name.indexOf('|'))));
  const stats = [...server.stats.commands.all()].filter((stat) => stat.hasTimes && isWanted(stat.name));
  return new MapReply(
    stats.map((stat) => [
      stat.name,
      new MapReply([
        ['calls', stat.calls],
        ['histogram_usec', new MapReply(stat.cumulative())],
      ]),
    ]),
  );
}

const rows: readonly PlainRow[] = [
  {
    name: 'latest',
    arity: 2,
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '2.8.13',
    summary: 'Returns the latest sample of every event.',
    run: latest,
  },
  {
    name: 'history',
    arity: 3,
    syntax: 'event',
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '2.8.13',
    summary: 'Returns the samples of one event.',
    run: history,
  },
  {
    name: 'graph',
    arity: 3,
    syntax: 'event',
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '2.8.13',
    summary: 'Draws the samples of one event as a graph.',
    run: graph,
  },
  {
    name: 'reset',
    arity: -2,
    syntax: '[event]...',
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    flags: ADMIN,
    since: '2.8.13',
    summary: 'Discards samples.',
    run: reset,
  },
  {
    name: 'doctor',
    arity: 2,
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '2.8.13',
    summary: 'Returns a readable latency report.',
    run: doctor,
  },
  {
    name: 'histogram',
    arity: -2,
    syntax: '[command]...',
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '7.0.0',
    summary: 'Returns the latency distribution of commands.',
    complexity: 'O(N) for N commands',
    run: histogram,
  },
  {
    name: 'ticks',
    arity: -2,
    syntax: '[count:i]',
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '7.0.0',
    summary: 'Returns the latest long ticks of the event loop, with their causes.',
    complexity: 'O(N) for N entries',
    run: ticks,
  },
  {
    name: 'requests',
    arity: -2,
    syntax: '[count:i]',
    tips: ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special'],
    flags: ADMIN,
    since: '7.0.0',
    summary: 'Returns the latest slow requests, with what they waited for.',
    complexity: 'O(N) for N entries',
    run: requests,
  },
];

export const latencyCommands: readonly ServerCommand[] = [
  container({
    name: 'latency',
    group: 'server',
    since: '2.8.13',
    summary: 'Reports latency events.',
    subcommands: rows.map((row) => plainRow('server', row)),
    help: [
      'LATEST',
      '    Return the latest sample of every event.',
      'HISTORY <event>',
      '    Return the samples of an event.',
      'GRAPH <event>',
      '    Draw the samples of an event.',
      'RESET [<event> ...]',
      '    Discard the samples of these events, or of all.',
      'DOCTOR',
      '    Return a readable latency report.',
      'HISTOGRAM [<command> ...]',
      '    Return how many calls took at most 1, 2, 4, ... microseconds.',
      'TICKS [<count>]',
      '    Return the latest long ticks of the event loop, with their causes (default: 10, -1: all).',
      'REQUESTS [<count>]',
      '    Return the latest slow requests, with what they waited for (default: 10, -1: all).',
    ],
  }),
];
