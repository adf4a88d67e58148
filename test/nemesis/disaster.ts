/**
 * `npm run suite -- disaster [options]`: a cluster is backed up under load, again and again, then all its data is lost; a cluster
 * of another size is restored from the last backup, and must be what the first one was at one moment:
 *
 * ```
 * accounts     clients transfer between them in transactions: the sum of all stays the same
 * pairs        one client writes n to the first key, and after the answer to the second: they differ by 0 or 1
 * fixed keys   each is there with its value
 * ```
 *
 * Before that, a backup of unchanged data must send next to nothing.
 */

import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SeededRandom } from '../crash/seeded-random.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';

const HELP = `npm run suite -- disaster [options]
  --nodes N        nodes of the cluster that is lost (default 5)
  --into N         nodes of the one that is restored (default 3)
  --keys N         keys that do not change (default 20000)
  --accounts N     accounts with transfers between them (default 200)
  --clients N      clients that transfer (default 8)
  --backups N      backups under load (default 3)
  --place TARGET   where to, as for kvorum backup (default: a temporary folder)
  --interrupt      the first backup is killed while it copies
  --via-directory  restores into the first node's directory, and not into the running cluster
  --seed N         repeats the choices (not the timing)
`;

const BALANCE = 1_000;
const CHUNK = 1_000;

/** Time between two backups, for changes. */
const BETWEEN_MS = 1_000;

