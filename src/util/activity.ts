/**
 * Tells what the event loop spends the present tick on. Each source of work names itself when it begins, and is charged
 * until the next one does. That costs one reading of the clock for each change. Work may also name its *subject*, a command
 * and a key, and each cause remembers the subject that has taken longest.
 *
 * There is one instance because there is one event loop. It does nothing until env/tick-watch.ts attaches itself, so tools and
 * simulations do not pay for it.
 */

import { type Bytes, copyInto, copyOf, EMPTY } from './bytes.ts';

/** A subject that takes less explains no long tick. */
export const NAMED_MS = 1;

/** A longer key is cut off. */
const MAX_KEY_BYTES = 128;

/** A replica that stores a write does not know its command, which is then empty. */
export interface Subject {
  readonly command: string;
  readonly key: Uint8Array;
}

/** `processor` means that the thread was ready to run, but the operating system ran something else. */
export type CauseKind = 'command' | 'message' | 'job' | 'garbage-collection' | 'processor' | 'other';

export class Cause {
  readonly kind: CauseKind;
  /** The name of the command, bus method or job. It is empty if that is not known. */
  name: string;
  /** Its time in the present tick. */
  spentMs = 0;
  /** Its longest subject in the last tick in which it ran, and the time of that. */
  subject: Subject | undefined = undefined;
  subjectMs = 0;

  constructor(kind: CauseKind, name = '') {
    this.kind = kind;
    this.name = name;
  }
}

export const OTHER = new Cause('other');
export const COMMANDS = new Cause('command');

export interface ActivityHost {
  nowMs(): number;
  /** Has `close` called at the end of this tick. */
  closeLater(): void;
}

class Activity {
  current = OTHER;
  private host: ActivityHost | undefined = undefined;
  private isOpen = false;
  private sinceMs = 0;
  private readonly charged: Cause[] = [];
  /** The present subject, if `command` is set. The key is copied, because its bytes are only lent. */
  private command: string | undefined = undefined;
  private readonly key = new Uint8Array(MAX_KEY_BYTES);
  private keyLength = 0;

  get isOn(): boolean {
    return this.host !== undefined;
  }

  /** The real time. It stands still until a host is attached. */
  nowMs(): number {
    return this.host?.nowMs() ?? 0;
  }

  attach(host: ActivityHost): void {
    this.host = host;
  }

  begin(cause: Cause): void {
    const { host } = this;
    if (cause === this.current || host === undefined) return;
    this.charge(host.nowMs());
    this.current = cause;
    if (this.isOpen) return;
    this.isOpen = true;
    host.closeLater();
  }

  /** Names the subject of the work that follows, until the next subject or cause. The key is bytes[start, end). */
  about(command: string, bytes: Bytes = EMPTY, start = 0, end = bytes.length): void {
    const { host } = this;
    if (host === undefined) return;
    if (this.current === OTHER) this.begin(COMMANDS);
    else this.charge(host.nowMs());
    this.name(command, bytes, start, end);
  }

  /** Charges the time since `commands` began to one of them, which has turned out to be slow. Without `key`, the subject stays. */
  blame(command: Cause, key?: Bytes): void {
    if (this.current !== COMMANDS) return;
    this.current = command;
    if (key !== undefined) this.name(command.name, key, 0, key.length);
    this.begin(COMMANDS);
  }

  private name(command: string, bytes: Bytes, start: number, end: number): void {
    this.command = command;
    this.keyLength = copyInto(this.key, 0, bytes, start, Math.min(end, start + MAX_KEY_BYTES));
  }

  /** Says that `close` is about to be called anyway. */
  expectClose(): void {
    this.isOpen = true;
  }

  /** Ends a tick that has taken `busyMs`, and returns the cause with the most time. */
  close(nowMs: number, busyMs: number): Cause {
    this.charge(nowMs);
    this.current = OTHER;
    this.isOpen = false;
    let top = OTHER;
    let topMs = 0;
    let unchargedMs = busyMs;
    for (let cause = this.charged.pop(); cause !== undefined; cause = this.charged.pop()) {
      if (cause.spentMs > topMs) [top, topMs] = [cause, cause.spentMs];
      unchargedMs -= cause.spentMs;
      cause.spentMs = 0;
    }
    return unchargedMs > topMs ? OTHER : top;
  }

  private charge(nowMs: number): void {
    const { current } = this;
    if (current !== OTHER && nowMs > this.sinceMs) {
      const ms = nowMs - this.sinceMs;
      if (current.spentMs === 0) {
        this.charged.push(current);
        current.subject = undefined;
        current.subjectMs = NAMED_MS;
      }
      current.spentMs += ms;
      if (this.command !== undefined && ms >= current.subjectMs) {
        current.subject = { command: this.command, key: copyOf(this.key.subarray(0, this.keyLength)) };
        current.subjectMs = ms;
      }
    }
    this.command = undefined;
    this.sinceMs = nowMs;
  }
}

export const activity = new Activity();
