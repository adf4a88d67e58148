/**
 * Moves a computation that exceeds the budget of one tick (util/budget.ts) to a worker thread.
 *
 * ```
 * compute ── within its budget ──▶ result
 *    └── beyond it: copies the inputs, starts a job, throws Miss ──▶ the caller runs again ──▶ the job's result
 * ```
 *
 * Every caller of a handler can wait for a `Miss`, so this works in EXEC, in scripts and in a cluster alike. A job is a
 * pure function of its bytes, and its result is used only for equal bytes. So a result is never out of date: if the key
 * has changed meanwhile, the caller gets another job. To make that rare, a key has one job at a time, and computations
 * that change the key wait for it. If the inputs differ every time all the same, as in a script that writes the time into
 * a document, the computation runs on the event loop after all, since it would never end otherwise.
 *
 * There is one instance because there is one event loop. Without a thread, as in tools and simulations, every
 * computation runs at once.
 */

import { deserialize, serialize } from 'node:v8';
import { type Log, messageOf, type Thread, type Timer, type Timers, tickEnd } from '../../env/env.ts';
import { budget, mebibytes, OutOfMemory, OverBudget, work } from '../../util/budget.ts';
import { copyShared } from '../../util/bytes.ts';
import { Miss } from './miss.ts';

export interface Job {
  /** The name of a function in node/request-thread.ts. */
  readonly task: string;
  /** Its settings, as JSON text. */
  readonly settings: string;
  readonly inputs: readonly (Uint8Array | undefined)[];
  /** How many of the first inputs come from the request. The others are stored values. */
  readonly requestInputs?: number;
}

/** A job whose inputs lie one after another in memory of its own. An absent input has the length -1. */
export interface PackedJob extends Omit<Job, 'inputs'> {
  readonly bytes: Uint8Array;
  readonly lengths: Int32Array;
  /** The heap limit of the event loop, which the thread adopts. */
  readonly heapLimitBytes: number;
}

/** The thread answers with this in V8's serialization format. */
export type Outcome = { readonly value: unknown } | { readonly exceeded: 'memory' | 'time'; readonly message: string };

/** The answer of the thread is preceded by the heap that its value needs, as a double. */
const ANSWER_HEADER_BYTES = 8;

export interface Computation<T> {
  /** The key that it is about. */
  key(): string;
  /** Computes the result on the event loop. It may be abandoned at any point, so it must change nothing. */
  here(): T;
  /** The same computation for the thread. Its inputs need to be valid only within this tick. */
  job(): Job;
  /** Turns the job's value into the result. By default they are the same. */
  revive?(value: unknown): T;
  /** Whether the caller will change the key. */
  readonly writes?: boolean;
  /** Whether the caller is a script, which may use its results over many ticks and then start over. */
  readonly isOfScript?: boolean;
}

/** The caller must wait for the thread, not for the disk. */
export class Computing extends Miss {
  override readonly awaits = 'work';
}

export interface OffloadHost {
  readonly timers: Timers;
  readonly log: Log;
  startThread(): Thread<PackedJob, Uint8Array>;
}

interface Entry {
  readonly key: string;
  readonly job: PackedJob;
  readonly done: Promise<void>;
  readonly isOfScript: boolean;
  answer: Uint8Array | undefined;
  /** The `budget.runs` of its last use, or -1. */
  usedInRun: number;
  /** The number of jobs that had ended when a script last used it, or -1. */
  usedByScriptAt: number;
}

/** Results are kept for commands that run again, until nothing has been computed or used for this long. */
const KEEP_MS = 2_000;

/** A thread that has had no job for this long ends, which returns its heap to the system. */
const IDLE_THREAD_MS = 30_000;

/** The inputs and results may take this share of the heap's size. They are outside the heap. */
const KEPT_SHARE = 0.5;

/** The lengths within a job are 32-bit integers. */
const MAX_JOB_BYTES = 2 ** 30;

/** A job waits to be copied while this many are unfinished. */
const MAX_UNFINISHED = 4;

/** After this many results that nobody could use, a computation no longer moves to the thread. */
const MAX_WASTED = 2;

class Offload {
  private host: OffloadHost | undefined = undefined;
  private thread: Thread<PackedJob, Uint8Array> | undefined = undefined;
  /** The least recently used comes first. */
  private readonly entries = new Set<Entry>();
  private readonly byKey = new Map<string, Entry[]>();
  private keptBytes = 0;
  private unfinished = 0;
  private ended = 0;
  private waiters: (() => void)[] = [];
  private idleTimer: Timer | undefined = undefined;
  /** While it is set, scripts compute on the event loop. A script starts over after a job, so one exception is not enough. */
  private scriptsStay: Timer | undefined = undefined;

