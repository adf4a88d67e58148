/**
 * The file that the log is written to, or standard output.
 *
 * Invariants: a failed write never throws and never blocks the caller. Up to `MAX_WAITING_BYTES` of unwritten lines are
 * kept and retried; older ones are dropped and counted. Lines are never interleaved: after a partial write, the next
 * write resumes where it ended.
 *
 * The log follows the file name. Once the file was renamed or removed (logrotate), the next line creates a new one. It
 * is opened for appending, so it may be truncated at any time (logrotate's copytruncate).
 */

import { messageOf } from './env.ts';
import { closeSync, fstatSync, mkdirSync, openSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';

/** Lines kept while the disk is full, or the pipe is not being read: enough for what led to it. */
const MAX_WAITING_BYTES = 256 * 1024;

const RETRY_MS = 500;

/** Reopening these fails where they are sockets, or belong to another user. */
const STANDARD: Readonly<Record<string, number>> = { '': 1, '/dev/stdout': 1, '/dev/stderr': 2 };

export interface Loss {
  readonly lines: number;
  readonly reason: string;
}

export class LogFile {
  readonly #path: string;
  readonly #isStandard: boolean;
  readonly #onLoss: (loss: Loss) => void;
  #descriptor: number;
  readonly #waiting: Buffer[] = [];
  #waitingBytes = 0;
  /** A part of the first waiting line is written. */
  #isCut = false;
  #lost = 0;
  #failure: string | undefined;
  #retry: NodeJS.Timeout | undefined;

  /** Throws if the file cannot be opened. `onLoss` is called once lines can be written again. */
  constructor(path: string, onLoss: (loss: Loss) => void) {
    this.#path = path;
    this.#onLoss = onLoss;
    const standard = STANDARD[path];
    this.#isStandard = standard !== undefined;
    this.#descriptor = standard ?? opened(path);
    // A full pipe must not hold up the server: this makes writing to it fail instead. Errors are seen in #drain.
    if (this.#isStandard) for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {});
    process.on('exit', () => this.#drain());
  }

  write(line: string): void {
    if (this.#hasMoved()) this.reopen();
    const bytes = Buffer.from(line);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length;
    this.#drain();
  }

  /** Opens the file by its name again. Without success the old one stays in use. */
  reopen(): void {
    if (this.#isStandard) return;
    try {
      const descriptor = opened(this.#path);
      closeSync(this.#descriptor);
      this.#descriptor = descriptor;
      if (this.#isCut) {
        // Its beginning is in the old file.
        this.#waitingBytes -= this.#waiting.shift()?.length ?? 0;
        this.#isCut = false;
      }
    } catch (error) {
      this.#failed(error);
    }
  }

  #hasMoved(): boolean {
    if (this.#isStandard) return false;
    try {
      const there = statSync(this.#path, { throwIfNoEntry: false });
      const open = fstatSync(this.#descriptor);
      return there === undefined || there.ino !== open.ino || there.dev !== open.dev;
    } catch {
      return false;
    }
  }

  #drain(): void {
    try {
      for (let [first] = this.#waiting; first !== undefined; [first] = this.#waiting) {
        const count = writeSync(this.#descriptor, first);
        this.#waitingBytes -= count;
        this.#isCut = count < first.length;
        if (!this.#isCut) this.#waiting.shift();
        else this.#waiting[0] = first.subarray(count);
      }
    } catch (error) {
      this.#failed(error);
      this.#dropOldest();
      this.#retry ??= setTimeout(() => {
        this.#retry = undefined;
        this.#drain();
      }, RETRY_MS).unref();
      return;
    }
    const loss = { lines: this.#lost, reason: this.#failure ?? '' };
    this.#lost = 0;
    this.#failure = undefined;
    if (loss.lines > 0) this.#onLoss(loss);
  }

  #dropOldest(): void {
    const first = this.#isCut ? 1 : 0;
    while (this.#waitingBytes > MAX_WAITING_BYTES && this.#waiting.length > first) {
      const [dropped] = this.#waiting.splice(first, 1);
      this.#waitingBytes -= dropped?.length ?? 0;
      this.#lost++;
    }
  }

  /** Reports the failure once on standard error, where a supervisor may see it. */
  #failed(error: unknown): void {
    const reason = messageOf(error);
    const isKnown = this.#failure !== undefined;
    this.#failure = reason;
    if (isKnown || this.#isStandard) return;
    try {
      writeSync(2, `kvorum: the log cannot be written: ${reason}\n`);
    } catch {
      // Standard error is not writable either.
    }
  }
}

function opened(path: string): number {
  mkdirSync(dirname(path), { recursive: true });
  return openSync(path, 'a');
}
