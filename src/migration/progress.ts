/** Tells how far long work has come: keys, bytes and time left. */

import { bytesText } from '../util/bytes.ts';
import { type Clock, monotonicMs } from '../env/env.ts';

/** What is said at most so often. */
const FIRST_MS = 2_000;

export class TransferProgress {
  doneBytes = 0;
  private readonly clock: Clock;
  private readonly totalBytes: number;
  private readonly keys: () => number;
  private readonly say: (line: string) => void;
  private readonly everyMs: number;
  private readonly startMs: number;
  private saidMs: number;

  /** `totalBytes`: 0 if unknown. */
  constructor(options: {
    readonly clock: Clock;
    readonly totalBytes: number;
    readonly keys: () => number;
    readonly say: (line: string) => void;
    readonly everyMs: number;
  }) {
    this.clock = options.clock;
    this.totalBytes = options.totalBytes;
    this.keys = options.keys;
    this.say = options.say;
    this.everyMs = options.everyMs;
    this.startMs = this.nowMs();
    this.saidMs = this.startMs + Math.min(FIRST_MS, this.everyMs) - this.everyMs;
  }

  advance(bytes: number): void {
    this.doneBytes += bytes;
    const nowMs = this.nowMs();
    if (nowMs - this.saidMs < this.everyMs) return;
    this.saidMs = nowMs;
    this.say(this.line());
  }

  get seconds(): number {
    return (this.nowMs() - this.startMs) / 1000;
  }

  /** `42 %: 1.3 GiB of 3.1 GiB, 4,200,000 keys, 31 s left`. */
  line(): string {
    const { doneBytes, totalBytes, seconds } = this;
    const keys = `${this.keys().toLocaleString('en')} keys`;
    if (totalBytes === 0) return `${bytesText(doneBytes)}, ${keys}`;
    const part = Math.min(doneBytes / totalBytes, 1);
    const left = part === 0 ? 'time left unknown' : `${timeOf((seconds * (1 - part)) / part)} left`;
    return `${Math.floor(part * 100)} %: ${bytesText(doneBytes)} of ${bytesText(totalBytes)}, ${keys}, ${left}`;
  }

  private nowMs(): number {
    return monotonicMs(this.clock);
  }
}

/** `45 s`, `3 min 20 s`, `2 h 5 min`. */
function timeOf(seconds: number): string {
  const whole = Math.ceil(seconds);
  if (whole < 60) return `${whole} s`;
  if (whole < 3600) return `${Math.floor(whole / 60)} min ${whole % 60} s`;
  return `${Math.floor(whole / 3600)} h ${Math.floor((whole % 3600) / 60)} min`;
}
