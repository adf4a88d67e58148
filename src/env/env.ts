/**
 * The only access to the outside world: clock, timers, randomness, files, sockets, threads and the log. `env/node-env.ts`
 * is the real implementation, `test/sim/` has a simulated one. Nothing else under `src/` calls `Date.now`,
 * `Math.random`, `setTimeout`, `node:fs`, `node:net` or `node:worker_threads` (test/house-rules.test.ts checks it).
 */

import type { Jobs } from '../util/jobs.ts';
import { activity, type CauseKind, type Subject } from '../util/activity.ts';

export interface Clock {
  /**
   * Wall clock in milliseconds since 1970, a safe integer. May jump in both directions. Within a node it is the time of
   * its cluster (cluster/cluster-clock.ts).
   */
  wallMs(): number;
  /** Only the clock of a node has it: see `stampMs` below. */
  stampMs?(wallMs?: number): number;
  /** Microseconds since an arbitrary moment; never decreases. */
  monotonicUs(): number;
}

export interface Timer {
  cancel(): void;
}

export interface Timers {
  after(delayMs: number, callback: () => void): Timer;
  /** The parts of a node use `Jobs.every` instead. */
  every(intervalMs: number, callback: () => void): Timer;
  /** Runs the callback after the events that are ready now, at the end of this tick (setImmediate). */
  atTickEnd(callback: () => void): void;
}

/** Resolves at the end of this tick. What the caller does then has the same cause as what it does now. */
export function tickEnd(timers: Pick<Timers, 'atTickEnd'>, cause = activity.current): Promise<void> {
  const ended = new Promise<void>((resolve) => timers.atTickEnd(resolve));
  if (activity.isOn) void ended.then(() => activity.begin(cause));
  return ended;
}

export function sleep(timers: Pick<Timers, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => void timers.after(ms, resolve));
}

/** Milliseconds since an arbitrary moment, with fractions; never decreases. */
export function monotonicMs(clock: Pick<Clock, 'monotonicUs'>): number {
  return clock.monotonicUs() / 1000;
}

/**
 * Returns the time that timestamps follow, to which their age is compared. It is ahead of the wall clock after that has
 * stepped back (docs/design/time.md). Pass `wallMs` if the wall clock has just been read.
 */
export function stampMs(clock: Pick<Clock, 'wallMs' | 'stampMs'>, wallMs = clock.wallMs()): number {
  return clock.stampMs?.(wallMs) ?? wallMs;
}

/** How late the event loop was during some time. */
export interface LoopDelay {
  /** 99th percentile. */
  readonly highSeconds: number;
  readonly longestSeconds: number;
}

/** A tick that has kept everything else waiting. `kind` and `name` are those of the cause with the most time in it. */
export interface LongTick {
  /** On the monotonic clock. */
  readonly startUs: number;
  readonly us: number;
  /** The parts of it in which the thread had no processor, and in which it collected garbage. They may overlap. */
  readonly processorWaitUs: number;
  readonly collectionUs: number;
  readonly kind: CauseKind;
  readonly name: string;
  /** The command and key on which that cause has spent the most time at once, if it has named any. */
  readonly subject?: Subject | undefined;
}

/** How long the event loop has had nothing to do, and has waited for a processor, since its start. */
export interface LoopTimes {
  readonly idleMs: number;
  readonly processorWaitMs: number;
}

export interface LoopWatch {
  times(): LoopTimes;
  /** Calls the listener soon after each long tick. Returns a function that ends this. */
  onLongTick(listener: (tick: LongTick) => void): () => void;
}

export interface Random {
  /** Uniform in [0, 1). */
  next(): number;
  /** `length` random bytes, good enough for node identities and secrets. */
  bytes(length: number): Uint8Array;
}

/** An error of the disk; `code` is stable. */
export class DiskError extends Error {
  override readonly name = 'DiskError';
  readonly code: 'ENOENT' | 'EEXIST' | 'ENOSPC' | 'EIO' | 'EMFILE' | 'EACCES' | 'OTHER';
  readonly path: string;
  constructor(code: DiskError['code'], path: string, message: string) {
    super(message);
    this.code = code;
    this.path = path;
  }
}

export function isDiskFull(error: unknown): boolean {
  return error instanceof DiskError && error.code === 'ENOSPC';
}