  attach(host: OffloadHost | undefined): void {
    this.host = host;
  }

  get hasThread(): boolean {
    return this.host !== undefined;
  }

  get isBusy(): boolean {
    return this.unfinished > 0;
  }

  /** Throws `Miss` while the key has a job, whose result a write would make useless. */
  awaitJobOf(key: string): void {
    if (this.byKey.get(key)?.some(({ answer }) => answer === undefined) === true) throw this.waiting();
  }

  /** Throws `Miss`, `OverBudget`, `OutOfMemory`, and whatever the computation throws. */
  compute<T>(computation: Computation<T>): T {
    if (this.host === undefined) return budget.within(work.REQUEST, computation, runHere);
    const known = this.entries.size === 0 ? undefined : this.byKey.get(computation.key());
    let job: Job | undefined;
    if (known !== undefined) {
      const wanted = (job = computation.job());
      const entry = known.find((each) => isSameJob(each.job, wanted));
      if (entry !== undefined) return this.use(entry, computation);
    }
    const isHeld = known?.some(({ answer }) => answer === undefined) === true;
    if (isHeld && computation.writes === true) throw this.waiting();
    try {
      return budget.within(work.TICK, computation, runHere);
    } catch (thrown) {
      if (!(thrown instanceof OverBudget || thrown instanceof OutOfMemory)) throw thrown;
    }
    if (isHeld || this.unfinished >= MAX_UNFINISHED) throw this.waiting();
    job ??= computation.job();
    if (this.mustStay(computation, job)) return this.stay(this.host, computation);
    const { done } = this.start(this.host, computation, job);
    throw new Computing(() => done);
  }

  /** Returns true if earlier jobs of this computation were wasted, and forgets them. */
  private mustStay(computation: Computation<unknown>, job: Job): boolean {
    const isOfScript = computation.isOfScript === true;
    if (isOfScript && this.scriptsStay !== undefined) return true;
    // A script may differ in any argument, even the key. Other requests differ only in the values that they find.
    const related = isOfScript
      ? [...this.entries].filter((each) => each.isOfScript)
      : (this.byKey.get(computation.key()) ?? []).filter((each) => isSameJob(each.job, job, job.requestInputs ?? 0));
    const wasted = related.filter(({ answer, usedInRun }) => answer !== undefined && usedInRun < 0);
    if (wasted.length < MAX_WASTED) return false;
    for (const entry of wasted) this.drop(entry);
    return true;
  }

  private stay<T>({ timers }: OffloadHost, computation: Computation<T>): T {
    try {
      return budget.within(work.REQUEST, computation, runHere);
    } finally {
      if (computation.isOfScript === true) {
        this.scriptsStay?.cancel();
        this.scriptsStay = timers.after(KEEP_MS, () => (this.scriptsStay = undefined));
      }
    }
  }

  private use<T>(entry: Entry, computation: Computation<T>): T {
    const { answer } = entry;
    if (answer === undefined) throw this.waiting();
    entry.usedInRun = budget.runs;
    if (computation.isOfScript === true) entry.usedByScriptAt = this.ended;
    this.entries.delete(entry);
    this.entries.add(entry);
    this.restartIdleTimer();
    const heapBytes = new DataView(answer.buffer, answer.byteOffset).getFloat64(0);
    budget.reserve(heapBytes);
    budget.spend(heapBytes + (entry.job.bytes.length >> 3));
    const outcome = deserialize(answer.subarray(ANSWER_HEADER_BYTES)) as Outcome;
    if ('value' in outcome) return computation.revive ? computation.revive(outcome.value) : (outcome.value as T);
    throw outcome.exceeded === 'memory' ? new OutOfMemory(outcome.message) : new OverBudget(outcome.message);
  }

  /** A `Miss` that lasts until a job has ended. */
  private waiting(): Miss {
    return new Computing(() =>
      this.unfinished === 0 ? Promise.resolve() : new Promise((resolve) => this.waiters.push(resolve)),
    );
  }

  private start(host: OffloadHost, computation: Computation<unknown>, job: Job): Entry {
    const key = computation.key();
    const isOfScript = computation.isOfScript === true;
    const length = job.inputs.reduce((sum, input) => sum + (input?.length ?? 0), 0);
    this.makeRoom(length);
    const packed = pack(job, length);
    const done = this.answerOf(host, packed).then((answer) => {
      entry.answer = answer;
      this.keptBytes += answer.length;
      this.unfinished--;
      this.ended++;
      // A command that has waited for it begins a new run.
      budget.begin();
      this.restartIdleTimer();
      void this.wake(host.timers);
    });
    const entry: Entry = { key, job: packed, done, isOfScript, answer: undefined, usedInRun: -1, usedByScriptAt: -1 };
    this.entries.add(entry);
    this.byKey.set(key, [...(this.byKey.get(key) ?? []), entry]);
    this.keptBytes += length;
    this.unfinished++;
    return entry;
  }

