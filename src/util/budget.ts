/**
 * The budget of a request: the memory and the processor time that it may use. See docs/design/overload.md.
 *
 * **Memory.** Code whose allocations grow with its input reports its steps here. After many steps of one command the heap
 * is measured, with a garbage collection if it is nearly full. If too much of it is still in use, the step throws
 * `OutOfMemory`.
 *
 * **Time.** Code whose time grows with its input calls `spend` with an estimate, before it does the work where it can. A
 * loop that can yield asks a `Pacer` when to do so. Work that cannot yield runs `within` a limit, at which `spend` throws
 * `OverBudget`. The estimates depend only on the input, so a busy machine refuses no more than an idle one.
 *
 * Handlers write nothing before their commit, so the command, EXEC or script can be abandoned at any of these points.
 * There is one budget for each thread. It refuses no memory until `watch` is called.
 */

/** Amounts of work, in nanoseconds of a typical processor. */
export const work = {
  /** A loop that can yield does so after this much. */
  SLICE: 2_000_000,
  /** A computation that needs more moves to the worker thread (keyspace/rows/offload.ts). */
  TICK: 12_000_000,
  /** A step that can neither yield nor move fails beyond this. */
  STEP: 50_000_000,
  /** A computation in the worker thread fails beyond this. */
  REQUEST: 8_000_000_000,
} as const;

/** Like `OutOfMemory`, for processor time. */
export class OverBudget extends Error {
  override readonly name = 'OverBudget';
}

export const TOO_MUCH_WORK = 'the command needs more processor time than one request may use';

/** Not a `CommandError`: EXEC and scripts must not continue after it, because the command may be half staged. */
export class OutOfMemory extends Error {
  override readonly name = 'OutOfMemory';
}

export interface HeapGauge {
  readonly heapLimitBytes: number;
  readonly totalMemoryBytes: number;
  memory(): { readonly heapBytes: number };
  collect(): void;
}

/** Steps between two measurements, which take about 10 µs each. A step allocates a few hundred bytes. */
const CHECK_STEPS = 8192;

/** Work between two measurements. It allocates a few megabytes at most. */
const CHECK_WORK = 1_000_000;

const CHECK_LENGTH = 2048;

/** A smaller allocation is not worth a measurement. */
const UNCHECKED_BYTES = 2_000_000;

/** V8's limit includes the young generation, which cannot hold data for long. */
export const YOUNG_BYTES = 48 * 2 ** 20;

/** Share of the heap that may be in use. The rest is for the commit, the reply and other clients. */
const MAX_SHARE = 0.5;

/**
 * Above this share, the guard collects garbage and measures again. The gap to MAX_SHARE prevents back-to-back
 * collections.
 */
const COLLECT_SHARE = 0.6;

/** What a thread that does nothing else may use beyond these shares. */
const ALONE_SHARE = 0.15;

/** The longest string is 512 MiB by default, and every machine must be able to return it. */
const MIN_REPLY_LIMIT_BYTES = 2 ** 30;

class Budget {
  /** True while a handler runs. Replication uses the same code for rows and elements, and must not be stopped. */
  isOn = false;
  /** Replies are built outside the heap, so they have a limit of their own. */
  maxReplyBytes = Infinity;
  /** The part of the heap that can hold data for long, or infinity if it is not watched. */
  heapBytes = Infinity;
  /** The work done so far, by all requests. Only differences mean something. */
  spent = 0;
  /** The number of calls of `begin`, which tells one run of a command, EXEC or script from the next. */
  runs = 0;
  private gauge: HeapGauge | undefined = undefined;
  private extraShare = 0;
  private steps = 0;
  /** The values of `spent` at which the innermost `within` fails, and at which `spend` looks at the limits. */
  private limit = Infinity;
  private reviewAt = Infinity;

  get heapLimitBytes(): number {
    return this.gauge?.heapLimitBytes ?? Infinity;
  }