/** An open file. Positions and lengths are in bytes. Every failure is a `DiskError`. */
export interface DiskFile {
  readonly path: string;
  /** Reads up to `target.length` bytes at `position`; fewer only at the end of the file. */
  read(target: Uint8Array, position: number): Promise<number>;
  readSync(target: Uint8Array, position: number): number;
  /**
   * Fills `target` from the operating system's page cache, and never waits for a device. Returns false if it cannot, and
   * then prefetches these bytes if `startsRead` is set.
   */
  readCached?(target: Uint8Array, position: number, startsRead: boolean): boolean;
  /** Starts to read a range into the page cache, and does not wait for it. */
  prefetch?(position: number, length: number): void;
  /** Writes all of `bytes` at `position` or fails. `bytes` may be backed by a SharedArrayBuffer. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  writeSync(bytes: Uint8Array, position: number): void;
  /** Waits until the device has taken the previous write-back, and starts the next. It makes nothing durable. */
  startWriteBack?(): void;
  /** fdatasync: resolves when content and length are durable. */
  sync(): Promise<void>;
  syncSync(): void;
  size(): number;
  truncate(length: number): void;
  close(): void;
  /** Closes the file in the background. If it has been unlinked, that is where the file system frees its blocks. */
  closeInBackground?(): void;
}

/** A file that is only read at random. */
export type LookupFile = Pick<DiskFile, 'read' | 'readCached' | 'prefetch' | 'close'>;

export interface Disk {
  /** `read`: must exist, not writable. `create`: must not exist. `write`: must exist, read and write. */
  open(path: string, mode: 'read' | 'create' | 'write'): DiskFile;
  /** Like `open`, but waits while the process has no descriptor left. For callers that cannot try again later. */
  openWhenPossible?(path: string, mode: 'read' | 'create' | 'write'): Promise<DiskFile>;
  /** Opens a file in the background, for small reads at random positions. */
  openForLookups?(path: string): Promise<LookupFile>;
  /** Opens a file whose `readSync` reads from the device, and neither uses nor changes the page cache. */
  openUncached?(path: string): DiskFile;
  exists(path: string): boolean;
  /** Names (not paths) in a directory, sorted. */
  list(directory: string): string[];
  /** Creates the directory and its parents; no error if it exists. */
  makeDirectory(path: string): void;
  /** Requires: the directory is empty. */
  removeDirectory(path: string): void;
  /** Renames a file, replacing an existing one, or a directory, whose new name must not exist. */
  rename(from: string, to: string): void;
  /** Hard link. */
  link(from: string, to: string): void;
  unlink(path: string): void;
  /** Makes files created, renamed and deleted in this directory durable. */
  syncDirectory(path: string): void;
  syncDirectoryInBackground?(path: string): Promise<void>;
  /** Free space on the disk of `path`, in bytes. */
  freeBytes(path: string): number;
}

/** A thread beside the event loop, only for work on files. Jobs run one after another. */
export interface Thread<Job, Result> {
  run(job: Job): Promise<Result>;
  close(): Promise<void>;
}

export interface Threads {
  /**
   * Starts the module `moduleUrl` in a thread. Its default export is `(job, disk, stopped) => Result`, a synchronous
   * function; the simulator calls it directly. `stopped()` is true as soon as the thread is being closed. `yields`: no
   * client waits for its jobs, so it runs at a lower priority.
   */
  start<Job, Result>(moduleUrl: string, name: string, options?: { readonly yields: boolean }): Thread<Job, Result>;
}

export type LogFields = Readonly<Record<string, unknown>>;

export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** A log that discards everything. */
export const silentLog: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

/** What a thrown value says, for operators. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Deletes a directory, if it exists, with everything in it. */
export function removeTree(disk: Disk, directory: string): void {
  if (!disk.exists(directory)) return;
  for (const name of disk.list(directory)) {
    const path = `${directory}/${name}`;
    try {
      disk.unlink(path);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      removeTree(disk, path);
    }
  }
  disk.removeDirectory(directory);
}

/** An accepted or opened connection. */
export interface Connection {
  /** `address:port` of the peer and of this side, as in CLIENT LIST. */
  readonly peer: string;
  readonly local: string;
  /** The names in the valid certificate that the peer has shown, and whether its issuer forbids its use by a server. */
  readonly certificate?: {
    readonly CN: string | undefined;
    readonly URI: string | undefined;
    readonly isClientOnly: boolean;
  };
  /** Bytes passed to `write` that the operating system has not accepted yet. */
  readonly unsentBytes: number;
  /**
   * Sends bytes[0, length); by default all. Returns true if the operating system has accepted all, and the caller may
   * reuse the memory. Returns false if the memory belongs to the connection until `onDrain`, which is called when
   * everything is sent.
   */
  write(bytes: Uint8Array, length?: number): boolean;
  /** Stop and resume reading, for backpressure. What an I/O thread has been allowed to read still arrives. */
  pause(): void;
  resume(): void;
  /** Sends everything unsent, then closes. */
  end(): void;
  /** Closes at once; unsent bytes are lost. */
  destroy(): void;
}