  /**
   * Drops the oldest results. A transaction or script starts over after each job and needs all its earlier results
   * again, so it fails if they do not fit.
   */
  private makeRoom(length: number): void {
    const limit = Math.min(budget.heapBytes * KEPT_SHARE, MAX_JOB_BYTES);
    let neededBytes = length;
    for (const entry of this.entries) {
      if (entry.usedInRun === budget.runs || entry.usedByScriptAt === this.ended) neededBytes += sizeOf(entry);
    }
    if (neededBytes > limit) {
      throw new OutOfMemory(`the command works on more than ${mebibytes(limit)} of large documents`);
    }
    for (const entry of this.entries) {
      if (this.keptBytes + length <= limit) return;
      if (entry.answer !== undefined) this.drop(entry);
    }
  }

  private async answerOf(host: OffloadHost, job: PackedJob): Promise<Uint8Array> {
    // Sending copies the inputs once more, so clients get a whole tick between the two copies.
    await tickEnd(host.timers);
    await tickEnd(host.timers);
    try {
      return await (this.thread ??= host.startThread()).run(job);
    } catch (error) {
      const reason = messageOf(error);
      if (this.host !== undefined) host.log.error('the thread for long computations failed', { reason });
      return encodeAnswer({ exceeded: 'memory', message: `the thread for long computations failed (${reason})` }, 0);
    }
  }

  /** Each waiter may use the budget of a tick, so they continue one per tick, after the command whose job has ended. */
  private async wake(timers: Timers): Promise<void> {
    for (const goOn of this.waiters.splice(0)) {
      await tickEnd(timers);
      goOn();
    }
  }

  private drop(entry: Entry): void {
    this.entries.delete(entry);
    this.keptBytes -= sizeOf(entry);
    const others = this.byKey.get(entry.key)?.filter((each) => each !== entry) ?? [];
    if (others.length > 0) this.byKey.set(entry.key, others);
    else this.byKey.delete(entry.key);
  }

  private restartIdleTimer(): void {
    this.idleTimer?.cancel();
    this.idleTimer = this.host?.timers.after(KEEP_MS, () => {
      if (this.unfinished > 0) return;
      for (const entry of this.entries) this.drop(entry);
      this.idleTimer = this.host?.timers.after(IDLE_THREAD_MS, () => {
        if (this.unfinished === 0) void this.endThread();
      });
    });
  }

  private async endThread(): Promise<void> {
    const { thread } = this;
    this.thread = undefined;
    await thread?.close();
  }
}

export const offload = new Offload();

function runHere<T>(computation: Computation<T>): T {
  return computation.here();
}

function sizeOf({ job, answer }: Entry): number {
  return job.bytes.length + (answer?.length ?? 0);
}

function pack({ task, settings, inputs }: Job, length: number): PackedJob {
  const bytes = Buffer.allocUnsafeSlow(length);
  const lengths = new Int32Array(inputs.length);
  let at = 0;
  inputs.forEach((input, i) => {
    lengths[i] = input?.length ?? -1;
    if (input === undefined) return;
    copyShared(bytes, at, input);
    at += input.length;
  });
  return { task, settings, bytes, lengths, heapLimitBytes: budget.heapLimitBytes };
}

export function inputsOf({ bytes, lengths }: PackedJob): (Uint8Array | undefined)[] {
  let at = 0;
  return Array.from(lengths, (length) => (length < 0 ? undefined : bytes.subarray(at, (at += length))));
}

/** Compares only the first `count` inputs. */
function isSameJob(packed: PackedJob, { task, settings, inputs }: Job, count = inputs.length): boolean {
  const { lengths } = packed;
  if (packed.task !== task || packed.settings !== settings || lengths.length !== inputs.length) return false;
  if (inputs.some((input, i) => i < count && (input?.length ?? -1) !== lengths[i])) return false;
  return inputsOf(packed).every(
    (own, i) => i >= count || own === undefined || Buffer.compare(own, inputs[i] as Uint8Array) === 0,
  );
}

/** Returns bytes that have their buffer to themselves, so that a thread can hand them over without a copy. */
export function encodeAnswer(outcome: Outcome, heapBytes: number): Uint8Array {
  const serialized = serialize(outcome);
  const answer = new Uint8Array(ANSWER_HEADER_BYTES + serialized.length);
  new DataView(answer.buffer).setFloat64(0, heapBytes);
  answer.set(serialized, ANSWER_HEADER_BYTES);
  return answer;
}
