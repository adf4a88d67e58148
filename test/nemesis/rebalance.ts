/**
 * `npm run suite -- rebalance [options]`: real nodes under load go from 3 to 6 to 4 nodes, and from replication factor 3 to 5
 * to 3, with a pause, a cancel and a killed node on the way. Exit code 1 if any of these does not hold:
 *
 * - The clients' histories are linearizable, and every stored key keeps its value.
 * - No client gets an error, except just after the kill.
 * - The 99th percentile of latency during a step is at most twice that of the resting cluster before or after it.
 * - The rate stays within 10 % of the limit, and the time left at half-way is right within 30 %.
 */

import { execFile } from 'node:child_process';
import { constants, setPriority } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

import { memoryBytes } from '../../src/config/option.ts';
import type { Answer } from '../../src/tools/ask-server.ts';
import { type RebalanceStatus, statusIn } from '../../src/tools/cluster/rebalance-text.ts';
import { SeededRandom } from '../crash/seeded-random.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { Clients, percentile, type Timed } from './clients.ts';

const HELP = `npm run suite -- rebalance [options]
  --keys N         stored keys (default 20000)
  --bytes N        of each value (default 1000)
  --limit RATE     bytes per second that may move (default 1mb)
  --clients N      connections to each of the first three nodes (default 2)
  --pause MS       of a client between two operations (default 10)
  --rest S         seconds between two steps, in which normal latency is measured (default 8)
  --steps N        runs only the first N of the five steps
  --grow           runs one other step instead: from 3 to 4 nodes, without a limit
  --untimed        prints latency, rate and estimate without judging them, for a machine that has other work
  --seed N         repeats the choices (not the timing)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      keys: { type: 'string', default: '20000' },
      bytes: { type: 'string', default: '1000' },
      limit: { type: 'string', default: '1mb' },
      clients: { type: 'string', default: '2' },
      pause: { type: 'string', default: '10' },
      rest: { type: 'string', default: '8' },
      steps: { type: 'string', default: '5' },
      grow: { type: 'boolean', default: false },
      untimed: { type: 'boolean', default: false },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['keys', 'bytes', 'clients', 'pause', 'rest', 'steps', 'seed'],
);

const keys = Number(values.keys);
const limit = memoryBytes(values.limit) || refuse('--limit takes bytes per second, such as 1mb');

/** The node that the operator talks to. The killed node is the first, which is the rebalancer. */
const OPERATED = 1;
const KILLED = 0;
const DOWN_MS = 2_000;

/** How long after its restart a killed node may still cause errors and delays. */
const RECOVERY_MS = 3_000;

const PAUSED_MS = 2_000;
const POLL_MS = 200;
const STEP_TIMEOUT_MS = 1_800_000;
const KEYS_PER_CHUNK = 200;

interface Span {
  readonly fromMs: number;
  readonly untilMs: number;
}

function valueOf(key: number): string {
  return String(key).padEnd(Number(values.bytes), '.');
}

class Run {
  readonly wrong: string[] = [];
  private readonly cluster: ClusterProcess;
  private readonly clients: Clients;
  private readonly operator: RawClient;
  private outage: Span = { fromMs: 0, untilMs: 0 };
  private stepsLeft = Number(values.steps);
  private lastRest: Span | undefined = undefined;

  constructor(cluster: ClusterProcess, clients: Clients, operator: RawClient) {
    this.cluster = cluster;
    this.clients = clients;
    this.operator = operator;
  }

  async all(): Promise<void> {
    await this.step('3 → 6 nodes, with a pause', async () => {
      await this.runTool('add', ...this.addresses(3, 4, 5), '--limit', values.limit, '--no-wait');
      await this.until((status) => shareDone(status) >= 0.15);
      await this.pause();
      await this.timeTheRest();
    });
    await this.step('replication factor 5, cancelled', async () => {
      await this.runTool('set', '--replicas', '5', '--no-wait');
      await this.until((status) => shareDone(status) >= 0.25);
      await this.steer('CANCEL');
      await this.runTool('wait');
      await this.expectShape(6, 3);
    });
    await this.step('replication factor 3 → 5, with a killed node', async () => {
      await this.runTool('set', '--replicas', '5', '--no-wait');
      await this.until((status) => shareDone(status) >= 0.3);
      await this.kill();
      await this.runTool('wait');
      await this.expectShape(6, 5);
    });
    await this.step('replication factor 5 → 3', async () => {
      await this.runTool('set', '--replicas', '3');
      await this.expectShape(6, 3);
    });
    await this.step('6 → 4 nodes', async () => {
      await this.runTool('drain', ...this.addresses(3, 5), '--no-wait');
      await this.timeTheRest();
      await this.runTool('remove', ...this.addresses(3, 5));
      await Promise.all([this.cluster.node(3).kill(), this.cluster.node(5).kill()]);
      await this.expectShape(4, 3);
    });
  }

  async grow(): Promise<void> {
    await this.step('3 → 4 nodes, without a limit', async () => {
      await this.runTool('add', ...this.addresses(3), '--no-wait');
      const counts: number[] = [];
      while ((await this.until(() => true)).state !== 'idle') {
        const count = await this.clusterInfo('cluster_slots_moving');
        if (count > 0 && count !== counts.at(-1)) counts.push(count);
        await sleep(POLL_MS);
      }
      const isFalling = counts.length > 1 && counts.every((count, i) => count < (counts[i - 1] ?? Infinity));
      this.check(isFalling, `cluster_slots_moving was ${counts.join(', ')}`);
      await this.expectShape(4, 3);
    });
  }

  /** The operations that did not overlap the kill. */
  get undisturbed(): Timed[] {
    const { fromMs, untilMs } = this.outage;
    return this.clients.timeline.filter(({ callMs, tookMs }) => callMs + tookMs < fromMs || callMs > untilMs);
  }

  private async step(name: string, act: () => Promise<void>): Promise<void> {
    if (this.stepsLeft-- <= 0) return;
    const before = this.lastRest ?? (await this.rest());
    console.log(name);
    const during = await this.spanOf(act);
    const after = (this.lastRest = await this.rest());
    const p99 = ({ fromMs, untilMs }: Span): number =>
      percentile(
        this.undisturbed.filter(({ callMs }) => fromMs <= callMs && callMs < untilMs),
        0.99,
      );
    const [first, moving, last] = [before, during, after].map((span) => p99(span).toFixed(1));
    const seconds = ((during.untilMs - during.fromMs) / 1000).toFixed(0);
    const isFast = p99(during) <= 2 * Math.max(p99(before), p99(after));
    this.checkTiming(
      isFast,
      `took ${seconds} s with a p99 of ${moving} ms, against ${first} ms before and ${last} ms after`,
    );
  }

  private rest(): Promise<Span> {
    return this.spanOf(() => sleep(1000 * Number(values.rest)));
  }

  private async spanOf(act: () => Promise<void>): Promise<Span> {
    const fromMs = this.clients.nowMs;
    await act();
    return { fromMs, untilMs: this.clients.nowMs };
  }

  private async pause(): Promise<void> {
    await this.steer('PAUSE');
    const { bytesMoved } = await this.until(({ state }) => state === 'paused');
    await sleep(PAUSED_MS);
    const later = await this.until(() => true);
    this.check(later.state === 'paused' && later.bytesMoved === bytesMoved, `paused at ${bytesMoved} bytes`);
    await this.steer('RESUME');
  }

  private async kill(): Promise<void> {
    const { fromMs, untilMs } = await this.spanOf(async () => {
      await this.cluster.node(KILLED).kill();
      await sleep(DOWN_MS);
      await this.cluster.restart(KILLED);
    });
    this.outage = { fromMs, untilMs: untilMs + RECOVERY_MS };
  }

  /** Follows a rebalance to its end, and checks its rate, its estimate and the slots that CLUSTER INFO counts. */
  private async timeTheRest(): Promise<void> {
    const { clients } = this;
    const first = await this.until(({ state }) => state === 'moving');
    const firstMs = clients.nowMs;
    const slotsFirst = await this.clusterInfo('cluster_slots_moving');
    const half = await this.until((status) => shareDone(status) >= 0.5);
    const halfMs = clients.nowMs;
    const slotsHalf = await this.clusterInfo('cluster_slots_moving');
    const last = await this.until(({ slotsLeft }) => slotsLeft === 0);
    const seconds = (clients.nowMs - halfMs) / 1000;
    const ofLimit = (last.bytesMoved - first.bytesMoved) / ((clients.nowMs - firstMs) / 1000) / limit;
    this.checkTiming(
      Math.abs(ofLimit - 1) <= 0.1,
      `moved ${last.bytesMoved} bytes at ${(100 * ofLimit).toFixed(0)} % of the limit`,
    );
    const isRight = Math.abs((half.secondsLeft ?? 0) - seconds) <= 0.3 * seconds;
    this.checkTiming(
      isRight,
      `at half-way ${half.secondsLeft} s were said to be left, and ${seconds.toFixed(1)} s were`,
    );
    this.check(
      0 < slotsHalf && slotsHalf < slotsFirst,
      `cluster_slots_moving fell from ${slotsFirst} to ${slotsHalf} by then`,
    );
    await this.runTool('wait');
  }

  private async expectShape(nodes: number, replicas: number): Promise<void> {
    const names = ['cluster_known_nodes', 'cluster_size', 'cluster_replicas', 'cluster_slots_short_of_replicas'];
    const found = await Promise.all(names.map((name) => this.clusterInfo(name)));
    if (found.join() !== [nodes, nodes, replicas, 0].join()) this.check(false, `${names.join()} are ${found.join()}`);
  }

  private async until(isSo: (status: RebalanceStatus) => boolean): Promise<RebalanceStatus> {
    for (const deadlineMs = this.clients.nowMs + STEP_TIMEOUT_MS; this.clients.nowMs < deadlineMs;) {
      const reply = await this.operator.call('KV.REBALANCE', 'STATUS');
      const status = reply instanceof RespError ? undefined : statusIn(reply as Answer);
      if (status !== undefined && isSo(status)) return status;
      if (status?.state === 'idle') throw new Error('the rebalance has ended too soon: store more, or lower the limit');
      await sleep(POLL_MS);
    }
    throw new Error('the rebalance does not advance');
  }

  private async clusterInfo(name: string): Promise<number> {
    return Number(new RegExp(`${name}:(\\d+)`).exec(String(await this.operator.call('CLUSTER', 'INFO')))?.[1]);
  }

  private async steer(word: string): Promise<void> {
    const reply = await this.operator.call('KV.REBALANCE', word);
    if (reply instanceof RespError) throw new Error(`KV.REBALANCE ${word}: ${reply.message}`);
  }

  /** Runs `kvorum cluster`, and rejects unless it succeeds. */
  private async runTool(...words: string[]): Promise<void> {
    const argv = [KVORUM_MAIN, 'cluster', ...words, '--via', ...this.addresses(OPERATED)];
    const running = promisify(execFile)(process.execPath, argv, { timeout: STEP_TIMEOUT_MS });
    // An operator runs the tool on another machine. Here its start would take a core from the nodes.
    setPriority(running.child.pid ?? 0, constants.priority.PRIORITY_LOW);
    await running;
  }

  private addresses(...nodes: number[]): string[] {
    return nodes.map((i) => this.cluster.node(i).address);
  }

  private checkTiming(isRight: boolean, what: string): void {
    if (values.untimed) console.log(`        ${what}`);
    else this.check(isRight, what);
  }

  check(isRight: boolean, what: string): void {
    console.log(`  ${isRight ? 'ok   ' : 'WRONG'} ${what}`);
    if (!isRight) this.wrong.push(what);
  }
}

function shareDone({ bytesMoved, bytesTotal, state }: RebalanceStatus): number {
  return state === 'moving' ? bytesMoved / bytesTotal : 0;
}

function* chunks(): Generator<number[]> {
  for (let from = 0; from < keys; from += KEYS_PER_CHUNK) {
    yield Array.from({ length: Math.min(KEYS_PER_CHUNK, keys - from) }, (_, i) => from + i);
  }
}

async function fill(client: RawClient): Promise<void> {
  for (const chunk of chunks()) {
    const replies = await Promise.all(chunk.map((key) => client.call('SET', `key:${key}`, valueOf(key))));
    const error = replies.find((reply) => reply instanceof RespError);
    if (error !== undefined) throw new Error(`the keys cannot be stored: ${error.message}`);
  }
}

async function countWrongKeys(client: RawClient): Promise<number> {
  let wrong = 0;
  for (const chunk of chunks()) {
    const replies = await Promise.all(chunk.map((key) => client.call('GET', `key:${key}`)));
    wrong += chunk.filter((key, i) => replies[i] !== valueOf(key)).length;
  }
  return wrong;
}

async function main(): Promise<number> {
  console.log(`seed ${values.seed}; ${keys} keys of ${values.bytes} bytes; limit ${values.limit} a second`);
  const cluster = await startCluster({ nodes: 3 });
  // Without this, the nodes would outlive a run that is ended from outside.
  process.once('SIGTERM', () => void cluster.destroy().then(() => process.exit(1)));
  const clients = new Clients({
    addresses: [...cluster.nodes],
    clientsPerNode: Number(values.clients),
    rows: 200,
    pauseMs: Number(values.pause),
    random: new SeededRandom(Number(values.seed)),
  });
  try {
    for (let i = 0; i < (values.grow ? 1 : 3); i++) await cluster.addAlone();
    const operator = await RawClient.connect(cluster.node(OPERATED));
    await fill(operator);
    const run = new Run(cluster, clients, operator);
    clients.start();
    await (values.grow ? run.grow() : run.all());
    await clients.stop();
    await clients.readAll();
    console.log('in all');
    const errors = run.undisturbed.filter(({ outcome }) => outcome !== 'done');
    const texts = [...new Set(errors.map(({ error }) => `; ${error}`))].join('');
    run.check(
      errors.length === 0,
      `${errors.length} errors outside the kill in ${clients.timeline.length} operations${texts}`,
    );
    const { violations, undecided } = clients.judge();
    for (const violation of violations) console.error(violation);
    run.check(violations.length + undecided === 0, `${violations.length} violations, ${undecided} histories undecided`);
    const wrongKeys = await countWrongKeys(operator);
    run.check(wrongKeys === 0, `${wrongKeys} of the stored keys are missing or wrong`);
    await operator.close();
    return run.wrong.length > 0 ? 1 : 0;
  } finally {
    const stopped = clients.stop();
    clients.close();
    await Promise.all([stopped, cluster.destroy()]);
  }
}

process.exitCode = await main();
