/**
 * A throwaway copy of this machine: an overlay of its root file system, with a network and processes of its own. A test
 * can install packages, add users and use port 6379 there without changing the machine. It needs root.
 */

import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const CHECKOUT = fileURLToPath(new URL('../../../', import.meta.url));

/** Runs a program on the machine itself, and returns its output. Rejects if it fails. */
export async function run(
  command: string,
  args: readonly string[],
  options: { cwd?: string; env?: NodeJS.ProcessEnv } = {},
) {
  try {
    return (await promisify(execFile)(command, args, { ...options, maxBuffer: Infinity })).stdout.trim();
  } catch (error) {
    const { message, stdout } = error as Error & { stdout?: string };
    throw new Error(`${message}${stdout ?? ''}`, { cause: error });
  }
}

/** Repeats `attempt` until it succeeds, and rejects with its last error after a minute. */
export async function eventually<T>(attempt: () => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + 60_000;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
      await sleep(500);
    }
  }
}

/** $1 is an empty folder, and $2 a folder of the machine that appears as /mnt. */
const SET_UP = `
  mount -t tmpfs tmpfs "$1"
  cd "$1"
  mkdir upper work root
  mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
  mount -t proc proc root/proc
  mount -t sysfs sysfs root/sys
  mount --rbind /dev root/dev
  mount --bind "$2" root/mnt
  ip link set lo up
  cd root
  pivot_root . tmp
  umount --lazy /tmp
  echo ready
  read -r ignored`;

export class Sandbox {
  private readonly holder: ChildProcess;
  private readonly mountPoint: string;
  private readonly firstPid: string;

  private constructor(holder: ChildProcess, mountPoint: string) {
    this.holder = holder;
    this.mountPoint = mountPoint;
    this.firstPid = readFileSync(`/proc/${holder.pid}/task/${holder.pid}/children`, 'utf8').trim();
  }

  /** Creates a sandbox in which the machine's folder `shared` appears as /mnt. */
  static async create(shared: string): Promise<Sandbox> {
    assert.equal(process.getuid?.(), 0, 'the sandbox needs root');
    const mountPoint = mkdtempSync(join(tmpdir(), 'kvorum-sandbox-'));
    const namespaces = ['--mount', '--net', '--pid', '--fork', '--kill-child'];
    const holder = spawn('unshare', [...namespaces, 'sh', '-ec', SET_UP, 'sh', mountPoint, shared], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const [first] = (await Promise.race([once(holder.stdout, 'data'), once(holder, 'close')])) as [unknown];
    assert.equal(String(first).trim(), 'ready', 'failed to create the sandbox');
    return new Sandbox(holder, mountPoint);
  }

  /** Runs a shell script with `args` as its parameters, and returns its output. Rejects if a command fails. */
  shell(script: string, ...args: readonly string[]): Promise<string> {
    return run('nsenter', ['--target', this.firstPid, '--mount', '--net', '--pid', 'sh', '-ec', script, 'sh', ...args]);
  }

  /** Ends all processes in the sandbox, and discards its files. */
  async destroy(): Promise<void> {
    this.holder.stdin?.end();
    await once(this.holder, 'close');
    rmdirSync(this.mountPoint);
  }
}
