/**
 * `npm run suite -- replace [options]`: a node and its data are lost, again and again, under a steady load of writes; each time
 * a new node takes its place. Then, when the nodes say that no row is left to copy, every replica must hold the last
 * acknowledged value of every key: each node is read at level `one`, which answers from its own copy and repairs nothing.
 */

import { rmSync } from 'node:fs';
import { SeededRandom } from '../crash/seeded-random.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { eventually } from '../support/until.ts';
import { ask } from '../migration/replication-support.ts';

const HELP = `npm run suite -- replace [options]
  --times N        nodes replaced, one after the other (default 5)
  --keys N         keys (default 100000)
  --rate N         writes a second meanwhile (default 1000)
  --bytes N        length of a value at least (default 100)
  --nodes N        nodes (default 3)
  --seed N         repeats the choices (not the timing)
  --appendfsync P  default everysec
`;

const TICK_MS = 10;

/** Keys written or read at a time. */
const CHUNK = 1_000;

/** Wrong keys of a node that are told one by one. */
const SHOWN = 5;

/** After this a new node counts as one that never gets everything. */
const GIVE_UP_MS = 600_000;

const { values } = commandLine(
  HELP,
  {
    options: {
      times: { type: 'string', default: '5' },
      keys: { type: 'string', default: '100000' },
      rate: { type: 'string', default: '1000' },
      bytes: { type: 'string', default: '100' },
      nodes: { type: 'string', default: '3' },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
      appendfsync: { type: 'string', default: 'everysec' },
    },
  },
  ['times', 'keys', 'rate', 'bytes', 'nodes', 'seed'],
);

const keys = Number(values.keys);
const padding = '.'.repeat(Number(values.bytes));

async function sleep(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms));
}

function keyOf(i: number): string {
  return `key:${i}`;
}

/**
 * Writes to keys by chance, and knows what each may hold: the last acknowledged value, or any without an answer, which may
 * still be on its way when the next one is acknowledged.
 */
class Load {
  readonly written = { acknowledged: 0, unanswered: 0 };
  private readonly cluster: ClusterProcess;
  private readonly random: SeededRandom;
  private readonly acknowledged: number[] = Array.from({ length: keys }, () => 0);
  private readonly unanswered: Set<number>[] = Array.from({ length: keys }, () => new Set());
  private lastValue = 0;
  private running: Promise<void> | undefined = undefined;
  private isOn = false;

  constructor(cluster: ClusterProcess, random: SeededRandom) {
    this.cluster = cluster;
    this.random = random;
  }

  /** Every key once. */
  async fill(): Promise<void> {
    const client = await RawClient.connect(this.cluster.node(0));
    for (let from = 0; from < keys; from += CHUNK) {
      let left = Array.from({ length: Math.min(CHUNK, keys - from) }, (_, i) => from + i);
      // A busy machine may take longer than a write waits.
      while (left.length > 0) left = await this.write(client, left);
    }
    await client.close();
  }

  /** Writes at any node but this one. */
  start(without: number): void {
    this.isOn = true;
    this.running = this.run(without);
    // `stop` tells what went wrong. When the nodes are stopped for another reason, that reason is to be heard.
    this.running.catch(() => undefined);
  }

  async stop(): Promise<void> {
    this.isOn = false;
    await this.running;
  }

  /** Whether this is the value of a write that was not answered, though a later one was acknowledged. */
  cameLate(key: number, value: unknown): boolean {
    return typeof value === 'string' && Number.parseInt(value, 10) < (this.acknowledged[key] ?? 0);
  }

  /** What is wrong with this value of a key; empty if nothing is. */
  wrongWith(key: number, value: unknown): string {
    const held = typeof value === 'string' ? Number.parseInt(value, 10) : undefined;
    if (held !== undefined && (held === this.acknowledged[key] || this.unanswered[key]?.has(held) === true)) return '';
    const others = [...(this.unanswered[key] ?? [])].join(', ') || 'none';
    return `${keyOf(key)} holds ${String(held)}; acknowledged last ${this.acknowledged[key]}, without answer ${others}`;
  }

  private async run(without: number): Promise<void> {
    const nodes = this.cluster.nodes.map((_, i) => i).filter((i) => i !== without);
    const client = await RawClient.connect(this.cluster.node(this.random.pick(nodes)));
    const startMs = performance.now();
    let done = 0;
    while (this.isOn) {
      const due = Math.floor(((performance.now() - startMs) * Number(values.rate)) / 1_000) - done;
      done += due;
      // Of one key once at a time, so that the last answer is that of the last value.
      const chosen = new Set(Array.from({ length: due }, () => this.random.below(keys)));
      if (due > 0) await this.write(client, [...chosen]);
      await sleep(TICK_MS);
    }
    await client.close();
  }

  /** Returns the keys whose writes were not acknowledged. */
  private async write(client: RawClient, chosen: readonly number[]): Promise<number[]> {
    const items = chosen.map((key) => ({ key, value: ++this.lastValue }));
    const replies = await client.pipeline(items.map(({ key, value }) => ['SET', keyOf(key), `${value}${padding}`]));
    const failed: number[] = [];
    for (const [i, { key, value }] of items.entries()) {
      if (replies[i] instanceof RespSimple) {
        this.acknowledged[key] = value;
      } else {
        this.unanswered[key]?.add(value);
        failed.push(key);
      }
    }
    this.written.unanswered += failed.length;
    this.written.acknowledged += items.length - failed.length;
    return failed;
  }
}

