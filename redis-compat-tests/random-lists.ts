/**
 * Random commands on large lists, with every reply compared to that of redis-server. The commands run in a pipeline, in
 * MULTI and in scripts.
 *
 *     npm run suite -- random-lists [--seed N] [--steps 3000] [--nodes 3] [--size 3000]
 */

import { fileURLToPath } from 'node:url';
import { inspect, isDeepStrictEqual } from 'node:util';

import { ListSession, type Words } from '../test/commands/list-sessions.ts';
import { SeededRandom } from '../test/crash/seeded-random.ts';
import { type ClusterProcess, startNodes } from '../test/support/cluster-process.ts';
import { commandLine } from '../test/support/command-line.ts';
import { OVERWRITTEN_LOANS } from '../test/support/overwritten-loans.ts';
import { RawClient } from '../test/support/raw-client.ts';
import { startRedis } from '../test/support/redis-process.ts';

export interface ListRun {
  readonly seed: number;
  readonly steps: number;
  readonly nodes: number;
  readonly size: number;
}

const KEYS = ['a', 'b'];

/** In a cluster, a node is down for so many steps, and then all are up for as many. */
const OUTAGE_STEPS = 60;

/** Redis adds the script's name to errors, so they are left out. */
const CALLS = `local replies = {}
  for i, words in ipairs(cjson.decode(ARGV[1])) do
    local reply = redis.pcall(unpack(words))
    replies[i] = not (type(reply) == 'table' and reply.err) and reply
  end
  return replies`;

/** Returns a description of the first difference, or undefined if there is none. */
export async function compareLists(run: ListRun): Promise<string | undefined> {
  // With so little memory, many elements are read from SSTables.
  const flags = '--memtable-size 1mb --block-cache-size 1mb --appendfsync no --emulate-standalone yes'.split(' ');
  const redis = await startRedis();
  try {
    const subject = await startNodes({ environment: OVERWRITTEN_LOANS, nodes: run.nodes, flags });
    try {
      return await firstDifference(run, await RawClient.connect({ port: redis.port }), subject);
    } finally {
      await subject.destroy();
    }
  } finally {
    await redis.stop();
  }
}

function wrapped(random: SeededRandom, key: string, commands: Words[]): Words[] {
  const other = random.pick(KEYS);
  if (random.below(100) === 0)
    return [
      random.pick<Words>([
        ['COPY', key, other, 'REPLACE'],
        ['RENAME', key, other],
      ]),
    ];
  return random.pick<Words[]>([
    commands,
    [['MULTI'], ...commands, ['LLEN', other], ['EXEC']],
    [['EVAL', CALLS, '1', key, JSON.stringify(commands)]],
  ]);
}

async function firstDifference(
  { seed, steps, size, nodes }: ListRun,
  oracle: RawClient,
  subject: ClusterProcess,
): Promise<string | undefined> {
  const random = new SeededRandom(seed);
  const session = new ListSession(random, size);
  const connect = (index: number): Promise<RawClient> => RawClient.connect({ port: subject.node(index).port });
  const clients = await Promise.all(subject.nodes.map((_, index) => connect(index)));
  let down: number | undefined;
  for (let step = 0; step < steps; step++) {
    if (nodes >= 3 && step % OUTAGE_STEPS === OUTAGE_STEPS - 1) {
      if (down === undefined) await subject.node((down = random.below(nodes))).kill();
      else {
        await subject.restart(down);
        await subject.settle(nodes);
        [clients[down], down] = [await connect(down), undefined];
      }
    }
    const key = random.pick(KEYS);
    const items = (await oracle.call('LRANGE', key, 0, -1)) as string[];
    const commands = wrapped(random, key, session.next(key, items));
    if (step % 10 === 9) commands.push(['LRANGE', key, '0', '-1']);
    const client = random.pick(clients.filter((_, index) => index !== down));
    const [expected, got] = await Promise.all([oracle.pipeline(commands), client.pipeline(commands)]);
    if (isDeepStrictEqual(got, expected)) continue;
    return `seed ${seed}, step ${step}: ${inspect({ commands, redis: expected, kvorum: got }, { depth: 4 })}`;
  }
  return undefined;
}

const HELP = `npm run suite -- random-lists [options]
  --seed N         draws the same commands again
  --steps N        each is a few commands (default 3000)
  --nodes N        against a cluster of N nodes (default 1)
  --size N         about how many elements a list has (default 3000)
`;

async function main(): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      options: {
        seed: { type: 'string', default: String(Date.now() % 1_000_000) },
        steps: { type: 'string', default: '3000' },
        nodes: { type: 'string', default: '1' },
        size: { type: 'string', default: '3000' },
      },
    },
    ['seed', 'steps', 'nodes', 'size'],
  );
  console.log(`seed ${values.seed}`);
  const difference = await compareLists({
    seed: Number(values.seed),
    steps: Number(values.steps),
    nodes: Number(values.nodes),
    size: Number(values.size),
  });
  console.log(difference ?? `${values.steps} steps, no difference`);
  process.exitCode = difference === undefined ? 0 : 1;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
