/** Starts servers as child processes, for tests and benches: Kvorum here, redis-server in redis-process.ts. */

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { freePort } from './free-port.ts';
import { isErrorLine, noteLogError } from './log-errors.ts';

const START_TIMEOUT_MS = 60_000;
const STOP_TIMEOUT_MS = 20_000;
/** Output kept for messages, in characters. */
const OUTPUT_KEPT = 20_000;

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

export interface StartOptions {
  /** Address that it answers at; default 127.0.0.1. */
  readonly host?: string;
  /** Without one: a free port. */
  readonly port?: number;
  /** Without one: a fresh folder, removed by `stop`. */
  readonly directory?: string;
  /** Configuration file. */
  readonly file?: string;
  /** Words after `--port` and `--dir`. */
  readonly flags?: readonly string[];
  /** Another Kvorum: the path of its main.js (default: the one compiled next to this test). */
  readonly main?: string | undefined;
  /** Words for node before the script. */
  readonly nodeFlags?: readonly string[];
  /** A command that runs the server's command, for example in a network namespace. */
  readonly launcher?: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  /** Whether `stop` removes a directory that was given. */
  readonly ownsDirectory?: boolean;
  /** Kills the server that long after its spawn, ready or not. */
  readonly killAfterMs?: number;
  /** Gets each line that the server prints, and then has to judge the errors among them (log-errors.ts). */
  readonly onLine?: (line: string) => void;
}

/** A test that fails must not leave its servers behind. */
const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A running server. */
export class ServerProcess implements Address {
  readonly host: string;
  readonly port: number;
  readonly directory: string;
  readonly exited: Promise<Exit>;
  /** From spawn to the first answer to PING. */
  startMs = 0;
  private readonly child: ChildProcess;
  private ownsDirectory: boolean;
  private text = '';
  private gone = false;

  constructor(child: ChildProcess, { host, port }: Address, directory: string, ownsDirectory: boolean) {
    this.child = child;
    this.host = host;
    this.port = port;
    this.directory = directory;
    this.ownsDirectory = ownsDirectory;
    const keep = (chunk: Buffer): void => {
      this.text = (this.text + chunk.toString()).slice(-OUTPUT_KEPT);
    };
    running.add(child);
    child.once('close', () => running.delete(child));
    child.stdout?.on('data', keep);
    child.stderr?.on('data', keep);
    this.exited = new Promise((resolve) => {
      child.once('error', (error) => {
        this.text += String(error);
        this.gone = true;
        resolve({ code: -1, signal: null });
      });
      child.once('close', (code, signal) => {
        this.gone = true;
        resolve({ code, signal });
      });
    });
  }

  get pid(): number {
    return this.child.pid ?? -1;
  }

  /** As the tools take it. */
  get address(): string {
    return `${this.host}:${this.port}`;
  }

  get running(): boolean {
    return !this.gone;
  }

  /** The last of what it printed. */
  get output(): string {
    return this.text;
  }

  /** kill -9, and waits for the end. The data stays. */
  async kill(): Promise<Exit> {
    this.child.kill('SIGKILL');
    return this.exited;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** SIGTERM and waits; SIGKILL when that takes too long. Removes a folder of its own. */
  async stop(): Promise<Exit> {
    this.child.kill('SIGTERM');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), STOP_TIMEOUT_MS);
    const exit = await this.exited;
    clearTimeout(timer);
    this.removeDirectory();
    return exit;
  }

  /** The directory stays when this server stops. Returns true if it would have been removed. */
  disown(): boolean {
    const owned = this.ownsDirectory;
    this.ownsDirectory = false;
    return owned;
  }

  removeDirectory(): void {
    if (this.ownsDirectory) rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Spawns a program that is no Redis server in `directory`, without waiting for it. */
export function startProgram(
  [command, ...words]: readonly [string, ...string[]],
  { directory, port = 0, environment }: Pick<StartOptions, 'port' | 'environment'> & { readonly directory: string },
): ServerProcess {
  const env = { ...process.env, ...environment };
  const child = spawn(command, words, { cwd: directory, env, stdio: ['ignore', 'pipe', 'pipe'] });
  return new ServerProcess(child, { host: '127.0.0.1', port }, directory, false);
}

/** Spawns and waits until PING is answered. Throws with what the server printed when it ends or stays silent. */
export async function startServer(command: string, words: readonly string[], options: StartOptions) {
  const port = options.port ?? (await freePort());
  const directory = options.directory ?? mkdtempSync(join(tmpdir(), 'kvorum-test-'));
  const started = performance.now();
  const { host = '127.0.0.1', launcher = [] } = options;
  const [program = command, ...rest] = [...launcher, command, ...words];
  const child = spawn(program, [...rest, '--port', String(port), '--dir', directory, ...(options.flags ?? [])], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, ...options.environment },
  });
  const server = new ServerProcess(
    child,
    { host, port },
    directory,
    options.ownsDirectory ?? options.directory === undefined,
  );
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', options.onLine ?? judgeLine);
  if (options.killAfterMs !== undefined) setTimeout(() => child.kill('SIGKILL'), options.killAfterMs).unref();
  while (!(await answersPing(host, port))) {
    if (!server.running) throw new Error(`${command} ended at its start:\n${server.output}`);
    if (performance.now() - started > START_TIMEOUT_MS) {
      await server.kill();
      throw new Error(`${command} did not answer within ${START_TIMEOUT_MS} ms:\n${server.output}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  server.startMs = performance.now() - started;
  return server;
}

/** The test learns of a failed start from the rejection. */
function judgeLine(line: string): void {
  if (isErrorLine(line) && !line.includes('the node could not start')) noteLogError(line);
}

/** True for any answer but -LOADING: a server with a password says NOAUTH. */
function answersPing(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port });
    const finish = (answer: boolean): void => {
      socket.destroy();
      resolve(answer);
    };
    socket.setTimeout(1_000, () => finish(false));
    socket.once('error', () => finish(false));
    socket.once('close', () => resolve(false));
    socket.once('connect', () => socket.write('PING\r\n'));
    socket.once('data', (chunk) => finish(!chunk.toString().startsWith('-LOADING')));
  });
}

/** The server compiled next to this test. */
export const KVORUM_MAIN = fileURLToPath(new URL('../../src/main.js', import.meta.url));

/** With KVORUM_TEST_IO_THREADS=N, every Kvorum starts with `io-threads N`. */
export const IO_THREADS = Number(process.env['KVORUM_TEST_IO_THREADS'] ?? 1);

export function startKvorum(options: StartOptions = {}): Promise<ServerProcess> {
  const threads = IO_THREADS === 1 ? [] : ['--io-threads', String(IO_THREADS)];
  return startServer(
    process.execPath,
    [...(options.nodeFlags ?? []), options.main ?? KVORUM_MAIN, ...(options.file === undefined ? [] : [options.file])],
    { ...options, flags: [...threads, ...(options.flags ?? [])] },
  );
}