/** What a node says of its cluster and of itself. */
async function fieldsOf(cluster: ClusterProcess, node: number): Promise<ReadonlyMap<string, string>> {
  const client = await RawClient.connect(cluster.node(node));
  const text = `${String(await client.call('INFO', 'everything'))}\r\n${String(await client.call('CLUSTER', 'INFO'))}`;
  await client.close();
  return new Map(text.split('\r\n').map((line) => line.split(':', 2) as [string, string]));
}

/** Waits until all nodes say that nothing is left to copy. */
async function complete(cluster: ClusterProcess): Promise<void> {
  const startMs = performance.now();
  for (;;) {
    const left = await Promise.all(cluster.nodes.map(async (_, i) => (await fieldsOf(cluster, i)).get('rows_to_copy')));
    const tookMs = performance.now() - startMs;
    if (left.every((rows) => rows === '0')) return;
    if (tookMs > GIVE_UP_MS) throw new Error(`rows to copy after ${(tookMs / 1000).toFixed(0)} s: ${left.join(', ')}`);
    await sleep(100);
  }
}

/** The value of every key at this node's own copy. */
async function copyOf(cluster: ClusterProcess, node: number): Promise<unknown[]> {
  const client = await RawClient.connect(cluster.node(node));
  const copy: unknown[] = [];
  for (let from = 0; from < keys; from += CHUNK) {
    const asked = Array.from({ length: Math.min(CHUNK, keys - from) }, (_, i) => from + i);
    copy.push(...(await client.pipeline(asked.map((key) => ['KV.WITH', 'one', 'GET', keyOf(key)]))));
  }
  await client.close();
  return copy;
}

/** For each node, the keys of which its copy is missing, old, or another than that of the first node. */
async function wrongCopies(cluster: ClusterProcess, load: Load): Promise<number[]> {
  const copies = await Promise.all(cluster.nodes.map((_, i) => copyOf(cluster, i)));
  const late = copies[0]?.filter((value, key) => load.cameLate(key, value)).length ?? 0;
  if (late > 0) console.log(`  ${late} writes without an answer took effect after a later one was acknowledged`);
  return copies.map((copy, node) => {
    const faults = copy.map((value, key) => {
      const fault = load.wrongWith(key, value);
      return fault === '' && value !== copies[0]?.[key] ? `${keyOf(key)} is another than at node 0` : fault;
    });
    const wrong = faults.filter((fault) => fault !== '');
    for (const fault of wrong.slice(0, SHOWN)) console.log(`  node ${node}: ${fault}`);
    return wrong.length;
  });
}

/** Kills a node, deletes its data, has the others forget it, and starts a new one in its place. Returns the ms that forgetting took. */
async function replace(cluster: ClusterProcess, i: number): Promise<number> {
  const other = i === 0 ? 1 : 0;
  const lost = cluster.node(i);
  const id = String(await ask(lost, 'CLUSTER', 'MYID'));
  await lost.kill();
  rmSync(lost.directory, { recursive: true });
  const startMs = performance.now();
  await eventually(async () => {
    const reply = String(await ask(cluster.node(other), 'CLUSTER', 'FORGET', id));
    if (!/^OK$|^ERR Unknown node/.test(reply)) throw new Error(`the lost node is not forgotten: ${reply}`);
  }, GIVE_UP_MS);
  const tookMs = performance.now() - startMs;
  await cluster.restart(i, { flags: cluster.joining(other) });
  return tookMs;
}

async function main(): Promise<number> {
  const seed = Number(values.seed);
  const random = new SeededRandom(seed);
  const nodes = Number(values.nodes);
  console.log(`seed ${seed}; ${nodes} nodes, ${keys} keys, ${values.rate} writes a second`);
  const cluster = await startCluster({ nodes, flags: ['--appendfsync', values.appendfsync] });
  let failures = 0;
  try {
    const load = new Load(cluster, random);
    await load.fill();
    for (let time = 1; time <= Number(values.times); time++) {
      const node = random.below(nodes);
      const startMs = performance.now();
      load.start(node);
      const forgetMs = await replace(cluster, node);
      await cluster.settleAll(GIVE_UP_MS);
      const movedMs = performance.now() - startMs;
      await complete(cluster);
      const completeMs = performance.now() - startMs;
      await load.stop();
      // What was written last is on its way.
      await complete(cluster);
      const wrong = await wrongCopies(cluster, load);
      const brought = (await Promise.all(cluster.nodes.map((_, i) => fieldsOf(cluster, i)))).map((fields) =>
        fields.get('rows_brought'),
      );
      if (wrong.some((count) => count > 0)) failures++;
      console.log(
        `${time}: node ${node} forgotten in ${(forgetMs / 1000).toFixed(1)} s and replaced; slots moved after ` +
          `${(movedMs / 1000).toFixed(1)} s, nothing to copy after ` +
          `${(completeMs / 1000).toFixed(1)} s (${brought.join(', ')} rows brought so far); keys missing or old at each ` +
          `node: ${wrong.join(', ')}`,
      );
    }
    const { acknowledged, unanswered } = load.written;
    console.log(`${acknowledged} writes acknowledged, ${unanswered} not; ${failures} replacements left something out`);
    return failures === 0 ? 0 : 1;
  } catch (error) {
    for (const [i, node] of cluster.nodes.entries()) {
      console.error(`node ${i}, ${node.running ? 'running' : 'ended'}:\n${node.output}`);
    }
    throw error;
  } finally {
    await cluster.destroy();
  }
}

process.exitCode = await main();
