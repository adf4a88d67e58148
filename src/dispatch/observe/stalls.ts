/** Reports stalls: the ticks of the event loop that are so long that clients and other nodes notice them. */

import type { Log } from '../../env/env.ts';
import { textOf } from '../../util/bytes.ts';
import type { LoggedTick } from './long-ticks.ts';

const STALL_US = 100_000;

/** The worst stall of each minute is kept for an hour. */
const MINUTE_US = 60_000_000;
const KEPT_US = 60 * MINUTE_US;

/** After a line in the log, a stall is only counted for so long, unless it is twice as long as that line's. */
const QUIET_US = 10_000_000;

export interface Stall extends LoggedTick {
  readonly id: number;
}

export class Stalls {
  private readonly log: Log;
  /** Oldest first. */
  private kept: Stall[] = [];
  private count = 0;
  private logged: Stall | undefined = undefined;

  constructor(log: Log) {
    this.log = log;
  }

  record(tick: LoggedTick): void {
    if (tick.us <= STALL_US) return;
    const stall = { ...tick, id: this.count++ };
    this.keep(stall);
    const { logged } = this;
    if (logged !== undefined && stall.startUs - logged.startUs < QUIET_US && stall.us < 2 * logged.us) return;
    this.logged = stall;
    const { us, cause, subject, id } = stall;
    const unlogged = id - (logged?.id ?? -1) - 1;
    this.log.warn('the event loop has stalled, and served no other client meanwhile', {
      ms: Math.round(us / 1000),
      cause,
      work: workOf(stall),
      ...(subject?.command ? { command: subject.command } : {}),
      ...(subject?.key.length ? { key: textOf(subject.key) } : {}),
      ...(unlogged > 0 ? { unlogged } : {}),
    });
  }

  /** Returns the worst stall of each minute in the hour before this time of the monotonic clock, longest first. */
  worst(nowUs: number): Stall[] {
    return this.since(nowUs - KEPT_US).sort((a, b) => b.us - a.us);
  }

  reset(): void {
    this.kept = [];
  }

  private keep(stall: Stall): void {
    const kept = (this.kept = this.since(stall.startUs - KEPT_US));
    const last = kept.at(-1);
    if (last === undefined || minuteOf(last) !== minuteOf(stall)) kept.push(stall);
    else if (stall.us > last.us) kept[kept.length - 1] = stall;
  }

  private since(fromUs: number): Stall[] {
    return this.kept.filter(({ startUs }) => startUs >= fromUs);
  }
}

/** The kind and name of what the node was doing, such as `job expiry`. */
export function workOf({ kind, name }: LoggedTick): string {
  return `${kind} ${name}`.trim();
}

function minuteOf({ startUs }: Stall): number {
  return Math.floor(startUs / MINUTE_US);
}
