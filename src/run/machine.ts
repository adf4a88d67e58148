/** What INFO shows about the process and its machine. */

export interface CpuTime {
  readonly userUs: number;
  readonly systemUs: number;
}

export interface Machine {
  readonly processId: number;
  /** Who waits for the process to be ready: `no`, `systemd` or `upstart`. */
  readonly supervisor: string;
  /** `Linux 6.1.0 x86_64`. */
  readonly system: string;
  readonly executable: string;
  readonly runtime: string;
  readonly totalMemoryBytes: number;
  /** What the process may use: the least of the machine's memory, its container's limit and `memory-budget`. */
  readonly memoryLimitBytes: number;
  /** The heap size at which V8 ends the process, or `memoryLimitBytes` if that is less. */
  readonly heapLimitBytes: number;
  /** How many files and connections the process may have open; infinity if it is unknown. */
  readonly fileLimit: number;
  /** Changes each time the machine starts; empty if the system has no such id. */
  readonly bootId: string;
  /** In bytes: the process, the JavaScript heap, and buffers outside of it. */
  memory(): { residentBytes: number; heapBytes: number; heapTotalBytes: number; externalBytes: number };
  /** Runs a full garbage collection, which takes some 100 ms. */
  collect(): void;
  /** Makes malloc return its free memory to the operating system. */
  trim(): void;
  /**
   * Runs `kvorum <args>` in a process of its own, until `signal` ends it. Rejects with what it says if it fails. No
   * method: it cannot.
   */
  runTool?(args: readonly string[], signal: AbortSignal): Promise<void>;
  /** CPU time used by the process so far. */
  cpu(): CpuTime;
  /** The CPU time of the thread that serves clients, or undefined if the system does not report it. */
  mainThreadCpu(): CpuTime | undefined;
}

/** No machine at all: for tests and the simulator. */
export const NO_MACHINE: Machine = {
  processId: 1,
  supervisor: 'no',
  system: 'none',
  executable: 'kvorum',
  runtime: 'none',
  totalMemoryBytes: 0,
  memoryLimitBytes: Number.POSITIVE_INFINITY,
  heapLimitBytes: Number.POSITIVE_INFINITY,
  fileLimit: Number.POSITIVE_INFINITY,
  bootId: 'none',
  memory: () => ({ residentBytes: 0, heapBytes: 0, heapTotalBytes: 0, externalBytes: 0 }),
  collect: () => {},
  trim: () => {},
  cpu: () => ({ userUs: 0, systemUs: 0 }),
  mainThreadCpu: () => undefined,
};
