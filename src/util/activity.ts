/**
 * Tells what the event loop spends the present tick on. Each source of work names itself when it begins, and is charged
 * until the next one does. That costs one reading of the clock for each change.
 *
 * There is one instance because there is one event loop. It does nothing until env/tick-watch.ts attaches itself, so tools and
 * simulations do not pay for it.
 */

/** `processor` means that the thread was ready to run, but the operating system ran something else. */
export type CauseKind = 'command' | 'message' | 'job' | 'garbage-collection' | 'processor' | 'other';

export class Cause {
  readonly kind: CauseKind;
  /** The name of the command, bus method or job. It is empty if that is not known. */
  name: string;
  /** Its time in the present tick. */
  spentMs = 0;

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

  /** Charges the time since `commands` began to one of them, which has turned out to be slow. */
  blame(command: Cause): void {
    if (this.current !== COMMANDS) return;
    this.current = command;
    this.begin(COMMANDS);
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
      if (current.spentMs === 0) this.charged.push(current);
      current.spentMs += nowMs - this.sinceMs;
    }
    this.sinceMs = nowMs;
  }
}

export const activity = new Activity();
