/**
 * `npm run suite -- move [options]`: an application that writes all the time moves from redis-server to a cluster. During the
 * first copy both sides are killed, then the link is cut, then the application gets the new address. Afterwards nothing
 * that was acknowledged may be missing, and both servers must have had the same data at the change.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { runProgram, startRedis } from '../support/redis-process.ts';
import { RespError } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess } from '../support/server-process.ts';

const HELP = `npm run suite -- move [options]
  --keys N      keys that are there before (default 200000)
  --rate N      writes a second meanwhile (default 2000)
  --nodes N     nodes of the cluster (default 3)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      keys: { type: 'string', default: '200000' },
      rate: { type: 'string', default: '2000' },
      nodes: { type: 'string', default: '3' },
    },
  },
  ['keys', 'rate', 'nodes'],
);

const TICK_MS = 20;
const PATIENCE_MS = 300_000;
const COUNTERS = 5_000;

/** Counts up, so that a write that is lost or made twice shows. */
class Application {
  /** What each counter must be, by the replies. */
  readonly acknowledged = new Map<string, number>();
  /** The longest time between two acknowledgements, while it was watched. */
  longestMs = 0;
  writes = 0;
  refused = 0;
  private client: RawClient | undefined = undefined;
  private port: number;
  private isStopped = false;
  private lastMs = 0;
  private readonly running: Promise<void>;

  constructor(port: number) {
    this.port = port;
    this.running = this.run();
  }

  watch(): void {
    this.longestMs = 0;
  }

  moveTo(port: number): void {
    this.port = port;
    void this.client?.close();
    this.client = undefined;
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.running;
  }

  private async run(): Promise<void> {
    const perTick = Math.max(Math.round((Number(values.rate) * TICK_MS) / 1000), 1);
    for (let n = 0; !this.isStopped;) {
      const startMs = performance.now();
      const keys = Array.from({ length: perTick }, () => `counter:${n++ % COUNTERS}`);
      try {
        const client = (this.client ??= await RawClient.connect({ port: this.port }));
        // The value says what was acknowledged: a write without a reply is made again with the same one.
        const replies = await client.pipeline(
          keys.map((key) => ['SET', key, (this.acknowledged.get(key) ?? 0) + 1] as const),
        );
        for (const [i, reply] of replies.entries()) {
          const key = keys[i] as string;
          if (reply instanceof RespError) this.refused++;
          else {
            this.acknowledged.set(key, (this.acknowledged.get(key) ?? 0) + 1);
            this.writes++;
          }
        }
        if (replies.some((reply) => !(reply instanceof RespError))) {
          const nowMs = performance.now();
          if (this.lastMs > 0) this.longestMs = Math.max(this.longestMs, nowMs - this.lastMs);
          this.lastMs = nowMs;
        }
      } catch {
        this.client = undefined;
      }
      await new Promise((resolve) => setTimeout(resolve, Math.max(TICK_MS - (performance.now() - startMs), 0)));
    }
  }
}

async function ask(server: ServerProcess, ...words: readonly (string | number)[]): Promise<string> {
  const client = await RawClient.connect({ port: server.port });
  try {
    const reply = await client.call(...words);
    return reply instanceof RespError ? reply.message : String(reply);
  } finally {
    await client.close();
  }
}

async function until(what: string, holds: () => Promise<boolean>, everyMs = 100): Promise<void> {
  for (const startMs = performance.now(); !(await holds().catch(() => false));) {
    if (performance.now() - startMs > PATIENCE_MS) throw new Error(`not in time: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, everyMs));
  }
}

async function fieldOf(server: ServerProcess, name: string): Promise<string> {
  return new RegExp(`^${name}:(.*)\r$`, 'm').exec(await ask(server, 'INFO', 'replication'))?.[1] ?? '';
}

const root = mkdtempSync(join(tmpdir(), 'kvorum-move-'));
const durable = ['--appendonly', 'yes'];
let redis = await startRedis({ directory: root, flags: durable });
const cluster = await startCluster({ nodes: Number(values.nodes) });
let follower = cluster.node(0);
let isRight = false;
try {
  for (let i = 0; i < Number(values.keys); i += 10_000) {
    const fill = "for i = ARGV[1], ARGV[1] + 9999 do redis.call('set', 'key:' .. i, string.rep(i, 20)) end";
    await ask(redis, 'EVAL', fill, 0, i);
  }
  const application = new Application(redis.port);
  await ask(follower, 'REPLICAOF', '127.0.0.1', redis.port);
  const syncs = async (): Promise<boolean> => (await fieldOf(follower, 'master_sync_in_progress')) === '1';
  await until('the first copy begins', syncs, 10);
  await follower.kill();
  // It does not answer PING before it has the data.
  const restart = cluster.restart(0);
  console.log('the node that follows was killed during the first copy, and is back');
  await until('the copy begins anew', syncs, 10);
  const { port } = redis;
  await redis.kill();
  redis = await startRedis({ port, directory: root, flags: durable });
  console.log('redis-server was killed during the copy, and is back');
  follower = await restart;
  const isLevel = async (): Promise<boolean> =>
    (await fieldOf(follower, 'master_link_status')) === 'up' && Number(await fieldOf(follower, 'lag_bytes')) < 100_000;
  await until('the cluster follows', isLevel);
  await ask(redis, 'CLIENT', 'KILL', 'TYPE', 'replica');
  console.log('the link was cut');
  await new Promise((resolve) => setTimeout(resolve, 500));
  await until('the cluster follows again', isLevel);

  application.watch();
  const startMs = performance.now();
  const cutover = [KVORUM_MAIN, 'cutover', `:${redis.port}`, `:${follower.port}`, '--sample', '1000'];
  const ended = await runProgram(process.execPath, cutover, { timeoutMs: PATIENCE_MS });
  if (ended.code !== 0) throw new Error(ended.stdout + ended.stderr);
  application.moveTo(cluster.node(1).port);
  const pauseMs = performance.now() - startMs;
  await new Promise((resolve) => setTimeout(resolve, 3_000));
  await application.stop();

  const client = await RawClient.connect({ port: cluster.node(2 % cluster.nodes.length).port });
  let missing = 0;
  for (const [key, value] of application.acknowledged) if (Number(await client.call('GET', key)) < value) missing++;
  await client.close();
  const words = [KVORUM_MAIN, 'compare', `:${redis.port}`, `:${follower.port}`, '--match', 'key:*'];
  const { code, stdout } = await runProgram(process.execPath, words, { timeoutMs: PATIENCE_MS });
  console.log(stdout.trim().split('\n').at(-1));
  const { writes, refused, longestMs } = application;
  console.log(
    `${writes} writes acknowledged, ${missing} of ${application.acknowledged.size} counters behind; ${refused} refused`,
  );
  console.log(
    `pause for the change: ${pauseMs.toFixed(0)} ms; longest time between two acknowledgements: ${longestMs.toFixed(0)} ms`,
  );
  isRight = code === 0 && missing === 0;
} finally {
  await Promise.all([redis.kill(), cluster.stop()]);
  rmSync(root, { recursive: true, force: true });
}
process.exitCode = isRight ? 0 : 1;
