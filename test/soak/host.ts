/** One machine of a soak: a network namespace, a file system of its own, and Kvorum on them. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { must } from '../../src/util/assert.ts';
import type { NodeOptions } from '../support/cluster-process.ts';
import { DISK_ERRORS, isErrorLine } from '../support/log-errors.ts';
import { childrenOf, killTree } from '../support/process-tree.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { ShiftedClock } from '../support/shifted-clock.ts';
import type { Timeline } from './timeline.ts';

/** Every machine has its own address. The harness uses the plain port only to see that a node has started. */
export const TLS_PORT = 7100;
const PLAIN_PORT = 7000;

/** With fewer cores, the nodes, the tools and the clients wait for one another. */
export const ENOUGH_CORES = 8;
export const IS_CROWDED = availableParallelism() < ENOUGH_CORES;

/** This is what docs/sizing.md advises for nodes with less than two cores each. */
const CROWDED_FLAGS = IS_CROWDED ? ['--v8-pool-size=1'] : [];

/** `kvorum status` reports a problem below one free gibibyte. */
const DISK_BYTES = 2 * 2 ** 30;
const FILLER_BYTES = 32 * 2 ** 20;
/** Half of a node's reserve. It frees some more by itself. */
const NARROW_BYTES = 6 * 2 ** 20;

/** A node may report a failed write some time after it was tried. */
const DISK_ERROR_DELAY_MS = 5_000;

/** A stuttering machine runs in one of so many steps. */
const STUTTER = { steps: 3, stepMs: 50 };

export interface HostOptions {
  readonly number: number;
  readonly timeline: Timeline;
  readonly start: NodeOptions & { readonly directory: string };
}

export class Host {
  readonly number: number;
  readonly name: string;
  readonly host: string;
  readonly directory: string;
  readonly clock: ShiftedClock;
  /** These take effect at the next start. */
  main: string | undefined;
  shards: number | undefined;
  nodeFlags: readonly string[] = [];
  /** Whether it has been drained, and the members are about to cut it off. */
  isLeaving = false;
  private readonly options: HostOptions;
  private server: ServerProcess | undefined;
  private stuttering: NodeJS.Timeout | undefined;
  private fullUntilMs = 0;

  constructor(options: HostOptions) {
    this.options = options;
    this.number = options.number;
    this.name = `m${options.number}`;
    this.host = must(options.start.host, 'a machine has an address');
    this.main = options.start.main;
    this.directory = options.start.directory;
    mkdirSync(this.directory);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'tmpfs', this.directory]);
    this.clock = new ShiftedClock(`${this.directory}.clock`);
  }

  get address(): string {
    return `${this.host}:${TLS_PORT}`;
  }

  get pid(): number {
    return must(this.server, 'the machine runs').pid;
  }

  get isUp(): boolean {
    return this.server !== undefined;
  }

  get usedBytes(): number {
    const { blocks, bfree, bsize } = statfsSync(this.directory);
    return (blocks - bfree) * bsize;
  }

  get usedInodes(): number {
    const { files, ffree } = statfsSync(this.directory);
    return files - ffree;
  }

  async start(): Promise<void> {
    const { start, timeline } = this.options;
    const shards = this.shards === undefined ? [] : ['--shards', String(this.shards)];
    const server = (this.server = await startKvorum({
      ...start,
      main: this.main,
      nodeFlags: [...CROWDED_FLAGS, ...this.nodeFlags, this.clock.nodeFlag],
      port: PLAIN_PORT,
      directory: join(this.directory, 'data'),
      flags: [...(start.flags ?? []), '--tls-port', String(TLS_PORT), ...shards],
      onLine: (line) => this.log(line),
    }));
    void server.exited.then(({ code, signal }) => {
      if (this.server === server) timeline.violate(new Error(`${this.name} has ended by itself: ${code ?? signal}`));
    });
  }

  async stop(): Promise<void> {
    const { code, signal } = await this.release().stop();
    if (code !== 0) throw new Error(`${this.name} has not stopped cleanly: ${code ?? signal}`);
  }

  async kill(): Promise<void> {
    const server = this.release();
    killTree(server.pid);
    await server.exited;
  }

  /** Signals the shards too. */
  signal(name: 'SIGSTOP' | 'SIGCONT'): void {
    for (const pid of [this.pid, ...childrenOf(this.pid)]) process.kill(pid, name);
  }

  /** The machine runs for only a part of the time, as under a CPU quota. */
  stutter(): void {
    let step = 0;
    this.stuttering = setInterval(
      () => this.signal(++step % STUTTER.steps === 0 ? 'SIGCONT' : 'SIGSTOP'),
      STUTTER.stepMs,
    );
  }

  endStutter(): void {
    clearInterval(this.stuttering);
    this.signal('SIGCONT');
  }

  /** Another program takes every free block. The file system shrinks first, to spare the memory. */
  async fillDisk(): Promise<void> {
    this.fullUntilMs = Infinity;
    this.resize(this.usedBytes + FILLER_BYTES);
    try {
      for (;;) await appendFile(join(this.directory, 'filler'), Buffer.alloc(FILLER_BYTES));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
    }
  }

  /** Leaves so little room that the node takes only deletions. */
  narrowDisk(): void {
    this.fullUntilMs = Infinity;
    this.resize(this.usedBytes + NARROW_BYTES);
  }

  /** Requires: the machine is down. */
  emptyDisk(): void {
    rmSync(join(this.directory, 'data'), { recursive: true });
  }

  freeDisk(): void {
    rmSync(join(this.directory, 'filler'), { force: true });
    this.resize(DISK_BYTES);
    this.fullUntilMs = performance.now() + DISK_ERROR_DELAY_MS;
  }

  loseDisk(): void {
    execFileSync('umount', ['--lazy', this.directory]);
  }

  private resize(bytes: number): void {
    execFileSync('mount', ['-o', `remount,size=${bytes}`, this.directory]);
  }

  private release(): ServerProcess {
    const server = must(this.server, 'the machine runs');
    this.server = undefined;
    return server;
  }

  private log(line: string): void {
    const { timeline } = this.options;
    timeline.append(this.name, line);
    if (line.includes('gathering slots that')) timeline.count('gatherings');
    if (line.includes('about to be removed from its cluster')) this.isLeaving = true;
    if (!isErrorLine(line)) return;
    if (performance.now() < this.fullUntilMs && DISK_ERRORS.test(line))
      timeline.count('logged errors with an explanation');
    else timeline.violate(new Error(`${this.name} has logged an error that no fault explains: ${line}`));
  }
}
