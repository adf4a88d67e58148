/**
 * Compares Kvorum with redis-server 8.8 on the commands that redis-server 7 lacks: replies, and on one node keyspace
 * events. The tests use answers that were recorded, so they need no redis-server.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

import { SeededRandom } from '../test/crash/seeded-random.ts';
import { startCluster } from '../test/support/cluster-process.ts';
import { commandLine } from '../test/support/command-line.ts';
import { startKvorum, startServer } from '../test/support/server-process.ts';
import { aspect } from './harness/compare.ts';
import { TestConnection } from './harness/connection.ts';
import { leafBytes, show, type Tree } from './harness/tree.ts';
import { drawCommands, fixedCommands } from './redis8-commands.ts';
import { drawArrayCommands, fixedArrayCommands } from './redis8-arrays.ts';
import { OVERWRITTEN_LOANS } from '../test/support/overwritten-loans.ts';

export interface Run {
  readonly seed: number;
  readonly count: number;
  readonly protocol: 2 | 3;
  readonly onArrays?: boolean;
}

/** The runs whose answers are recorded. */
export const RECORDED: readonly Run[] = [
  { seed: 1, count: 1200, protocol: 2 },
  { seed: 2, count: 1200, protocol: 3 },
  { seed: 3, count: 700, protocol: 3, onArrays: true },
];

function pathOf({ protocol, onArrays = false }: Run): URL {
  return new URL(
    `../../redis-compat-tests/recorded/redis-8.8-${onArrays ? 'arrays-' : ''}resp${protocol}.txt`,
    import.meta.url,
  );
}

export function recordedLines(run: Run): string[] {
  return readFileSync(pathOf(run), 'utf8').trimEnd().split('\n');
}

const EVENTS = ' | events:';

/** Sends the commands of a run to the ports in turn. Returns a line for each: the command, its reply and its events. */
export async function transcriptOf(
  ports: readonly number[],
  { seed, count, protocol, onArrays = false }: Run,
): Promise<string[]> {
  const random = new SeededRandom(seed);
  const [fixed, draw] = onArrays ? [fixedArrayCommands(), drawArrayCommands] : [fixedCommands(), drawCommands];
  const commands = [...fixed];
  while (commands.length < count) for (const words of draw(random)) commands.push(words);
  const connections = await Promise.all(ports.map((port) => TestConnection.open(port)));
  const first = connections[0] as TestConnection;
  const listener = await TestConnection.open(ports[0] as number);
  try {
    await first.send('FLUSHALL');
    if (protocol === 3) for (const connection of connections) await connection.send('HELLO', '3');
    if (ports.length === 1) await first.send('CONFIG', 'SET', 'notify-keyspace-events', 'ETAoc');
    await listener.send('HELLO', '3');
    listener.write(Buffer.from('PSUBSCRIBE __*keyevent*\r\n'));
    await listener.send('PING');
    listener.pushes.length = 0;
    const lines: string[] = [];
    for (const [i, words] of commands.entries()) {
      // The fixed commands include transactions, which need one connection.
      const connection = i < fixed.length ? first : (connections[i % ports.length] as TestConnection);
      const reply = comparable(words, await connection.send(...words));
      await listener.send('PING');
      const events = listener.pushes.splice(0).map(eventText).join('');
      lines.push(`${words.map((word) => word || '""').join(' ')} => ${reply}${events && EVENTS + events}`);
    }
    return lines;
  } finally {
    for (const connection of [...connections, listener]) connection.close();
  }
}

function eventText(push: Tree): string {
  const [, , channel = '', key = ''] = 'items' in push ? push.items.map((item) => leafBytes(item).toString()) : [];
  return ` ${channel.slice(channel.indexOf(':') + 1)}(${key})`;
}

/** Fields of XINFO that describe Redis's memory, or hold only a time. */
const IGNORED = / ?"(?:radix-tree-keys|radix-tree-nodes|seen-time|idle)"(?: =>)? :-?\d+,?/g;

/** Of this time, only -1 for a consumer that has never been active can be compared. */
const INACTIVE = /(?<="inactive"(?: =>)? :)\d+/g;

const HOUR_MS = 3_600_000;

