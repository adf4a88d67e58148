/**
 * The calls of Linux and its C library that Node.js lacks, made through the foreign function interface koffi.
 *
 * None is needed for correctness. On other systems, or if koffi cannot be loaded, `linux()` returns undefined
 * and the callers do without them.
 */

import { createRequire } from 'node:module';
import { constants } from 'node:os';
import { messageOf } from './env.ts';

export const PAGE_BYTES = 4096;

const RWF_NOWAIT = 8;
const POSIX_FADV_RANDOM = 1;
const POSIX_FADV_WILLNEED = 3;
const SYNC_FILE_RANGE_WAIT_BEFORE = 1;
const SYNC_FILE_RANGE_WRITE = 2;
const PROT_READ = 1;
const MAP_SHARED = 1;
const PR_SET_PDEATHSIG = 1;
const F_DUPFD_CLOEXEC = 1030;
const O_CLOEXEC = 0x8_0000;
const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;

/** The free memory that malloc may keep at the end of an arena, and the size from which it maps a block by itself. */
const ARENA_SLACK_BYTES = 2 * 2 ** 20;
const MAPPED_BLOCK_BYTES = 8 * 2 ** 20;

/** libuv never closes the descriptors of the standard streams, which are below this. */
const FIRST_FREE_DESCRIPTOR = 3;

/** A multiple of every page size that Linux uses. */
const MAPPING_STEP_BYTES = 64 * 1024;

/** A kernel, file system or sandbox that does not offer a call fails it with one of these. */
const UNSUPPORTED: ReadonlySet<number> = new Set([
  constants.errno.EOPNOTSUPP,
  constants.errno.ENOSYS,
  constants.errno.EINVAL,
  constants.errno.EPERM,
]);

type Call = (...args: readonly (number | bigint | ArrayBufferView)[]) => number;

/** The part of koffi that is used. Its own types are not imported, so that the project also builds without it. */
interface Koffi {
  load(path: null): { func(prototype: string): Call };
  address(bytes: Uint8Array): bigint;
  errno(): number;
}

/** The two descriptors of a pipe. */
export interface Pipe {
  readonly readEnd: number;
  readonly writeEnd: number;
}

export class Linux {
  readonly #koffi: Koffi;
  readonly #preadv2: Call;
  readonly #fadvise: Call;
  readonly #syncFileRange: Call;
  readonly #mmap: Call;
  readonly #mincore: Call;
  readonly #munmap: Call;
  readonly #getPageSize: Call;
  readonly #prctl: Call;
  readonly #fcntl: Call;
  readonly #pipe2: Call;
  readonly #mallocTrim: Call | undefined;
  readonly #mallopt: Call | undefined;
  /** One `struct iovec`: an address and a length. */
  readonly #vector = new BigUint64Array(2);

  constructor(koffi: Koffi) {
    const library = koffi.load(null);
    const declare = (prototype: string): Call => library.func(prototype);
    this.#koffi = koffi;
    this.#preadv2 = declare('long preadv2(int, void *, int, int64_t, int)');
    this.#fadvise = declare('int posix_fadvise(int, int64_t, int64_t, int)');
    this.#syncFileRange = declare('int sync_file_range(int, int64_t, int64_t, unsigned int)');
    this.#mmap = declare('intptr_t mmap(intptr_t, size_t, int, int, int, int64_t)');
    this.#mincore = declare('int mincore(intptr_t, size_t, void *)');
    this.#munmap = declare('int munmap(intptr_t, size_t)');
    this.#getPageSize = declare('int getpagesize()');
    this.#prctl = declare('int prctl(int, unsigned long, unsigned long, unsigned long, unsigned long)');
    this.#fcntl = declare('int fcntl(int, int, long)');
    this.#pipe2 = declare('int pipe2(void *, int)');
    try {
      this.#mallocTrim = declare('int malloc_trim(size_t)');
      this.#mallopt = declare('int mallopt(int, int)');
    } catch {
      // Only glibc has them.
    }
  }

