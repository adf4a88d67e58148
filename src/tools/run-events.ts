/** The command line `kvorum events`. */

import { messageOf } from '../env/env.ts';
import { oneLine } from '../util/one-line.ts';
import { type Answer, inTime, ServerClient } from './ask-server.ts';
import {
  addressOf,
  DEFAULT_SERVER,
  LineMistake,
  loginOf,
  parseLine,
  positiveInteger,
  serverFlags,
  serverHelp,
  serverNamed,
} from './command-line.ts';
import { localTimeText, timeIn } from './local-time.ts';
import { exitCode } from './run-tool.ts';
import { mapsIn } from './status/node-facts.ts';
import type { StatusParts } from './status/run-status.ts';

const DEFAULT_COUNT = 1_000;

/** The limit of KV.EVENTS. */
const MAX_COUNT = 5_000;

/** Longer than a node waits for the other members. */
const PATIENCE_MS = 15_000;

const eventsHelp = `kvorum events [[--server] HOST:PORT] [--since TIME] [--until TIME] [--kind KINDS] [options]
    Prints the events of all nodes, oldest first, through one node (default: ${DEFAULT_SERVER}).

--since TIME, --until TIME  an age such as 90s, 15m, 2h or 1d; a time of day such as 03:00; or a date such as
                            2030-01-31 or 2030-01-31T03:00. Times are local unless they end in Z or an offset.
--kind KINDS                with commas: node, member, move, lease, backup, repair, config, data, link, problem
--count N                   the latest N events that match; default: ${DEFAULT_COUNT}, at most ${MAX_COUNT}
--json                      prints JSON instead: {"events": […], "more": …, "kinds": […], "missing": […]}

${serverHelp}

Exit codes: 0 all nodes have answered, 1 the events of some or all nodes are missing, 2 wrong command line.`;

const flags = {
  help: { type: 'boolean', short: 'h' },
  ...serverFlags,
  since: { type: 'string' },
  until: { type: 'string' },
  kind: { type: 'string', multiple: true },
  count: { type: 'string' },
  json: { type: 'boolean' },
} as const;

type EventsLine = ReturnType<typeof parse>;
export type EventsReport = ReturnType<typeof reportIn>;

/** Returns the exit code of `kvorum events <argv>`. */
export async function runEvents(argv: readonly string[], parts: StatusParts): Promise<number> {
  const note = (text: string): void => parts.printError(`kvorum events: ${oneLine(text)}`);
  try {
    const line = parse(argv, parts);
    if (line.help) {
      parts.print(eventsHelp);
      return exitCode.FINE;
    }
    const report = reportIn(await ask(line, parts));
    if (line.json) parts.print(oneLine(JSON.stringify(report)));
    else if (report.events.length > 0) parts.print(tableOf(report));
    else note('no event matches');
    for (const kind of line.kinds.filter((each) => !report.kinds.includes(each))) {
      note(`there are no events of the kind '${kind}', only of: ${report.kinds.join(', ')}`);
    }
    if (report.more) note('earlier events match too: use --until, or raise --count');
    for (const { node, reason } of report.missing) note(`the events of ${node} are missing: ${reason}`);
    return report.missing.length > 0 ? exitCode.PROBLEMS : exitCode.FINE;
  } catch (error) {
    const message = messageOf(error);
    note(
      message.includes('unknown command')
        ? 'this server keeps no event log: ask a node of version 0.4 or later'
        : message,
    );
    if (!(error instanceof LineMistake)) return exitCode.PROBLEMS;
    parts.printError('see kvorum events --help');
    return exitCode.MISTAKE;
  }
}

/** Throws `LineMistake`. */
function parse(argv: readonly string[], parts: StatusParts) {
  const { values, positionals } = parseLine(argv, flags);
  if (positionals.length > 1) throw new LineMistake('one address is enough: that node asks the others');
  const nowMs = parts.clock.wallMs();
  const since = values.since === undefined ? undefined : timeIn(values.since, nowMs);
  const until = values.until === undefined ? undefined : timeIn(values.until, nowMs, since);
  if ((since ?? 0) > (until ?? Infinity)) throw new LineMistake('--since is later than --until');
  const count = positiveInteger('--count', values.count) ?? DEFAULT_COUNT;
  if (count > MAX_COUNT) throw new LineMistake(`--count takes a number up to ${MAX_COUNT}`);
  const kinds = values.kind?.flatMap((each) => each.toLowerCase().split(',')) ?? [];
  const options = Object.entries({ SINCE: since, UNTIL: until, KIND: kinds.join() || undefined, COUNT: count });
  return {
    help: values.help === true,
    json: values.json === true,
    address: addressOf(serverNamed(values, 'HOST:PORT', positionals[0]) ?? DEFAULT_SERVER),
    login: loginOf(values, parts),
    kinds,
    options: options.flatMap(([name, value]) => (value === undefined ? [] : [name, String(value)])),
  };
}

async function ask({ address, login, options }: EventsLine, { network, timers }: StatusParts): Promise<Answer> {
  const server = await ServerClient.connect(network, { ...address, tls: login.tls, connectMs: PATIENCE_MS });
  return inTime(timers, PATIENCE_MS, async () => {
    await server.login(login);
    return server.callList(['KV.EVENTS', ...options]);
  }).finally(() => server.close());
}

function reportIn(reply: Answer) {
  const items = reply as readonly Answer[];
  const field = (name: string): Answer => items[items.indexOf(name) + 1] ?? null;
  const records = <Name extends string>(name: string) =>
    mapsIn(field(name)).map((map) => Object.fromEntries(map) as Record<Name, string>);
  const events = records<'time' | 'node' | 'kind' | 'level' | 'message' | 'details'>('events');
  return {
    events: events.map((event) => ({ ...event, time: Number(event.time) })),
    more: field('more') === 1,
    kinds: field('kinds') as readonly string[],
    missing: records<'node' | 'reason'>('missing'),
  };
}

function tableOf({ events }: EventsReport): string {
  const widthOf = (name: 'node' | 'kind'): number =>
    events.reduce((most, event) => Math.max(most, event[name].length), 0);
  const [nodeWidth, kindWidth] = [widthOf('node'), widthOf('kind')];
  const lines = events.map(({ time, node, kind, level, message, details }) => {
    const text = level === 'info' ? message : `${level}: ${message}`;
    return oneLine(
      [localTimeText(time), node.padEnd(nodeWidth), kind.padEnd(kindWidth), text, details].join('  ').trimEnd(),
    );
  });
  return lines.join('\n');
}
