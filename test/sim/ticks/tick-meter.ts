/** Finds, for each simulated node, the tick of its event loop in which it has done most. */

import type { Machine } from '../node/machine.ts';
import { workSoFar } from '../cost/meter.ts';
import { Life } from '../event-loop.ts';

export interface TickWork {
  /** The records that the engine has read and written. */
  readonly cells: number;
  /** Their bytes, and those sent to other nodes. */
  readonly bytes: number;
  /** Real time, which no test may judge. It shows work in memory. */
  readonly ms: number;
}

const NO_WORK: TickWork = { cells: 0, bytes: 0, ms: 0 };

function totalWork(): TickWork {
  const { recordsRead, recordsWritten, bytesRead, bytesWritten, bytesSent } = workSoFar();
  return { cells: recordsRead + recordsWritten, bytes: bytesRead + bytesWritten + bytesSent, ms: performance.now() };
}

function merged(a: TickWork, b: TickWork, of: (a: number, b: number) => number): TickWork {
  return { cells: of(a.cells, b.cells), bytes: of(a.bytes, b.bytes), ms: of(a.ms, b.ms) };
}

/** All that follows a callback of a process, up to the next callback of any process, is that process's work. */
let running: { readonly life: Life; readonly tick: number; readonly since: TickWork } | undefined;
let ticks = new WeakMap<Life, { readonly tick: number; readonly work: TickWork; readonly most: TickWork }>();

function switchTo(next: Life | undefined): void {
  const now = totalWork();
  if (running !== undefined) {
    const { life, tick, since } = running;
    const known = ticks.get(life);
    const added = merged(now, since, (a, b) => a - b);
    const work = merged(known?.tick === tick ? known.work : NO_WORK, added, (a, b) => a + b);
    ticks.set(life, { tick, work, most: merged(known?.most ?? NO_WORK, work, Math.max) });
  }
  running = next && { life: next, tick: next.tickCount, since: now };
}

Life.prototype.note = function () {
  switchTo(this);
};

/** Returns the most that each machine has done in one tick since the last call. */
export function takeBusiestTicks(machines: readonly Machine[]): TickWork[] {
  switchTo(undefined);
  const busiest = machines.map(({ life }) => ticks.get(life)?.most ?? NO_WORK);
  ticks = new WeakMap();
  return busiest;
}
