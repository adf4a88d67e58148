/** The servers of `bench mixed`: how each is started on a new or a filled directory, and what is done to its files. */

import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { startNodes } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import { RespError } from '../support/resp-decoder.ts';
import type { ServerProcess, StartOptions } from '../support/server-process.ts';
import type { DataSet } from './fixed-rate-load.ts';
import { startKvrocks } from './kvrocks.ts';
import { cpuUs, deviceReadBytes, deviceWrittenBytes, residentBytes, takePeakResidentBytes } from './process-cpu.ts';

/** A server has finished its flushes and compactions once each of its processes uses less than this share of a core. */
const IDLE_CORE_SHARE = 0.1;
const IDLE_CHECK_MS = 500;
const IDLE_WITHIN_MS = 60_000;

/** Its default block cache of 4 GiB would hold the whole data set. This one, in MiB, is as large as Kvorum's default. */
const KVROCKS_FLAGS = ['--rocksdb.block_cache_size', '128'];

export type KvorumOptions = Pick<StartOptions, 'flags' | 'nodeFlags' | 'main'>;

export interface Kind {
  readonly title: string;
  readonly isKvorum?: true;
  /** The command that compacts all data. A server without one keeps its data in memory. */
  readonly compact?: readonly string[];
  /** `place` gives the directory of each process, and its port if it has had one. */
  start(place: Place, kvorum: KvorumOptions): Promise<ServerProcess[]>;
}

type Place = (i: number) => StartOptions;

async function startKvorumNodes(nodes: number, each: Place, kvorum: KvorumOptions): Promise<ServerProcess[]> {
  const flags = ['--enable-debug-command', 'local', ...(kvorum.flags ?? [])];
  return (await startNodes({ ...kvorum, nodes, flags, each })).nodes;
}

export const SERVER_KINDS: Readonly<Record<string, Kind>> = {
  node: {
    title: 'one node',
    isKvorum: true,
    compact: ['DEBUG', 'COMPACT'],
    start: (place, kvorum) => startKvorumNodes(1, place, kvorum),
  },
  kvrocks: {
    title: 'Kvrocks',
    compact: ['COMPACT'],
    start: async (place) => [await startKvrocks({ ...place(0), flags: KVROCKS_FLAGS })],
  },
  redis: {
    title: 'redis-server',
    start: async (place) => [
      await startRedis({ ...place(0), flags: ['--appendonly', 'yes', '--auto-aof-rewrite-percentage', '0'] }),
    ],
  },
  cluster: {
    title: 'three nodes',
    isKvorum: true,
    compact: ['DEBUG', 'COMPACT'],
    start: (place, kvorum) => startKvorumNodes(3, place, kvorum),
  },
};

/** What a filled directory holds. The nodes of a cluster must come back on the same ports. */
interface Contents extends DataSet {
  readonly ports: readonly number[];
}

export class MixedServer {
  readonly kind: Kind;
  private readonly directory: string;
  private readonly data: DataSet;
  private processes: ServerProcess[] = [];

  constructor(kind: Kind, directory: string, data: DataSet) {
    this.kind = kind;
    this.directory = directory;
    this.data = data;
  }

  get ports(): number[] {
    return this.processes.map(({ port }) => port);
  }

  /** Summed over the processes. */
  get cpuUs(): number {
    return this.processes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  }

  get deviceReadBytes(): number {
    return this.processes.reduce((sum, { pid }) => sum + deviceReadBytes(pid), 0);
  }

  get deviceWrittenBytes(): number {
    return this.processes.reduce((sum, { pid }) => sum + deviceWrittenBytes(pid), 0);
  }

  get diskBytes(): number {
    return 1024 * Number.parseInt(spawnSync('du', ['-sk', this.directory], { encoding: 'utf8' }).stdout, 10);
  }

  /** That of the largest process. */
  get residentBytes(): number {
    return this.processes.reduce((most, { pid }) => Math.max(most, residentBytes(pid)), 0);
  }

  takePeakResidentBytes(): number {
    return this.processes.reduce((most, { pid }) => Math.max(most, takePeakResidentBytes(pid)), 0);
  }

  private get contentsFile(): string {
    return join(this.directory, 'contents.json');
  }

  /** Returns whether the directory already holds the data set. If it holds another one, it is emptied. */
  async start(kvorum: KvorumOptions): Promise<boolean> {
    const { contentsFile, data, kind } = this;
    const found = existsSync(contentsFile) ? (JSON.parse(readFileSync(contentsFile, 'utf8')) as Contents) : undefined;
    const isFilled = found?.keys === data.keys && found.valueBytes === data.valueBytes;
    if (!isFilled) rmSync(this.directory, { recursive: true, force: true });
    const place: Place = (i) => {
      const directory = join(this.directory, String(i));
      mkdirSync(directory, { recursive: true });
      return isFilled ? { directory, port: found.ports[i] as number } : { directory };
    };
    this.processes = await kind.start(place, kvorum);
    return isFilled;
  }

  markFilled(): void {
    writeFileSync(this.contentsFile, JSON.stringify({ ...this.data, ports: this.ports } satisfies Contents));
  }

  async stop(): Promise<void> {
    await Promise.all(this.processes.map((process) => process.stop()));
  }

  async kill(): Promise<void> {
    await Promise.all(this.processes.map((process) => process.kill()));
  }

  async untilIdle(withinMs = IDLE_WITHIN_MS): Promise<void> {
    for (let waitedMs = 0; waitedMs < withinMs; waitedMs += IDLE_CHECK_MS) {
      const limitsUs = this.processes.map(({ pid }) => cpuUs(pid) + IDLE_CORE_SHARE * IDLE_CHECK_MS * 1000);
      await sleep(IDLE_CHECK_MS);
      if (this.processes.every(({ pid }, i) => cpuUs(pid) < (limitsUs[i] as number))) return;
    }
    console.error(`${this.kind.title} is still busy after ${withinMs / 1000} s without load`);
  }

  /** Sends a command to every process, and waits for the replies. */
  async callAll(words: readonly string[]): Promise<void> {
    const call = async (process: ServerProcess): Promise<void> => {
      const client = await RawClient.connect({ port: process.port });
      const reply = await client.call(...words);
      await client.close();
      if (reply instanceof RespError)
        throw new Error(`${this.kind.title} refused ${words.join(' ')}: ${reply.message}`);
    };
    await Promise.all(this.processes.map(call));
  }

  /** Reads the server's files into the page cache. */
  warmPageCache(): void {
    this.forEachFile(['cat', '{}', '+']);
  }

  /** Drops the server's files, and no others, from the page cache. Dirty pages would stay, so they are written first. */
  dropPageCache(): void {
    this.forEachFile(['sync', '{}', '+']);
    this.forEachFile(['dd', 'if={}', 'iflag=nocache', 'count=0', ';']);
  }

  /** Drops the server's clean pages every second, without blocking this process, until the returned function is called. */
  keepCold(): () => void {
    const drop = 'find "$0" -type f -size +1M -exec dd if={} iflag=nocache count=0 status=none \\;';
    const loop = spawn('sh', ['-c', `while [ -d "$0" ]; do ${drop}; sleep 1; done`, this.directory], {
      stdio: 'ignore',
    });
    return () => void loop.kill();
  }

  /** The exit status is ignored, because a compaction may delete a file meanwhile. */
  private forEachFile(command: readonly string[]): void {
    spawnSync('find', [this.directory, '-type', 'f', '-exec', ...command], { stdio: 'ignore' });
  }
}
