/** `npm run suite -- budget`: expensive requests neither end a server with a small heap nor keep its other clients waiting. */

import { INTERNAL_ERROR } from '../../src/dispatch/handler-faults.ts';
import { PROBE_FLAGS } from '../bench/ticks-seen.ts';
import { Prng } from '../sim/prng.ts';
import { startNodes } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { type Command, caseOf, KINDS } from './cases.ts';
import { errorIn, measure, send } from './measure.ts';

const HELP = `npm run suite -- budget [options]

Sends seeded, legal but expensive requests to a real server. Exits with 1 if the server ends, if it reports a bug, or if
one tick of its event loop uses too much processor time. Each case runs once, and its line begins with its seed.

  --seed N      the first seed (default: a random one)
  --seeds N     the number of cases (120)
  --kind KIND   only ${KINDS.join(', ')} (default: chosen by the seed)
  --within HOW  send each request within multi or a script
  --nodes N     the size of the cluster; the node that gets the requests is measured (1)
  --heap MIB    the heap of each server (256)
  --size N      the most values in a document (1900000)
  --wait MS     the processor time of every tick must be below this (100)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
      seeds: { type: 'string', default: '120' },
      kind: { type: 'string' },
      within: { type: 'string' },
      nodes: { type: 'string', default: '1' },
      heap: { type: 'string', default: '256' },
      size: { type: 'string', default: '1900000' },
      wait: { type: 'string', default: '100' },
    },
  },
  ['seed', 'seeds', 'nodes', 'heap', 'size', 'wait'],
);

// An orderly exit also ends the servers.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

const kinds = KINDS.filter((kind) => (values.kind ?? kind) === kind);
if (kinds.length === 0 || !['multi', 'script', undefined].includes(values.within)) {
  console.error(HELP);
  process.exit(2);
}

async function start(): Promise<readonly ServerProcess[]> {
  const options = { nodeFlags: [`--max-old-space-size=${values.heap}`, ...PROBE_FLAGS] };
  const count = Number(values.nodes);
  return (await startNodes({ nodes: count, ...options })).nodes;
}

async function stop(servers: readonly ServerProcess[]): Promise<void> {
  for (const server of servers) {
    await server.kill();
    server.removeDirectory();
  }
}

function wrapped(command: Command): Command[] {
  if (values.within === 'multi') return [['MULTI'], command, ['EXEC']];
  const isScript = values.within === 'script' && command[0] !== 'EVAL';
  return [isScript ? ['EVAL', 'return redis.call(unpack(ARGV))', '0', ...command] : command];
}

const first = Number(values.seed);
console.log(`seed ${first}`);
let nodes = await start();
let failures = 0;
let longestMs = 0;
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const random = new Prng(seed);
  const { name, setup, command, mayBlock } = caseOf(kinds[seed % kinds.length] ?? 'json', random, Number(values.size));
  const label = `${name}: ${command
    .map((word) => word.slice(0, 30))
    .join(' ')
    .replaceAll(/\s+/g, ' ')
    .slice(0, 110)}`;
  const server = nodes[0] as ServerProcess;
  try {
    const startMs = performance.now();
    const prepared = await measure(server, setup);
    const { replies, tickMs } = await measure(server, wrapped(command));
    const errors = [errorIn(prepared.replies), errorIn(replies)].filter((error) => error !== undefined);
    const worstMs = Math.max(prepared.tickMs, mayBlock === true ? 0 : tickMs);
    const verdict = worstMs < Number(values.wait) && !errors.includes(INTERNAL_ERROR) ? 'ok' : 'FAILED';
    longestMs = Math.max(longestMs, worstMs);
    if (verdict === 'FAILED') failures++;
    const times = `ticks of ${prepared.tickMs}, ${tickMs} ms in ${((performance.now() - startMs) / 1000).toFixed(1)} s`;
    console.log(`${seed} ${verdict} ${times}  ${label}${errors[0] ? `  => ${errors[0].slice(0, 70)}` : ''}`);
    await send(server, [['FLUSHALL']]);
    if (!nodes.every(({ running }) => running)) throw new Error('a node has ended');
  } catch (error) {
    failures++;
    console.log(
      `${seed} FAILED ${String(error)}  ${label}\n${nodes.map(({ output }) => output.slice(-1500)).join('\n')}`,
    );
    await stop(nodes);
    nodes = await start();
  }
}
await stop(nodes);
console.log(`${values.seeds} cases from seed ${first}: ${failures} failed; the longest tick took ${longestMs} ms`);
if (failures > 0) process.exitCode = 1;
