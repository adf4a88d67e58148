/**
 * What a command on a part of a string costs, by the size of the string, beside redis-server and Kvrocks.
 * redis-benchmark cannot draw offsets, so the clients are this file's own.
 */

import { randomBytes } from 'node:crypto';
import { connect } from 'node:net';

import { startCluster } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { cpuUs } from './process-cpu.ts';
import { startReference } from './reference.ts';
import { fixed, machine, markdownTable, median, rate } from './statistics.ts';
import { WHOLE_COMMANDS, WHOLE_HEADER, wholeRows } from './whole-strings.ts';

const HELP = `npm run bench -- large-strings [options]
  --sizes LIST     sizes of the strings in kB (default 1,1000,100000,500000)
  --only LIST      commands, of setbit,append,setrange,getrange,set,get (default all)
  --whole-size N   size in MB of the string for SET and GET (default 100)
  --whole-nodes LIST   sizes of Kvorum's cluster for SET and GET (default 1,3)
  --servers LIST   of kvorum,redis,kvrocks (default all)
  --seconds N      length of a round (default 0.5)
  --rounds N       rounds of each row (default 3)
  --clients N      connections, each with one command at a time (default 50)
  --nodes N        Kvorum is a cluster of N nodes (default 1)
  --flags WORDS    further flags for Kvorum, as in --flags='--string-piece-size 16kb'
${KVROCKS_HELP}
`;

/** Smaller strings come in numbers that have this many bytes together, so that APPEND leaves each one small. */
const LEAST_TOTAL_BYTES = 4_000_000;

/** If a single command takes Kvrocks longer, it is not put under load, which would take minutes to drain. */
const SLOW_MS = 20;

/** The bytes that a command writes or reads. */
const PART_BYTES = 16;

function below(limit: number): number {
  return Math.floor(Math.random() * limit);
}

function part(): string {
  return String(below(2 ** 32)).padStart(PART_BYTES, 'x');
}

/** The arguments after the key, for a string of this size. APPEND is last because it changes the size. */
const COMMANDS: Readonly<Record<string, (size: number) => readonly (string | number)[]>> = {
  getrange(size) {
    const start = below(size - PART_BYTES);
    return [start, start + PART_BYTES - 1];
  },
  setbit: (size) => [below(8 * size), below(2)],
  setrange: (size) => [below(size - PART_BYTES), part()],
  append: () => [part()],
};

interface Contender {
  readonly name: string;
  readonly nodes: readonly ServerProcess[];
}

interface Strings {
  readonly size: number;
  readonly count: number;
}

interface Round {
  readonly perSecond: number;
  readonly cpuUs: number;
}

/** Kvrocks has a type of its own for bitmaps, which is far faster than SETBIT on one of its strings. */
function prefixOf({ name }: Contender, command: string): string {
  return name === 'kvrocks' && command === 'setbit' ? 'bits' : 'string';
}

async function call({ nodes }: Contender, commands: readonly (readonly Word[])[]): Promise<void> {
  const client = await RawClient.connect({ port: (nodes[0] as ServerProcess).port });
  const replies = await client.pipeline(commands);
  await client.close();
  for (const reply of replies) if (reply instanceof RespError) throw new Error(reply.message);
}

async function fill(contender: Contender, { size, count }: Strings): Promise<void> {
  await call(contender, [['FLUSHALL']]);
  const value = randomBytes(size);
  await call(
    contender,
    Array.from({ length: count }, (_, i) => ['SET', `string:${i}`, value]),
  );
}

/** Sends one command at a time until the deadline, and at least one. Returns their number. */
function drive(port: number, draw: () => string, deadlineMs: number): Promise<number> {
  return new Promise((resolve, reject) => {
    let count = 0;
    // Each reply is so short that it arrives in one part.
    const callback = (length: number, reply: Uint8Array): boolean => {
      count++;
      if (reply[0] === 0x2d) socket.destroy(new Error(Buffer.from(reply.subarray(0, length)).toString()));
      else if (performance.now() < deadlineMs) socket.write(draw(), 'latin1');
      else socket.destroy();
      return true;
    };
    const socket = connect({ port, host: '127.0.0.1', noDelay: true, onread: { buffer: Buffer.alloc(256), callback } });
    socket.on('error', reject).on('close', () => resolve(count));
    socket.write(draw(), 'latin1');
  });
}

async function round(
  contender: Contender,
  command: string,
  { size, count }: Strings,
  { clients, ms }: { readonly clients: number; readonly ms: number },
): Promise<Round> {
  const { nodes } = contender;
  const prefix = prefixOf(contender, command);
  const draw = (): string => {
    const words = [command, `${prefix}:${below(count)}`, ...(COMMANDS[command]?.(size) ?? [])];
    let text = `*${words.length}\r\n`;
    for (const word of words) text += `$${String(word).length}\r\n${word}\r\n`;
    return text;
  };
  const usedUs = (): number => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const [startUs, startMs] = [usedUs(), performance.now()];
  const ports = Array.from({ length: clients }, (_, i) => (nodes[i % nodes.length] as ServerProcess).port);
  const counts = await Promise.all(ports.map((port) => drive(port, draw, startMs + ms)));
  const done = counts.reduce((sum, each) => sum + each, 0);
  return { perSecond: (1000 * done) / (performance.now() - startMs), cpuUs: (usedUs() - startUs) / done };
}

