/** KV.EVENTS and KV.HISTORY: the events and the past metrics of the whole cluster. */

import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { DoubleReply, MapReply, type Reply } from '../../commands/reply.ts';
import type { ServerCommand, ServerContext } from '../../admin/server-command.ts';
import { ADMIN, integerOf, plainRow, syntaxError } from '../../admin/server-row.ts';
import { type ClusterHistory, EVENT_LOG, METRIC_LOG } from './cluster-history.ts';
import { DAY_MS, METRICS, stepsOver } from './metric-log.ts';

const DEFAULT_EVENTS = 100;
const MAX_EVENTS = 5_000;
const DEFAULT_POINTS = 288;
const MAX_POINTS = 1_440;
const MAX_KINDS_BYTES = 1_024;

/** The latest time that a `Date` can hold. */
const LAST_MS = 8.64e15;

/** Options of the form `NAME value`, in any order. */
class Options {
  private readonly args: Args;
  private readonly positions = new Map<string, number>();

  constructor(args: Args, names: readonly string[]) {
    this.args = args;
    for (let i = 1; i < args.count; i += 2) {
      const name = args.upper(i);
      if (i + 1 === args.count || !names.includes(name) || this.positions.has(name)) throw syntaxError();
      this.positions.set(name, i + 1);
    }
  }

  count(name: string, max: number): number | undefined {
    const at = this.positions.get(name);
    return at && integerOf(this.args, at, `ERR ${name} must be between 1 and ${max}`, 1, max);
  }

  kinds(): string[] {
    const at = this.positions.get('KIND');
    if (at === undefined) return [];
    if (this.args.length(at) > MAX_KINDS_BYTES) throw syntaxError();
    return this.args.text(at).toLowerCase().split(',');
  }

  span(defaults: { untilMs: number; lengthMs: number }): { sinceMs: number; untilMs: number } {
    const untilMs = this.time('UNTIL') ?? defaults.untilMs;
    const sinceMs = this.time('SINCE') ?? Math.max(0, untilMs - defaults.lengthMs);
    if (sinceMs > untilMs) throw new CommandError('ERR SINCE is later than UNTIL');
    return { sinceMs, untilMs };
  }

  private time(name: string): number | undefined {
    const at = this.positions.get(name);
    return at && integerOf(this.args, at, `ERR ${name} must be a Unix time in milliseconds`, 0, LAST_MS);
  }
}

async function events(history: ClusterHistory, args: Args, context: ServerContext): Promise<Reply> {
  const options = new Options(args, ['SINCE', 'UNTIL', 'KIND', 'COUNT']);
  const count = options.count('COUNT', MAX_EVENTS) ?? DEFAULT_EVENTS;
  // One more event shows whether the reply is complete.
  const query = { ...options.span({ untilMs: LAST_MS, lengthMs: LAST_MS }), kinds: options.kinds(), count: count + 1 };
  const { answers, missing } = await history.gather(EVENT_LOG, query, ownAddress(context));
  const all = answers.flatMap(({ node, answer }) => answer.events.map((event) => ({ node, event })));
  const latest = all.sort((a, b) => a.event.timeMs - b.event.timeMs).slice(-count);
  return mapOf({
    events: latest.map(({ node, event: { timeMs, kind, level, message, details } }) =>
      mapOf({ time: timeMs, node, kind, level, message, details }),
    ),
    more: Number(all.length > count),
    kinds: [...new Set(answers.flatMap(({ answer }) => answer.kinds))].sort(),
    missing: missing.map(mapOf),
  });
}

async function metrics(history: ClusterHistory, args: Args, context: ServerContext): Promise<Reply> {
  const options = new Options(args, ['SINCE', 'UNTIL', 'POINTS']);
  const { sinceMs, untilMs } = options.span({ untilMs: context.server.env.clock.wallMs(), lengthMs: DAY_MS });
  const steps = stepsOver(sinceMs, untilMs, options.count('POINTS', MAX_POINTS) ?? DEFAULT_POINTS);
  const { answers, missing } = await history.gather(METRIC_LOG, steps, ownAddress(context));
  const doubles = (values: readonly (number | null)[] = []): Reply =>
    values.map((value) => (value === null ? null : new DoubleReply(value)));
  return mapOf({
    start: steps.startMs,
    step: steps.stepMs,
    nodes: answers.map(({ node, member, answer }) =>
      mapOf({ node, member, ...Object.fromEntries(METRICS.map((name, i) => [name, doubles(answer[i])])) }),
    ),
    missing: missing.map(mapOf),
  });
}

function mapOf(fields: Readonly<Record<string, Reply>>): Reply {
  return new MapReply(Object.entries(fields));
}

/** The client may have come through another port, such as the console's. */
function ownAddress({ client, server: { config } }: ServerContext): string {
  return client.connection.local.replace(/\d+$/, String(config.get('port') || config.get('tls-port')));
}

export function historyCommands(history: () => ClusterHistory): ServerCommand[] {
  const common = {
    arity: -1,
    flags: [...ADMIN, 'no_multi'],
    tips: ['nondeterministic_output'],
    since: '0.4.0',
    complexity: 'O(N) for N nodes',
  } as const;
  return [
    plainRow('server', {
      ...common,
      name: 'kv.events',
      syntax: '[SINCE since:i] [UNTIL until:i] [KIND kinds:s] [COUNT count:i]',
      summary: 'Returns the events of all nodes in the order of time.',
      run: (_view, args, context) => events(history(), args, context),
    }),
    plainRow('server', {
      ...common,
      name: 'kv.history',
      syntax: '[SINCE since:i] [UNTIL until:i] [POINTS points:i]',
      summary: 'Returns the metrics of all nodes over the last day.',
      run: (_view, args, context) => metrics(history(), args, context),
    }),
  ];
}
