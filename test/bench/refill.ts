/**
 * How fast new replicas are filled. One node is loaded and grows to three, or to `--nodes`. Then a node is killed and replaced by
 * an empty one, first without a limit and then with one. A client of two old nodes reads and writes meanwhile, and checks the values.
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

import { ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { cpuUs, takePeakResidentBytes } from './process-cpu.ts';
import { fixed, machine, markdownTable, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- refill [options]
  --megabytes N    size of the keys and values, in units of 10^6 bytes (default 2000)
  --bytes N        size of a value (default 1000)
  --fields N       store the values in hashes with this many fields (default 0: in strings)
  --limit N        the limit of the row "limited", in MB a second (default 25)
  --nodes N        the size to which the cluster grows, at least 3 (default 3)
  --only LIST      of grow,refill,join,remove,limited (default grow,refill,limited); the cluster grows in any case.
                   join adds one more node, and remove restores the copies of a killed node on the others
  --main MAIN      measures this build of Kvorum, for example a release
  --budget SIZE    the memory-budget of every node, such as 256mb (default: that of the server)
  --ingest SIZE    the ingest-min-size of every node; with 0, all rows go through the WAL
`;

const MB = 1e6;
const REPLICAS = 3;
const KEY_BYTES = 16;
const LOAD_BATCH_BYTES = 256 * 1024;
const LOAD_CONNECTIONS = 4;
const POLL_MS = 100;
const CLIENT_PAUSE_MS = 2;
const STEER_TRIES = 50;
const WAIT_MS = 20 * 60_000;

/** Values are slices of random bytes, so they do not compress and can be derived from their number. */
class Dataset {
  readonly values: number;
  readonly keys: number;
  readonly valueBytes: number;
  private readonly fields: number;
  private readonly pool: Buffer;

  constructor(megabytes: number, valueBytes: number, fields: number) {
    this.values = Math.ceil((megabytes * MB) / (KEY_BYTES + valueBytes));
    this.keys = Math.ceil(this.values / Math.max(1, fields));
    this.valueBytes = valueBytes;
    this.fields = fields;
    this.pool = randomBytes(16 * MB + valueBytes);
  }

  valueOf(i: number): Buffer {
    const start = (i * 7_919) % (16 * MB);
    return this.pool.subarray(start, start + this.valueBytes);
  }

  read(i: number): string[] {
    return [this.fields === 0 ? 'GET' : 'HGET', ...this.placeOf(i)];
  }

  write(i: number): (string | Buffer)[] {
    return [this.fields === 0 ? 'SET' : 'HSET', ...this.placeOf(i), this.valueOf(i)];
  }

  private placeOf(i: number): string[] {
    const name = (n: number): string => `key:${String(n).padStart(KEY_BYTES - 4, '0')}`;
    return this.fields === 0 ? [name(i)] : [name(Math.floor(i / this.fields)), name(i)];
  }
}

async function load({ port }: ServerProcess, data: Dataset): Promise<void> {
  const batch = Math.ceil(LOAD_BATCH_BYTES / (KEY_BYTES + data.valueBytes));
  let next = 0;
  const work = async (): Promise<void> => {
    const client = await RawClient.connect({ port });
    while (next < data.values) {
      const from = next;
      next = Math.min(data.values, from + batch);
      const replies = await client.pipeline(Array.from({ length: next - from }, (_, i) => data.write(from + i)));
      const error = replies.find((reply) => reply instanceof RespError);
      if (error !== undefined) throw new Error(`failed to load the keys: ${error.message}`);
    }
    await client.close();
  };
  await Promise.all(Array.from({ length: LOAD_CONNECTIONS }, work));
}

async function ask({ port }: ServerProcess, ...words: string[]): Promise<RespValue> {
  const client = await RawClient.connect({ port });
  const reply = await client.call(...words);
  await client.close();
  return reply;
}

