/**
 * Stops a command before it exhausts the JavaScript heap, which would crash the process.
 *
 * Code whose allocations grow with its input reports its steps here. After many steps of one command the heap is
 * measured, with a garbage collection if it is nearly full. If too much of it is still in use, the step throws
 * `OutOfMemory`. Handlers write nothing before their commit, so the command, EXEC or script can be abandoned.
 *
 * There is one guard because there is one heap. It refuses nothing until `watch` is called.
 */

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

const CHECK_LENGTH = 2048;

/** A smaller allocation is not worth a measurement. */
const UNCHECKED_BYTES = 2_000_000;

/** V8's limit includes the young generation, which cannot hold data for long. */
const YOUNG_BYTES = 48 * 2 ** 20;

/** Share of the heap that may be in use. The rest is for the commit, the reply and other clients. */
const MAX_SHARE = 0.5;

/**
 * Above this share, the guard collects garbage and measures again. The gap to MAX_SHARE prevents back-to-back
 * collections.
 */
const COLLECT_SHARE = 0.6;

/** The longest string is 512 MiB by default, and every machine must be able to return it. */
const MIN_REPLY_LIMIT_BYTES = 2 ** 30;

class HeapGuard {
  /** True while a handler runs. Replication uses the same code for rows and elements, and must not be stopped. */
  isOn = false;
  /** Replies are built outside the heap, so they have a limit of their own. */
  maxReplyBytes = Infinity;
  private gauge: HeapGauge | undefined = undefined;
  private steps = 0;

  watch(gauge: HeapGauge | undefined): void {
    this.gauge = gauge;
    this.maxReplyBytes = Math.max(MIN_REPLY_LIMIT_BYTES, (gauge?.totalMemoryBytes ?? Infinity) / 4);
  }

  /** Called when a command, EXEC or script begins. Small ones never take enough steps to be refused. */
  begin(): void {
    this.steps = 0;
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

  /** Throws `OutOfMemory` unless the heap has room for this many more bytes. */
  check(moreBytes = 0): void {
    this.steps = 0;
    const { gauge } = this;
    if (gauge === undefined) return;
    const heapBytes = usableHeapBytes(gauge.heapLimitBytes);
    if (gauge.memory().heapBytes + moreBytes <= heapBytes * COLLECT_SHARE) return;
    if (moreBytes < heapBytes * MAX_SHARE) gauge.collect();
    if (gauge.memory().heapBytes + moreBytes <= heapBytes * MAX_SHARE) return;
    throw new OutOfMemory(`the command needs more than half of the server's heap of ${mebibytes(heapBytes)}`);
  }
}

export const heapGuard = new HeapGuard();

export function usableHeapBytes(heapLimitBytes: number): number {
  return Math.max(heapLimitBytes - YOUNG_BYTES, heapLimitBytes / 2);
}

export function mebibytes(bytes: number): string {
  return `${Math.round(bytes / 2 ** 20)} MiB`;
}
