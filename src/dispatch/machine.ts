/** What INFO shows about the process and its machine. */

export interface CpuTime {
  readonly userUs: number;
  readonly systemUs: number;
}

/** An option and its value, as in CONFIG SET. */
export type Setting = readonly [name: string, value: string];

/** The reply of another shard to a command. `done` stands for any reply that is not listed. */
export type ShardReply =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'error'; readonly text: string }
  | { readonly kind: 'number'; readonly value: number }
  | { readonly kind: 'done' };

/** A node's place among the shards of its machine, and what it can ask of their supervisor (cli/shards/). */
export interface MachineShard {
  /** From 0. It is `count` or more for a shard that is being retired. */
  readonly index: number;
  readonly count: number;
  /** Set if the machine has no cluster secret and is not meant for a cluster. Only its shards know it. */
  readonly machineSecret?: string | undefined;
  /** The process id of the supervisor. */
  readonly supervisorId: number;
  /** Sets options at every shard. Resolves to the error reply if they are refused. */
  setConfig(settings: readonly Setting[]): Promise<string | undefined>;
  /** Runs a command at the other shards. One that is down counts as an error, and so does a slow one unless `waits`. */
  runOnOthers(words: readonly Uint8Array[], waits: boolean): Promise<ShardReply[]>;
  /** Takes the machine into the cluster of the member at this bus address. Rejects with the reason if it cannot. */
  moveMachine(address: string): Promise<void>;
  /** Stops every shard and the supervisor. With `now`, they do not wait for clients. */
  shutDown(now: boolean): Promise<void>;
}

export interface Machine {
  /** Undefined unless the process is one of the shards of `kvorum --shards N`. */
  readonly shard?: MachineShard | undefined;
  readonly processId: number;
  /** Who waits for the process to be ready: `no`, `systemd` or `upstart`. */
  readonly supervisor: string;
  /** `Linux 6.1.0 x86_64`. */
  readonly system: string;
  readonly executable: string;
  readonly runtime: string;
  /** Why the optional native module koffi did not load, if it did not. */
  readonly koffiError?: string | undefined;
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
  /** Begins a full garbage collection that runs beside the event loop. */
  beginCollection(): void;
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
  beginCollection: () => {},
  trim: () => {},
  cpu: () => ({ userUs: 0, systemUs: 0 }),
  mainThreadCpu: () => undefined,
};