async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  const deadlineMs = performance.now() + WAIT_MS;
  while (!(await isSo())) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting until ${what}`);
    await sleep(POLL_MS);
  }
}

/** Repeats the command for a while, since the cluster may still be busy with an earlier change. */
async function steer(node: ServerProcess, ...words: string[]): Promise<void> {
  for (let tries = 1; ; tries++) {
    const reply = await ask(node, ...words);
    if (!(reply instanceof RespError)) return;
    if (tries === STEER_TRIES) throw new Error(`${words.join(' ')}: ${reply.message}`);
    await sleep(POLL_MS);
  }
}

async function statusOf(node: ServerProcess, field: string): Promise<string> {
  const reply = await ask(node, 'KV.REBALANCE', 'STATUS');
  const words = Array.isArray(reply) ? reply.map(String) : [];
  return words[words.indexOf(field) + 1] ?? '';
}

async function infoOf(node: ServerProcess, field: string): Promise<number> {
  return Number(new RegExp(`^${field}(\\d+)`, 'm').exec(String(await ask(node, 'INFO', 'everything')))?.[1] ?? 0);
}

async function untilCompacted(nodes: readonly ServerProcess[]): Promise<void> {
  for (const node of nodes)
    await until('compaction ends', async () => (await infoOf(node, 'compaction_running:')) === 0);
}

/** Starts a client at each node that makes four reads for each write. The returned function stops them. */
function startClients(nodes: readonly ServerProcess[], data: Dataset): () => Promise<string[]> {
  const latencies: number[] = [];
  const state = { errors: 0, isOver: false };
  const running = nodes.map(async ({ port }) => {
    const client = await RawClient.connect({ port, bulk: 'buffer' });
    while (!state.isOver) {
      const i = Math.floor(Math.random() * data.values);
      const isRead = Math.random() < 0.8;
      const beganMs = performance.now();
      const reply = await client.call(...(isRead ? data.read(i) : data.write(i)));
      latencies.push(performance.now() - beganMs);
      const isWrong = isRead && !(reply instanceof Buffer && reply.equals(data.valueOf(i)));
      if (isWrong || reply instanceof RespError) state.errors++;
      await sleep(CLIENT_PAUSE_MS);
    }
    await client.close();
  });
  return async () => {
    state.isOver = true;
    await Promise.all(running);
    latencies.sort((a, b) => a - b);
    return [`${state.errors} of ${whole(latencies.length)}`, fixed(quantile(latencies, 0.99), 1)];
  };
}

const HEADER = [
  '',
  'MB',
  's',
  'MB/s',
  'MB ingested',
  'CPU ms per MB: new / old nodes',
  'peak MB of a new node',
  'errors',
  'p99 ms',
];

/** Resumes a paused rebalance that fills the nodes `added`, and returns the cells of a row after its name. */
async function measure(
  old: readonly ServerProcess[],
  added: readonly ServerProcess[],
  data: Dataset,
): Promise<string[]> {
  const via = old[0] as ServerProcess;
  const cpuMs = (nodes: readonly ServerProcess[]): number => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0) / 1000;
  await untilCompacted(old);
  await until('the moves are planned', async () => (await statusOf(via, 'state')) === 'paused');
  const stopClients = startClients(old.slice(0, 2), data);
  const [addedBefore, oldBefore, beganMs] = [cpuMs(added), cpuMs(old), performance.now()];
  await steer(via, 'KV.REBALANCE', 'RESUME');
  await until('the cluster is balanced', async () => (await statusOf(via, 'state')) === 'idle');
  const seconds = (performance.now() - beganMs) / 1000;
  const clients = await stopClients();
  const moved = Number(await statusOf(via, 'bytes-moved')) / MB;
  let ingested = 0;
  for (const node of added) {
    ingested += (await infoOf(node, 'ingested_bytes:')) / MB;
    const isWhole = old.length + added.length <= REPLICAS;
    const keys = isWhole ? await infoOf(node, 'db0:keys=') : Number(await ask(node, 'DBSIZE'));
    if (keys !== data.keys) throw new Error(`a new node has ${keys} of ${data.keys} keys`);
  }
  await untilCompacted(added);
  const cpu = `${fixed((cpuMs(added) - addedBefore) / moved, 1)} / ${fixed((cpuMs(old) - oldBefore) / moved, 1)}`;
  const peak = Math.max(...added.map(({ pid }) => takePeakResidentBytes(pid)), 0) / MB;
  return [whole(moved), fixed(seconds, 1), fixed(moved / seconds, 1), whole(ingested), cpu, whole(peak), ...clients];
}

async function join(cluster: ClusterProcess, flags: readonly string[]): Promise<ServerProcess> {
  const via = cluster.node(0);
  const members = async (): Promise<string> =>
    /cluster_known_nodes:\d+/.exec(String(await ask(via, 'CLUSTER', 'INFO')))?.[0] ?? '';
  const before = await members();
  const node = await cluster.add(flags);
  await until('the node has joined', async () => (await members()) !== before);
  return node;
}

/** Takes the steps of `kvorum cluster replace` for the last node, after killing it. Without `flags` it is only removed. */
async function replace(
  cluster: ClusterProcess,
  flags: readonly string[] | undefined,
  data: Dataset,
): Promise<string[]> {
  const via = cluster.node(0);
  const lost = cluster.nodes.pop() as ServerProcess;
  const id = String(await ask(lost, 'CLUSTER', 'MYID'));
  await steer(via, 'KV.REBALANCE', 'PAUSE');
  await lost.kill();
  await lost.stop();
  const old = [...cluster.nodes];
  const added = flags === undefined ? [] : [await join(cluster, flags)];
  await steer(via, 'KV.REBALANCE', 'APPLY', 'WEIGHT', id, '0');
  const cells = await measure(old, added, data);
  await steer(via, 'CLUSTER', 'FORGET', id);
  return cells;
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      args: words,
      options: {
        megabytes: { type: 'string', default: '2000' },
        bytes: { type: 'string', default: '1000' },
        fields: { type: 'string', default: '0' },
        limit: { type: 'string', default: '25' },
        nodes: { type: 'string', default: '3' },
        main: { type: 'string' },
        only: { type: 'string', default: 'grow,refill,limited' },
        budget: { type: 'string' },
        ingest: { type: 'string' },
      },
    },
    ['megabytes', 'bytes', 'fields', 'limit', 'nodes'],
  );
  const nodes = Number(values.nodes);
  if (nodes < REPLICAS) refuse(`--nodes is at least ${REPLICAS}`);
  const data = new Dataset(Number(values.megabytes), Number(values.bytes), Number(values.fields));
  const wanted = values.only.split(',');
  if (wanted.includes('remove') && nodes + Number(wanted.includes('join')) === REPLICAS)
    refuse(`remove needs more than ${REPLICAS} nodes`);
  const flags = values.budget === undefined ? [] : ['--memory-budget', values.budget];
  if (values.ingest !== undefined) flags.push('--ingest-min-size', values.ingest);
  console.log(
    `${await machine()}\n${whole(data.values)} values of ${data.valueBytes} bytes in ${whole(data.keys)} keys\n`,
  );
  const cluster = await startCluster({ nodes: 1, main: values.main, each: (i) => (i === 0 ? { flags } : {}) });
  const rows: string[][] = [];
  try {
    const first = cluster.node(0);
    await load(first, data);
    await steer(first, 'KV.REBALANCE', 'PAUSE');
    while (cluster.nodes.length < nodes) await join(cluster, flags);
    const grown = await measure([first], cluster.nodes.slice(1), data);
    if (wanted.includes('grow')) rows.push([`from one node to ${nodes}`, ...grown]);
    if (wanted.includes('refill')) rows.push(['refill', ...(await replace(cluster, flags, data))]);
    if (wanted.includes('join')) {
      await steer(first, 'KV.REBALANCE', 'PAUSE');
      const old = [...cluster.nodes];
      rows.push(['one more node', ...(await measure(old, [await join(cluster, flags)], data))]);
    }
    if (wanted.includes('remove')) {
      rows.push(['a killed node is removed', ...(await replace(cluster, undefined, data))]);
    }
    if (wanted.includes('limited')) {
      await steer(first, 'KV.REBALANCE', 'LIMIT', String(Number(values.limit) * MB));
      rows.push([`refill at ${values.limit} MB/s`, ...(await replace(cluster, flags, data))]);
    }
  } finally {
    console.log(markdownTable(HEADER, rows));
    await cluster.stop();
  }
}