/** Returns each contender's median round. */
async function measure(
  contenders: readonly Contender[],
  command: string,
  strings: Strings,
  load: { readonly clients: number; readonly ms: number; readonly rounds: number },
): Promise<Round[]> {
  const samples: Round[][] = [];
  const fast: number[] = [];
  for (const [i, contender] of contenders.entries()) {
    const probe = await round(contender, command, strings, { clients: 1, ms: 5 * SLOW_MS });
    const isSlow = contender.name === 'kvrocks' && probe.perSecond < 1000 / SLOW_MS;
    samples.push(isSlow ? [probe] : []);
    if (isSlow) continue;
    fast.push(i);
    // This round warms up compilers and caches.
    await round(contender, command, strings, load);
  }
  for (let left = load.rounds; left > 0; left--) {
    for (const i of fast) samples[i]?.push(await round(contenders[i] as Contender, command, strings, load));
  }
  return samples.map((rounds) => ({
    perSecond: median(rounds.map(({ perSecond }) => perSecond)),
    cpuUs: median(rounds.map((each) => each.cpuUs)),
  }));
}

async function start(name: string, nodes: number, extra: readonly string[]): Promise<readonly ServerProcess[]> {
  const flags = ['--appendfsync', 'everysec'];
  if (name === 'redis') return [await startReference(flags, undefined)];
  if (name === 'kvrocks') return [await startKvrocks()];
  if (name !== 'kvorum') refuse(`no such server: ${name}`);
  if (nodes === 1) return [await startKvorum({ flags: [...flags, ...extra] })];
  return (await startCluster({ nodes, flags: [...flags, ...extra] })).nodes;
}

interface Setup {
  readonly servers: readonly string[];
  readonly flags: readonly string[];
}

async function partsTable(
  { servers, flags }: Setup,
  { commands, sizes, nodeCount }: { commands: readonly string[]; sizes: readonly number[]; nodeCount: number },
  load: Parameters<typeof measure>[3],
): Promise<string> {
  const contenders: Contender[] = [];
  const rows: string[][] = [];
  try {
    for (const name of servers) {
      if (name === 'kvrocks' && !hasKvrocks()) continue;
      contenders.push({ name, nodes: await start(name, nodeCount, flags) });
    }
    const placeOf = (name: string): number => contenders.findIndex((each) => each.name === name);
    for (const kilobytes of sizes) {
      const size = 1000 * kilobytes;
      const strings = { size, count: size < LEAST_TOTAL_BYTES / 100 ? Math.ceil(LEAST_TOTAL_BYTES / size) : 1 };
      for (const contender of contenders) await fill(contender, strings);
      for (const command of commands) {
        const results = await measure(contenders, command, strings, load);
        const rateOf = (name: string): number => results[placeOf(name)]?.perSecond ?? Number.NaN;
        rows.push([
          command.toUpperCase(),
          kilobytes < 1000 ? `${kilobytes} kB` : `${kilobytes / 1000} MB`,
          ...results.flatMap((result) => [rate(result.perSecond), fixed(result.cpuUs, 0)]),
          fixed(rateOf('kvorum') / rateOf('redis'), 2),
        ]);
      }
    }
  } finally {
    await Promise.all(contenders.flatMap(({ nodes }) => nodes.map((node) => node.stop())));
  }
  const header = ['', 'size', ...contenders.flatMap(({ name }) => [`${name} op/s`, 'CPU µs']), 'of Redis'];
  const byCommand = rows.toSorted(([a = ''], [b = '']) => a.localeCompare(b));
  return markdownTable(header, byCommand);
}

/** Each server is started for its rows alone, so that its growth is that of a new process. */
async function wholeTable(
  { servers, flags }: Setup,
  nodeCounts: readonly number[],
  load: Parameters<typeof wholeRows>[2],
): Promise<string> {
  const rows: string[][] = [];
  for (const name of servers) {
    if (name === 'kvrocks' && !hasKvrocks()) continue;
    for (const count of name === 'kvorum' ? nodeCounts : [1]) {
      const nodes = await start(name, count, flags);
      try {
        rows.push(...(await wholeRows(count === 1 ? name : `${name}, ${count} nodes`, nodes, load)));
      } finally {
        await Promise.all(nodes.map((node) => node.stop()));
      }
    }
  }
  return markdownTable(WHOLE_HEADER, rows);
}

export async function run(args: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      args,
      options: {
        sizes: { type: 'string', default: '1,1000,100000,500000' },
        only: { type: 'string', default: [...Object.keys(COMMANDS), ...WHOLE_COMMANDS].join(',') },
        'whole-size': { type: 'string', default: '100' },
        'whole-nodes': { type: 'string', default: '1,3' },
        servers: { type: 'string', default: 'kvorum,redis,kvrocks' },
        seconds: { type: 'string', default: '0.5' },
        rounds: { type: 'string', default: '3' },
        clients: { type: 'string', default: '50' },
        nodes: { type: 'string', default: '1' },
        flags: { type: 'string', default: '' },
      },
    },
    ['seconds', 'rounds', 'clients', 'nodes', 'whole-size'],
  );
  const load = { clients: Number(values.clients), ms: 1000 * Number(values.seconds), rounds: Number(values.rounds) };
  const commands = Object.keys(COMMANDS).filter((command) => values.only.split(',').includes(command));
  const flags = values.flags.split(' ').filter((word) => word !== '');
  const setup = { servers: values.servers.split(','), flags };
  console.log(await machine());
  if (commands.length > 0) {
    const parts = { commands, sizes: values.sizes.split(',').map(Number), nodeCount: Number(values.nodes) };
    console.log(`\n${await partsTable(setup, parts, load)}`);
  }
  if (WHOLE_COMMANDS.some((command) => values.only.split(',').includes(command))) {
    const whole = { size: 1e6 * Number(values['whole-size']), rounds: load.rounds };
    console.log(`\n${await wholeTable(setup, values['whole-nodes'].split(',').map(Number), whole)}`);
  }
}