  /** `isAlone`: the thread does nothing but one request at a time. */
  watch(gauge: HeapGauge | undefined, { isAlone = false } = {}): void {
    this.gauge = gauge;
    this.extraShare = isAlone ? ALONE_SHARE : 0;
    this.heapBytes = usableHeapBytes(this.heapLimitBytes);
    this.maxReplyBytes = Math.max(MIN_REPLY_LIMIT_BYTES, (gauge?.totalMemoryBytes ?? Infinity) / 4);
  }

  /** Called when a command, EXEC or script begins. Small ones never take enough steps to be refused. */
  begin(): void {
    this.steps = 0;
    this.runs++;
  }

  /** Charges an integer amount of work. Inside `within` it throws `OverBudget` and `OutOfMemory`. */
  spend(amount: number): void {
    if ((this.spent += amount) >= this.reviewAt) this.review();
  }

  /** Returns `compute(input)`, which may spend this much, but no more than an enclosing call has left. */
  within<I, O>(amount: number, input: I, compute: (input: I) => O): O {
    const { limit, reviewAt } = this;
    this.limit = Math.min(limit, this.spent + amount);
    this.reviewAt = Math.min(reviewAt, this.limit, this.spent + CHECK_WORK);
    try {
      return compute(input);
    } finally {
      this.limit = limit;
      this.reviewAt = reviewAt;
    }
  }

  /** Runs a step that can neither yield nor move to the worker thread. */
  atOnce<T>(step: () => T): T {
    return this.within(work.STEP, undefined, step);
  }

  /** Like `reserve`, for code that also runs where nothing may be refused. It checks only inside `within`. */
  allocate(bytes: number): void {
    if (this.limit < Infinity) this.reserve(bytes);
  }

  private review(): void {
    if (this.spent >= this.limit) throw new OverBudget(TOO_MUCH_WORK);
    this.reviewAt = Math.min(this.limit, this.spent + CHECK_WORK);
    this.check();
  }

  /** Throws `OutOfMemory`. */
  step(count = 1): void {
    if (this.isOn && (this.steps += count) >= CHECK_STEPS) this.check();
  }

  /**
   * Called when a list of rows or staged changes has grown to this length. Unlike steps, a length survives script
   * pauses.
   */
  grew(length: number): void {
    if (this.isOn && length % CHECK_LENGTH === 0) this.check();
  }

  /** To be called before this much is allocated in one step. Throws `OutOfMemory`. */
  reserve(bytes: number): void {
    if (bytes >= UNCHECKED_BYTES) this.check(bytes);
  }

  /** Throws `OutOfMemory` unless a reply may be this long. */
  checkReply(bytes: number): void {
    if (bytes > this.maxReplyBytes)
      throw new OutOfMemory(`the reply would be larger than ${mebibytes(this.maxReplyBytes)}`);
  }

  /** Throws `OutOfMemory` unless the heap has room for this many more bytes. */
  check(moreBytes = 0): void {
    this.steps = 0;
    const { gauge, heapBytes, extraShare } = this;
    if (gauge === undefined) return;
    const mostBytes = heapBytes * (MAX_SHARE + extraShare);
    if (gauge.memory().heapBytes + moreBytes <= heapBytes * (COLLECT_SHARE + extraShare)) return;
    if (moreBytes < mostBytes) gauge.collect();
    if (gauge.memory().heapBytes + moreBytes <= mostBytes) return;
    throw new OutOfMemory(`the command needs more than half of the server's heap of ${mebibytes(heapBytes)}`);
  }
}

export const budget = new Budget();

/** Tells a loop when to yield. */
export class Pacer {
  private sliceStart = budget.spent;

  /** Whether a slice of work has been spent since `resume`. */
  get isDue(): boolean {
    return budget.spent - this.sliceStart >= work.SLICE;
  }

  /** To be called when the loop continues after it has yielded. */
  resume(): void {
    this.sliceStart = budget.spent;
  }

  /** Yields `signal`, and then begins a new slice. */
  *rest<T>(signal: T): Generator<T, void> {
    yield signal;
    this.resume();
  }
}

export function usableHeapBytes(heapLimitBytes: number): number {
  return Math.max(heapLimitBytes - YOUNG_BYTES, heapLimitBytes / 2);
}

export function mebibytes(bytes: number): string {
  return `${Math.round(bytes / 2 ** 20)} MiB`;
}