const { values } = commandLine(
  HELP,
  {
    options: {
      nodes: { type: 'string', default: '5' },
      into: { type: 'string', default: '3' },
      keys: { type: 'string', default: '20000' },
      accounts: { type: 'string', default: '200' },
      clients: { type: 'string', default: '8' },
      backups: { type: 'string', default: '3' },
      place: { type: 'string' },
      'via-directory': { type: 'boolean', default: false },
      interrupt: { type: 'boolean', default: false },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['nodes', 'into', 'keys', 'accounts', 'clients', 'backups', 'seed'],
);

const keys = Number(values.keys);
const accounts = Number(values.accounts);

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function valueOf(key: number): string {
  return `${key}${'.'.repeat(key % 200)}`;
}

function portOf(cluster: ClusterProcess, i: number): number {
  return cluster.node(i % cluster.nodes.length).port;
}

/** What clients do until they are told to stop. */
class Load {
  transfers = 0;
  pairs = 0;
  unsure = 0;
  /** Of all transfers, in ms. */
  tookMs = 0;
  private isOn = true;
  private readonly running: Promise<void>[];

  constructor(cluster: ClusterProcess, random: SeededRandom) {
    const clients = Array.from({ length: Number(values.clients) }, (_, i) => this.transfer(portOf(cluster, i), random));
    this.running = [...clients, this.writePairs([portOf(cluster, 1), portOf(cluster, 2)])];
    for (const each of this.running) each.catch(() => undefined);
  }

  async stop(): Promise<void> {
    this.isOn = false;
    await Promise.all(this.running);
  }

  private async transfer(port: number, random: SeededRandom): Promise<void> {
    const client = await RawClient.connect({ port });
    while (this.isOn) {
      const from = random.below(accounts);
      const to = (from + 1 + random.below(accounts - 1)) % accounts;
      const amount = 1 + random.below(10);
      const startMs = performance.now();
      const replies = await client.pipeline([
        ['MULTI'],
        ['DECRBY', `account:${from}`, amount],
        ['INCRBY', `account:${to}`, amount],
        ['EXEC'],
      ]);
      this.tookMs += performance.now() - startMs;
      if (replies[3] instanceof RespError) this.unsure++;
      else this.transfers++;
    }
    await client.close();
  }

  private async writePairs(ports: readonly number[]): Promise<void> {
    const clients = await Promise.all(ports.map((port) => RawClient.connect({ port })));
    for (let n = 1; this.isOn; n++) {
      for (const [i, client] of clients.entries()) {
        // The second key must not be ahead of the first.
        while ((await client.call('SET', `pair:${i}`, n)) instanceof RespError) this.unsure++;
      }
      this.pairs = n;
    }
    await Promise.all(clients.map((client) => client.close()));
  }
}

async function fill(port: number): Promise<void> {
  const client = await RawClient.connect({ port });
  const all = [
    ...Array.from({ length: keys }, (_, key) => ['SET', `key:${key}`, valueOf(key)]),
    ...Array.from({ length: accounts }, (_, i) => ['SET', `account:${i}`, BALANCE]),
  ];
  for (let from = 0; from < all.length; from += CHUNK) {
    let left = all.slice(from, from + CHUNK);
    while (left.length > 0) {
      const replies = await client.pipeline(left);
      left = left.filter((_, i) => replies[i] instanceof RespError);
    }
  }
  await client.close();
}

/** Runs `kvorum <args>`, and kills it as soon as it has printed `killAt`. */
async function kvorum(args: readonly string[], killAt?: RegExp): Promise<string> {
  const child = spawn(process.execPath, [KVORUM_MAIN, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  let text = '';
  const keep = (chunk: Buffer): void => {
    text += chunk.toString();
    if (killAt?.test(text) === true) child.kill('SIGKILL');
  };
  child.stdout.on('data', keep);
  child.stderr.on('data', keep);
  const code = await new Promise<number | null>((resolve) => child.once('close', resolve));
  if (code !== 0 && killAt === undefined) throw new Error(`kvorum ${args.join(' ')} ended with ${code}:\n${text}`);
  return text;
}

/** What is wrong with the restored cluster. */
async function problemsAt(port: number): Promise<string[]> {
  const client = await RawClient.connect({ port });
  const problems: string[] = [];
  let missing = 0;
  for (let from = 0; from < keys; from += CHUNK) {
    const asked = Array.from({ length: Math.min(CHUNK, keys - from) }, (_, i) => from + i);
    const replies = await client.pipeline(asked.map((key) => ['GET', `key:${key}`]));
    missing += asked.filter((key, i) => replies[i] !== valueOf(key)).length;
  }
  if (missing > 0) problems.push(`${missing} of ${keys} keys are missing or wrong`);
  const balances = await client.call('MGET', ...Array.from({ length: accounts }, (_, i) => `account:${i}`));
  const sum = (balances as readonly string[]).reduce((all, balance) => all + Number(balance), 0);
  if (sum !== accounts * BALANCE) problems.push(`the sum is ${sum} instead of ${accounts * BALANCE}`);
  const [first, second] = ((await client.call('MGET', 'pair:0', 'pair:1')) as readonly string[]).map(Number);
  const ahead = (first ?? 0) - (second ?? 0);
  if (ahead !== 0 && ahead !== 1) problems.push(`a write is there without one that was answered before: ${ahead}`);
  const size = Number(await client.call('DBSIZE'));
  if (size !== keys + accounts + 2) problems.push(`${size} keys instead of ${keys + accounts + 2}`);
  await client.close();
  return problems;
}

async function main(): Promise<number> {
  const seed = Number(values.seed);
  const root = mkdtempSync(join(tmpdir(), 'kvorum-disaster-'));
  const place = values.place ?? join(root, 'backups');
  console.log(`seed ${seed}; ${values.nodes} nodes, ${keys} keys, ${accounts} accounts; backups in ${place}`);
  const lost = await startCluster({ nodes: Number(values.nodes) });
  let restored: ClusterProcess | undefined;
  try {
    await fill(portOf(lost, 0));
    const backup = (i: number): readonly string[] => ['backup', '--cluster', `127.0.0.1:${portOf(lost, i)}`, place];
    const load = new Load(lost, new SeededRandom(seed));
    await sleep(BETWEEN_MS);
    if (values.interrupt) {
      await kvorum(backup(0), /the backup's point in time is fixed/);
      console.log(`a backup was killed; there are: ${await kvorum(['backup', 'list', place])}`);
    }
    for (let i = 0; i < Number(values.backups); i++) {
      const before = load.transfers;
      process.stdout.write(await kvorum(backup(i)));
      console.log(`${load.transfers - before} transfers meanwhile`);
      await sleep(BETWEEN_MS);
    }
    await load.stop();
    await lost.destroy();
    const viaDirectory = values['via-directory'];
    if (viaDirectory) process.stdout.write(await kvorum(['restore', place, '--dir', join(root, 'restored', '0')]));
    restored = await startCluster({
      nodes: Number(values.into),
      each: (i) => ({ directory: join(root, 'restored', String(i)) }),
    });
    if (!viaDirectory)
      process.stdout.write(await kvorum(['restore', place, '--cluster', `127.0.0.1:${portOf(restored, 0)}`]));
    const problems = await problemsAt(portOf(restored, 1));
    console.log(`${load.transfers} transfers, ${load.pairs} pairs, ${load.unsure} without a certain answer`);
    console.log(`a transfer took ${(load.tookMs / (load.transfers + load.unsure)).toFixed(0)} ms on average`);
    // What has just been restored changes no more.
    const again = ['backup', '--cluster', `127.0.0.1:${portOf(restored, 0)}`, place];
    await kvorum(again);
    const [, all = '', sent = ''] = /: ([\d.]+ \w+), ([\d.]+ \w+) sent/.exec(await kvorum(again)) ?? [];
    console.log(`a second backup of unchanged data sends ${sent} of ${all}`);
    if (!(bytesIn(sent) < bytesIn(all) / 100)) problems.push(`a second backup sends ${sent} of ${all}`);
    console.log(problems.length === 0 ? 'restored as it was at one moment' : problems.join('\n'));
    return problems.length === 0 ? 0 : 1;
  } catch (error) {
    for (const node of [...lost.nodes, ...(restored?.nodes ?? [])]) {
      if (!node.running) console.error(`the node at port ${node.port} has ended:\n${node.output}`);
    }
    throw error;
  } finally {
    await Promise.all([lost.destroy(), restored?.destroy()]);
    rmSync(root, { recursive: true, force: true });
  }
}

function bytesIn(text: string): number {
  const [number, unit] = text.split(' ');
  return Number(number) * 1024 ** ['B', 'KiB', 'MiB', 'GiB'].indexOf(unit ?? '');
}

process.exitCode = await main();
