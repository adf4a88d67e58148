/** How the process announces that it is running: its command line, the pid file, systemd, upstart, syslog. */

import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync, unlinkSync, writeFileSync } from 'node:fs';
import { type Log, messageOf } from './env.ts';

const PROCESS_NAME_FILE = '/proc/self/comm';

/** Replaces the arguments after the program's name, as `ps` shows them. What exceeds the old length is cut off. */
export function setCommandLine(args: readonly string[]): void {
  const title = [process.argv0, ...process.execArgv, process.argv[1], ...args].join(' ');
  try {
    // Node.js renames the process too, which would hide it from `pidof` and start-stop-daemon.
    const name = readFileSync(PROCESS_NAME_FILE, 'utf8').trimEnd();
    process.title = title;
    writeFileSync(PROCESS_NAME_FILE, name);
  } catch {
    process.title = title;
  }
}

/** Writes the process id to `path`. Returns the reason if that fails. */
export function writePidFile(path: string): string | undefined {
  try {
    writeFileSync(path, `${process.pid}\n`);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}

export function removePidFile(path: string): void {
  try {
    unlinkSync(path);
  } catch {
    // Its directory may belong to another user: then the file outlives the process, as with Redis.
  }
}

export type Supervisor = 'no' | 'systemd' | 'upstart';

/** Who waits for this process to be ready, as `supervised` and the environment say. `missing`: what should be there. */
export function supervisorOf(wish: Supervisor | 'auto'): {
  readonly supervisor: Supervisor;
  readonly missing?: string;
} {
  const { NOTIFY_SOCKET: socket, UPSTART_JOB: job } = process.env;
  const hasSystemd = socket !== undefined && socket !== '';
  const hasUpstart = job !== undefined && job !== '';
  if (wish === 'auto') return { supervisor: hasUpstart ? 'upstart' : hasSystemd ? 'systemd' : 'no' };
  if (wish === 'systemd' && !hasSystemd) return { supervisor: 'no', missing: 'NOTIFY_SOCKET' };
  if (wish === 'upstart' && !hasUpstart) return { supervisor: 'no', missing: 'UPSTART_JOB' };
  return { supervisor: wish };
}

/** Tells the supervisor that this process is ready to serve, or about to stop. */
export function notifySupervisor(supervisor: Supervisor, state: 'ready' | 'stopping', log: Log): void {
  if (supervisor === 'upstart' && state === 'ready') process.kill(process.pid, 'SIGSTOP');
  if (supervisor !== 'systemd') return;
  // Node.js has no datagram sockets of the unix kind.
  const words = state === 'ready' ? ['--ready', '--status=Ready to accept connections'] : ['STOPPING=1'];
  const child = spawn('systemd-notify', words, { stdio: 'ignore' });
  const failed = (reason: string): void => {
    if (state === 'ready') log.warn('failed to notify systemd of the start: use Type=exec in the unit', { reason });
  };
  child.on('error', (error) => failed(error.message));
  child.on('exit', (code) => {
    if (code !== 0) failed(`systemd-notify exited with code ${code}`);
  });
  child.unref();
}

/** A `logger` that has ended is started again at most this often. */
const LOGGER_PAUSE_MS = 10_000;
/** Bytes that wait for a `logger` which does not read. */
const LOGGER_MAX_BYTES = 256 * 1024;

/** Passes lines to syslog by the program `logger`. */
export class Syslog {
  readonly #words: readonly string[];
  readonly #onFail: (reason: string) => void;
  #child: ChildProcess | undefined;
  #startedMs = Number.NEGATIVE_INFINITY;

  constructor(ident: string, onFail: (reason: string) => void) {
    this.#words = ['--tag', ident, `--id=${process.pid}`, '--prio-prefix'];
    this.#onFail = onFail;
  }

  /** `priority`: facility × 8 + severity. */
  write(priority: number, text: string): void {
    const input = this.#running()?.stdin;
    if (input === undefined || input === null || input.writableLength > LOGGER_MAX_BYTES) return;
    input.write(`<${priority}>${text.replaceAll('\n', ' ')}\n`);
  }

  #running(): ChildProcess | undefined {
    if (this.#child !== undefined || performance.now() - this.#startedMs < LOGGER_PAUSE_MS) return this.#child;
    this.#startedMs = performance.now();
    // In a process group of its own: it has to outlive Ctrl-C, for the last lines.
    const child = spawn('logger', this.#words, { detached: true, stdio: ['pipe', 'ignore', 'ignore'] });
    const ended = (reason: string): void => {
      if (this.#child !== child) return;
      this.#child = undefined;
      this.#onFail(reason);
    };
    child.on('error', (error) => ended(error.message));
    child.on('exit', (code, signal) => ended(`logger exited: ${signal ?? `exit code ${code}`}`));
    child.stdin.on('error', () => {});
    child.unref();
    this.#child = child;
    return child;
  }
}