export interface ConnectionEvents {
  /** `bytes[0, end)` is valid only during the call: all connections share the buffer. */
  onData(bytes: Uint8Array, end: number): void;
  onDrain(): void;
  /**
   * The peer has closed its sending side but may still read: the connection stays open until `end` or `destroy`.
   * Without this method it is closed at once.
   */
  onEnd?(): void;
  /** Called once, after all others. */
  onClose(): void;
}

/** A file through which clients on the same machine connect. */
export interface SocketFile {
  readonly path: string;
  /** As in chmod; 0: those that the operating system gives. */
  readonly rights: number;
}

export interface Listener {
  /** 0 for a socket file. */
  readonly port: number;
  /** For new connections. Throws if the certificate cannot be used. Only with TLS. */
  renewTls?(tls: TlsServerIdentity): void;
  /** Stops accepting; open connections stay. */
  close(): Promise<void>;
}

export type TlsVersion = 'TLSv1' | 'TLSv1.1' | 'TLSv1.2' | 'TLSv1.3';

/**
 * The PEM texts for TLS. Each side shows its certificate, and accepts any signed by an authority in `ca`. A side that only
 * connects may leave `cert` and `key` empty. If it leaves `ca` empty, it trusts the public authorities and checks the name.
 */
export interface TlsIdentity {
  readonly cert: string;
  readonly key: string;
  /** What the key is encrypted with. */
  readonly passphrase?: string;
  readonly ca: string;
  /** What this side shows when it connects; default: the same as when it listens. */
  readonly outgoing?: { readonly cert: string; readonly key: string; readonly passphrase?: string };
  /** The name that this side asks for when it connects (SNI); default: the host, unless that is an IP address. */
  readonly serverName?: string;
  /** Default: 1.2 to 1.3. */
  readonly versions?: { readonly min: TlsVersion; readonly max: TlsVersion };
  /** As in OpenSSL, with those of TLS 1.3 first; default: those of Node.js. */
  readonly ciphers?: string;
  /** The listening side chooses the cipher. */
  readonly prefersOwnCiphers?: boolean;
  /** Parameters for the exchange of keys by Diffie and Hellman, PEM. */
  readonly dhParameters?: string;
  /** How long a client may resume a session without a new handshake; 0: never. */
  readonly sessionSeconds?: number;
}

/** The side that listens. */
export interface TlsServerIdentity extends TlsIdentity {
  /** Whether clients must show a certificate; `always` by default. */
  readonly asks?: 'always' | 'if-shown' | 'never';
}

export interface ListenOptions {
  host: string;
  port: number;
  backlog: number;
  /** Listens on this file instead of host and port; the address of its connections is `path:0`. */
  file?: SocketFile;
  /** The other shards of this machine listen here too, and each connection goes to one of them. */
  isShared?: boolean;
  /** After this many seconds of silence the peer is asked whether it is there; 0: never; default: 300. */
  keepAliveSeconds?: number;
  /** Uses TLS; connections are reported once the handshake is done. */
  tls?: TlsServerIdentity;
  onConnection(connection: Connection): ConnectionEvents;
}

export interface Network {
  /** Rejects with a message for the operator if the address cannot be bound. */
  listen(options: ListenOptions): Promise<Listener>;
  connect(options: {
    host: string;
    port: number;
    /** `onFail` is called if no connection is established within this time; default: the operating system decides. */
    timeoutMs?: number;
    tls?: TlsIdentity;
    onOpen(connection: Connection): ConnectionEvents;
    onFail(error: Error): void;
  }): void;
}

/** Threads that read and write the sockets which their listeners accept (docs/design/io-threads.md). */
export interface IoThreads extends Pick<Network, 'listen'> {
  /** Without the main thread; at least 1. */
  readonly count: number;
  /** Resolves when the threads have carried out every `write`, `end` and `destroy` that has been passed to them. */
  flush(): Promise<void>;
}

/** A request to the web console. */
export interface HttpRequest extends Pick<Connection, 'peer' | 'local'> {
  readonly certificate: Connection['certificate'];
  readonly method: string;
  /** Without the query. */
  readonly path: string;
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  /** Resolves to undefined if the body is longer than `maxBytes`, or incomplete. */
  body(maxBytes: number): Promise<Uint8Array | undefined>;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export interface Env {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly jobs: Jobs;
  readonly random: Random;
  readonly disk: Disk;
  readonly network: Network;
  readonly threads: Threads;
  /** For the clients' connections. Without them, `network` serves these too. */
  readonly ioThreads?: IoThreads | undefined;
  readonly log: Log;
  /** A simulated event loop has none, since its work takes no time. */
  readonly loop?: LoopWatch;
}
