/**
 * Used collections: what one step of an application costs after more and more past changes (aged-patterns.ts), beside
 * redis-server and Kvrocks. One client sends the commands of each step, and waits for every reply.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { type Commands, type Pattern, PATTERNS } from './aged-patterns.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { BESIDE_HELP, referenceText, startReference } from './reference.ts';
import { fixed, machine, markdownTable, rate } from './statistics.ts';

const HELP = `npm run bench -- aged [options]
  --changes LIST   numbers of past changes, ascending (default 1000,100000,1000000)
  --steps N        steps that are measured at each number; fewer if they take more than half a second (default 1000)
  --only LIST      patterns, by their first word, as hash,limiter (default all)
  --servers LIST   of kvorum,redis,kvrocks (default all)
  --nodes N        nodes of Kvorum; the client uses the first, and CPU is summed over all (default 1)
${BESIDE_HELP}
${KVROCKS_HELP}
`;

/** Changes that one round of commands makes while a key is aged. */
const AGED_AT_ONCE = 100;

const MEASURED_MS = 500;

/** Steps on another key before anything is measured, so that Node has compiled the code. */
const WARM_UP_STEPS = 3000;

/** A server has finished its flushes and compactions once it uses less than a tenth of a core. */
const QUIET_CHECK_MS = 50;
const QUIET_WITHIN_MS = 5000;

interface Contender {
  readonly name: string;
  readonly servers: readonly ServerProcess[];
}

interface Cost {
  /** The first step after the changes, which is not part of the other figures. */
  readonly firstMs: number;
  readonly perSecond: number;
  readonly cpuUs: number;
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      changes: { type: 'string', default: '1000,100000,1000000' },
      steps: { type: 'string', default: '1000' },
      only: { type: 'string', default: '' },
      servers: { type: 'string', default: 'kvorum,redis,kvrocks' },
      nodes: { type: 'string', default: '1' },
      beside: { type: 'string' },
    },
  });
  const ages = values.changes.split(',').map(Number);
  const only = values.only.split(',');
  const patterns = PATTERNS.filter(({ name }) => only.some((word) => name.startsWith(word)));
  const names = values.servers.split(',').filter((name) => name !== 'kvrocks' || hasKvrocks());
  console.log(`${await machine()}; ${referenceText(values.beside)}; ${values.nodes} node(s)\n`);
  const started: { stop(): Promise<unknown> }[] = [];
  const rows: string[][] = [];
  try {
    const contenders: Contender[] = [];
    for (const name of names) contenders.push(await start(name, Number(values.nodes), values.beside, started));
    for (const pattern of patterns) {
      const costs: Cost[][] = [];
      for (const contender of contenders) costs.push(await measure(contender, pattern, ages, Number(values.steps)));
      const added = ages.map((age, at) => [pattern.name, age.toLocaleString('en'), ...cellsOf(costs, at)]);
      for (const row of added) console.error(row.join('  '));
      rows.push(...added);
    }
  } finally {
    await Promise.all(started.map((server) => server.stop()));
  }
  const peers = names.slice(1).flatMap((name) => [`${name} CPU µs`, `rate to ${name}`]);
  const header = ['pattern', 'changes', 'CPU µs', 'growth', 'first step ms', 'steps/s', ...peers];
  console.log(markdownTable(header, rows));
  console.log(`\nFigures are of ${names[0]}, and for one step. Growth is its CPU over that at the fewest changes.`);
}

async function start(
  name: string,
  nodes: number,
  beside: string | undefined,
  started: { stop(): Promise<unknown> }[],
): Promise<Contender> {
  const flags = ['--appendfsync', 'everysec'];
  if (name === 'kvorum' && nodes > 1) {
    const cluster = await startCluster({ nodes, flags });
    started.push(cluster);
    return { name, servers: cluster.nodes };
  }
  const starts: Record<string, () => Promise<ServerProcess>> = {
    kvorum: () => startKvorum({ flags }),
    redis: () => startReference(flags, beside),
    kvrocks: startKvrocks,
  };
  const server = await starts[name]?.();
  if (server === undefined) throw new Error(`no such server: ${name}`);
  started.push(server);
  return { name, servers: [server] };
}

function cellsOf(costs: readonly (readonly Cost[])[], at: number): string[] {
  const [own, ...peers] = costs.map((ofServer) => ofServer[at]) as [Cost, ...Cost[]];
  return [
    fixed(own.cpuUs, 0),
    fixed(own.cpuUs / (costs[0]?.[0]?.cpuUs ?? Number.NaN), 2),
    fixed(own.firstMs, 1),
    rate(own.perSecond),
    ...peers.flatMap((peer) => [fixed(peer.cpuUs, 0), fixed(own.perSecond / peer.perSecond, 2)]),
  ];
}

async function measure(
  contender: Contender,
  pattern: Pattern,
  ages: readonly number[],
  steps: number,
): Promise<Cost[]> {
  const { servers } = contender;
  const client = await RawClient.connect({ port: (servers[0] as ServerProcess).port, bulk: 'buffer' });
  const check = (reply: RespValue): void => {
    if (reply instanceof RespError) throw new Error(`${contender.name}, ${pattern.name}: ${reply.message}`);
  };
  const together = async (commands: Commands): Promise<void> => (await client.pipeline(commands)).forEach(check);
  /** Runs steps from number `first` on, and returns how many it ran. */
  const runSteps = async (key: string, first: number, most: number): Promise<number> => {
    const endMs = performance.now() + MEASURED_MS;
    let count = 0;
    for (; count < most && performance.now() < endMs; count++) {
      for (const command of pattern.step(key, first + count)) check(await client.call(...command));
    }
    return count;
  };
  const key = pattern.name.replaceAll(/\W+/g, '-');
  await together(pattern.fill(`warm-${key}`));
  for (let i = 0; i < WARM_UP_STEPS && contender.name === 'kvorum';)
    i += await runSteps(`warm-${key}`, i, WARM_UP_STEPS - i);

  await together(pattern.fill(key));
  const costs: Cost[] = [];
  let changes = 0;
  for (const age of ages) {
    while (changes < age) {
      const to = Math.min(age, changes + AGED_AT_ONCE);
      await together(pattern.age(key, changes, to));
      changes = to;
    }
    await becomeQuiet(servers);
    const firstStartMs = performance.now();
    changes += await runSteps(key, changes, 1);
    const [cpuBefore, startMs] = [usedUs(servers), performance.now()];
    const count = await runSteps(key, changes, steps);
    const perSecond = (count * 1000) / (performance.now() - startMs);
    costs.push({ firstMs: startMs - firstStartMs, perSecond, cpuUs: (usedUs(servers) - cpuBefore) / count });
    changes += count;
  }
  await client.close();
  return costs;
}

async function becomeQuiet(servers: readonly ServerProcess[]): Promise<void> {
  for (let waitedMs = 0; waitedMs < QUIET_WITHIN_MS; waitedMs += QUIET_CHECK_MS) {
    const before = usedUs(servers);
    await sleep(QUIET_CHECK_MS);
    if (usedUs(servers) - before < QUIET_CHECK_MS * 100) return;
  }
}

/** CPU time of all their threads. The scheduler's figure is exact, whereas /proc/PID/stat counts in steps of 10 ms. */
function usedUs(servers: readonly ServerProcess[]): number {
  let nanoseconds = 0;
  for (const { pid } of servers) {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      nanoseconds += Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1'), 10);
    }
  }
  return nanoseconds / 1000;
}