/** The reply as text, without what depends on the moment. */
function comparable(words: readonly string[], reply: Tree): string {
  const [name = '', second] = words;
  if (name === 'COMMAND') return aspect(reply, { how: second === 'INFO' ? 'command-info' : 'command-docs' });
  const text = show(reply);
  if (name === 'PTTL' || name === 'HPTTL') return text.replaceAll(/:(\d+)/g, (_, ms: string) => roughly(ms));
  if (name === 'XPENDING' || name === 'XREADGROUP' || name === 'EXEC') {
    return text.replaceAll(/(?<=["\]] ):(\d+)(?= :\d+\])/g, (_, ms: string) => roughly(ms));
  }
  if (name !== 'XINFO') return text;
  return text
    .replaceAll(IGNORED, '')
    .replaceAll(INACTIVE, 'time')
    .replaceAll(',}', '}')
    .replaceAll(/:\d{13}\b/g, ':time');
}

function roughly(ms: string): string {
  const hours = Math.round(Number(ms) / HOUR_MS);
  return hours > 100_000 ? ':years' : `:${hours}h`;
}

/** Describes the first line that differs, with the last commands on its keys; returns '' if none does. */
export function firstDifference(expected: readonly string[], got: readonly string[], hasEvents: boolean): string {
  const wanted = hasEvents ? expected : expected.map((line) => line.split(EVENTS)[0] as string);
  const at = got.findIndex((line, i) => line !== wanted[i]);
  if (at < 0) return got.length === wanted.length ? '' : 'the numbers of commands differ';
  const key = / [ashnf]\d? /.exec(got[at] as string)?.[0] ?? '';
  const before = wanted.slice(0, at).filter((line) => line.includes(key));
  return [...before.slice(-8), `redis:  ${wanted[at]}`, `kvorum: ${got[at]}`].join('\n');
}

const HELP = `node dist/redis-compat-tests/redis8.js --server PATH [options]
  --server PATH    redis-server 8.8
  --record         writes its answers to recorded/, for the tests
  --seed N         the first seed
  --seeds N        default 20
  --commands N     for each seed; default 5000
  --nodes N        against a cluster of N nodes (default 1)
`;

async function main(): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      options: {
        server: { type: 'string', default: 'redis-server' },
        record: { type: 'boolean', default: false },
        seed: { type: 'string', default: String(Date.now() % 1_000_000) },
        seeds: { type: 'string', default: '20' },
        commands: { type: 'string', default: '5000' },
        nodes: { type: 'string', default: '1' },
      },
    },
    ['seed', 'seeds', 'commands', 'nodes'],
  );
  const oracle = await startServer(values.server, ['--save', ''], {});
  try {
    if (values.record) {
      for (const run of RECORDED)
        writeFileSync(pathOf(run), `${(await transcriptOf([oracle.port], run)).join('\n')}\n`);
    } else
      await compareSeeds(
        oracle.port,
        Number(values.nodes),
        Number(values.seed),
        Number(values.seeds),
        Number(values.commands),
      );
  } finally {
    await oracle.stop();
  }
}

async function compareSeeds(oracle: number, nodes: number, first: number, seeds: number, count: number): Promise<void> {
  const subject = await startSubject(nodes);
  let failed = 0;
  try {
    for (let seed = first; seed < first + seeds; seed++) {
      const run: Run = { seed, count, protocol: seed % 2 === 0 ? 3 : 2, onArrays: seed % 3 === 0 };
      const [expected, got] = await Promise.all([transcriptOf([oracle], run), transcriptOf(subject.ports, run)]);
      const difference = firstDifference(expected, got, nodes === 1);
      if (difference === '') continue;
      failed++;
      console.log(`seed ${seed}:\n${difference}\n`);
    }
  } finally {
    await subject.stop();
  }
  console.log(`${seeds} seeds from ${first} on, ${count} commands each: ${failed} with a difference`);
  process.exitCode = failed === 0 ? 0 : 1;
}

export async function startSubject(nodes: number): Promise<{ ports: number[]; stop(): Promise<unknown> }> {
  const flags = ['--appendfsync', 'no', '--reported-redis-version', '8.8.0'];
  const started =
    nodes === 1
      ? await startKvorum({ environment: OVERWRITTEN_LOANS, flags })
      : await startCluster({ environment: OVERWRITTEN_LOANS, nodes, flags });
  const ports = 'nodes' in started ? started.nodes.map(({ port }) => port) : [started.port];
  return { ports, stop: () => started.stop() };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
