/** Adds jobs to one library's queue at a steady pace, and judges what became of them. */

import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../support/until.ts';
import type { Library, QueueLoad } from './queue-load.ts';

const PAUSE_MS = 80;
/** A worker or producer is stuck after this long without progress. Libraries back off before they reconnect. */
const PATIENCE_MS = 30_000;
const MESSAGE_MS = 500;
const SHOWN_JOBS = 10;
const SHOWN_OUTPUT = 3_000;

export class JobStream {
  readonly library: Library;
  private readonly load: QueueLoad;
  private lastId = 0;
  private acknowledged = 0;

  constructor(library: Library, load: QueueLoad) {
    this.library = library;
    this.load = load;
  }

  /**
   * Adds jobs until `events` has ended, and prints the result. Returns whether the worker still works and, if `isExact`,
   * whether every job was accepted and done once.
   */
  async during(events: Promise<unknown>, isExact: boolean): Promise<boolean> {
    const { load } = this;
    const firstId = this.lastId + 1;
    const added: number[] = [];
    const errors: string[] = [];
    let longestMs = 0;
    const add = async (): Promise<void> => {
      const id = ++this.lastId;
      const startMs = performance.now();
      const timeout = sleep(PATIENCE_MS, undefined, { ref: false }).then(() => Promise.reject(new Error('no answer')));
      await Promise.race([load.add(id), timeout]).then(
        () => {
          added.push(id);
          this.acknowledged++;
        },
        (error: unknown) => errors.push(String(error)),
      );
      longestMs = Math.max(longestMs, performance.now() - startMs);
    };
    const ended = events.then(() => true);
    while (!(await Promise.race([ended, sleep(PAUSE_MS, false)]))) await add();
    // This job comes after all faults, so it shows whether the worker has recovered.
    await add();
    // A subscriber may still be reconnecting, and is never sent what it has missed.
    for (let ms = 0; this.library === 'pubsub' && ms < PATIENCE_MS; ms += MESSAGE_MS) {
      await sleep(MESSAGE_MS);
      if (load.done.has(this.lastId)) break;
      await add();
    }
    const awaited = isExact ? added : [this.lastId];
    const isOver = (): boolean => !load.worker.running || this.undone(awaited).length === 0;
    for (let before = -1; !isOver() && load.done.size > before;) {
      before = load.done.size;
      await until('the jobs are done', isOver, PATIENCE_MS).catch(() => undefined);
    }

    const lost = this.undone(added);
    const repeated = [...load.done].flatMap(([id, times]) => (id >= firstId && times > 1 ? [id] : []));
    const state = load.worker.running ? (load.done.has(this.lastId) ? 'works' : 'is stuck') : 'has exited';
    const isRight = state === 'works' && (!isExact || lost.length + repeated.length + errors.length === 0);
    const counts = `${added.length} jobs added in at most ${Math.round(longestMs)} ms, ${errors.length} refused, ${lost.length} not done, ${repeated.length} repeated`;
    console.log(`  ${isRight ? 'ok    ' : 'FAILED'} ${this.library}: ${counts}; the worker ${state}`);
    if (isRight) return true;
    for (const [name, all] of Object.entries({ lost, repeated, errors }))
      if (all.length > 0) console.log(`${name}: ${all.slice(0, SHOWN_JOBS).join(', ')}`);
    console.log(load.worker.output.slice(-SHOWN_OUTPUT));
    return false;
  }

  /** Watches for `ms`, and returns the longest time in which no job was done, or none was added. */
  async longestPauseMs(ms: number, of: 'worker' | 'producer'): Promise<number> {
    const progress = (): number => (of === 'worker' ? this.load.done.size : this.acknowledged);
    const startMs = performance.now();
    let last = { count: progress(), atMs: startMs };
    let longestMs = 0;
    while (performance.now() - startMs < ms) {
      await sleep(PAUSE_MS);
      const now = { count: progress(), atMs: performance.now() };
      longestMs = Math.max(longestMs, now.atMs - last.atMs);
      if (now.count > last.count) last = now;
    }
    return longestMs;
  }

  private undone(ids: readonly number[]): number[] {
    const { done } = this.load;
    return ids.filter((id) => !done.has(id));
  }
}