  /** Fills `target` if the page cache has all of it. Returns undefined if the file system cannot read without waiting. */
  readNoWait(descriptor: number, target: Uint8Array, position: number): boolean | undefined {
    this.#vector[0] = this.#koffi.address(target);
    this.#vector[1] = BigInt(target.length);
    const count = this.#preadv2(descriptor, this.#vector, 1, position, RWF_NOWAIT);
    return count < 0 && UNSUPPORTED.has(this.#koffi.errno()) ? undefined : count === target.length;
  }

  /** Whether the page cache has this range. It is slower than `readNoWait`, but also works on overlayfs and tmpfs. */
  isCached(descriptor: number, position: number, length: number): boolean {
    const pageBytes = this.#getPageSize();
    const skipped = position % MAPPING_STEP_BYTES;
    const mappedBytes = skipped + length;
    const address = this.#mmap(0, mappedBytes, PROT_READ, MAP_SHARED, descriptor, position - skipped);
    if (address === -1) return false;
    const pages = new Uint8Array(Math.ceil(mappedBytes / pageBytes));
    const isKnown = this.#mincore(address, mappedBytes, pages) === 0;
    this.#munmap(address, mappedBytes);
    return isKnown && pages.subarray(Math.floor(skipped / pageBytes)).every((page) => (page & 1) === 1);
  }

  /** Starts to read a range into the page cache, and does not wait for it. */
  prefetch(descriptor: number, position: number, length: number): void {
    this.#fadvise(descriptor, position, length, POSIX_FADV_WILLNEED);
  }

  disableReadAhead(descriptor: number): void {
    this.#fadvise(descriptor, 0, 0, POSIX_FADV_RANDOM);
  }

  /** Waits for the write-back that is in progress, and starts that of all dirty pages. Returns an errno, or 0. */
  startWriteBack(descriptor: number): number {
    if (this.#syncFileRange(descriptor, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) === 0) return 0;
    const errno = this.#koffi.errno();
    return UNSUPPORTED.has(errno) ? 0 : errno;
  }

  /** Returns memory that begins at a page boundary, as direct I/O requires. */
  alignedBytes(length: number): Uint8Array {
    const bytes = new Uint8Array(length + PAGE_BYTES);
    const start = PAGE_BYTES - Number(this.#koffi.address(bytes) % BigInt(PAGE_BYTES));
    return bytes.subarray(start, start + length);
  }

  /** Makes the kernel kill this process as soon as its parent has ended. */
  dieWithParent(): void {
    this.#prctl(PR_SET_PDEATHSIG, constants.signals.SIGKILL, 0, 0, 0);
  }

  /** Returns a second descriptor of the same file, which child processes do not inherit, or -1 if none is free. */
  duplicate(descriptor: number): number {
    return this.#fcntl(descriptor, F_DUPFD_CLOEXEC, FIRST_FREE_DESCRIPTOR);
  }

  /** Child processes do not inherit the pipe. Throws if there are no descriptors for it. */
  newPipe(): Pipe {
    const ends = new Int32Array(new ArrayBuffer(8));
    if (this.#pipe2(ends, O_CLOEXEC) !== 0) throw new Error(`cannot create a pipe: errno ${this.#koffi.errno()}`);
    return { readEnd: ends[0] as number, writeEnd: ends[1] as number };
  }

  /** Returns the memory that malloc holds in its free lists to the operating system. */
  trimMalloc(): void {
    this.#mallocTrim?.(0);
  }

  /**
   * `trimMalloc` does not reach the end of a thread's arena, and glibc raises its limit for that to 64 MiB as large blocks
   * are freed. Each thread would then keep its highest peak for ever. Fixing one threshold fixes both, so both are set.
   */
  limitArenaSlack(): void {
    this.#mallopt?.(M_MMAP_THRESHOLD, MAPPED_BLOCK_BYTES);
    this.#mallopt?.(M_TRIM_THRESHOLD, ARENA_SLACK_BYTES);
  }
}

/** The calls, or the reason why there are none. */
let loaded: Linux | string | undefined;

/** Loads the calls on first use, once in each thread. */
export function linux(): Linux | undefined {
  loaded ??= load();
  return typeof loaded === 'string' ? undefined : loaded;
}

/** Returns why `linux()` returns undefined, in one line, or undefined if it does not. */
export function whyNoKoffi(): string | undefined {
  loaded ??= load();
  return typeof loaded === 'string' ? loaded : undefined;
}

function load(): Linux | string {
  const { platform, arch } = process;
  // The constants and the layout of `struct iovec` above are those of these two architectures.
  if (platform !== 'linux' || !['x64', 'arm64'].includes(arch)) return `Kvorum does not use it on ${platform} ${arch}`;
  try {
    return new Linux(createRequire(import.meta.url)('koffi') as Koffi);
  } catch (error) {
    return messageOf(error).replace(/[\r\n].*/s, '');
  }
}
