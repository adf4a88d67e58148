/**
 * Keeps the WAL for a reader that copies it elsewhere (docs/design/archive.md). A WAL file is reused once its memtable is
 * flushed, so the part that the reader has not released by then is saved as `retained-wal/<number>-<first offset>`.
 *
 * Invariants: only fsynced bytes are read, so a crash never takes back what the reader has seen. Retention never fails a
 * write or a flush of an open store: at a limit or after an error it drops files, and the reader finds its position gone.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { type Disk, DiskError, type Log, removeTree, sleep, type Timers } from '../../env/env.ts';
import { sum } from '../../util/arrays.ts';
import { EMPTY, textOf, utf8 } from '../../util/bytes.ts';
import { must } from '../../util/assert.ts';
import { EngineError } from '../engine-error.ts';
import { type Arena, FILE_HEADER_BYTES } from './arena.ts';
import type { WalFile } from './wal.ts';

/** The durable value that is not empty while the WAL is retained. */
const RETAINS_WAL = 'retains-wal';

/** The durable value with the `WalOrigin`, as JSON. */
const WAL_ORIGIN = 'wal-origin';

const CHECKSUM_BYTES = 4;

/** A place between two groups. The checksum before it tells this WAL from one that was rolled back and written again. */
export interface WalPosition {
  readonly wal: number;
  /** At 0 there is no checksum yet. */
  readonly offset: number;
  readonly checksumAt: number;
  readonly checksum: number;
}

/** A WAL before which the store held nothing that a reader needs, and the sequence of its first record. */
export interface WalOrigin {
  readonly wal: number;
  readonly sequence: number;
}

export interface WalChunk {
  /** If this is the WAL after the one that was asked for, the bytes begin with its header. */
  readonly wal: number;
  readonly bytes: Uint8Array;
  readonly hasMore: boolean;
}

/** Returns the position after the header, with which `words` begin. */
export function startOfWal(wal: number, words: Uint32Array): WalPosition {
  const checksumAt = FILE_HEADER_BYTES - CHECKSUM_BYTES;
  return { wal, offset: FILE_HEADER_BYTES, checksumAt, checksum: words[checksumAt >> 2] as number };
}

/** The bytes of a WAL that can be read. */
interface Extent {
  readonly start: number;
  readonly end: number;
  readonly isComplete: boolean;
}

export interface RetentionOptions {
  readonly disk: Disk;
  readonly log: Log;
  readonly timers: Timers;
  readonly directory: string;
  readonly reserveBytes: number;
  readonly values: {
    getValue(name: string): Uint8Array | undefined;
    setValue(name: string, value: Uint8Array): Promise<void>;
  };
  /** Returns the files of the memtables, oldest first. */
  live(): readonly WalFile[];
}

/** This part of the reserve is saved on a full disk too, so that the frequent small flushes there do not wait. */
const TAIL_PART = 1 / 16;

/**
 * A disk without room waits so long for the reader before it drops anything. An archiver that keeps up needs a second or
 * two, and the writes that fill a disk, or the deletions that follow, are what an operator may want to take back.
 */
const GRACE_MS = 5_000;
const POLL_MS = 100;

export class WalRetention {
  isOn: boolean;
  maxBytes = Infinity;
  readonly #options: RetentionOptions;
  readonly #directory: string;
  /** By the number of the WAL. */
  readonly #saved = new Map<number, Extent>();
  #released = { wal: 0, checksumAt: 0 };
  readonly #life = new Lifetime();

  constructor(options: RetentionOptions) {
    this.#options = options;
    this.#directory = `${options.directory}/retained-wal`;
    this.isOn = (options.values.getValue(RETAINS_WAL)?.length ?? 0) > 0;
    if (this.isOn) this.#tolerating(() => this.#load());
  }

  get savedBytes(): number {
    return sum([...this.#saved.values()].map(({ start, end }) => end - start));
  }

  get #tailBytes(): number {
    return this.#options.reserveBytes * TAIL_PART;
  }

  /** Where the WAL of the active memtable begins. */
  get newest(): { readonly position: WalPosition; readonly sequence: number } {
    const arena = this.#active;
    return { position: startOfWal(arena.number, arena.words), sequence: arena.firstSequence };
  }

  /** Where the WAL ends at present. */
  get end(): Pick<WalPosition, 'wal' | 'offset'> {
    return { wal: this.#active.number, offset: this.#active.end };
  }

  get origin(): WalOrigin {
    const stored = this.#options.values.getValue(WAL_ORIGIN);
    return stored === undefined ? { wal: 1, sequence: 1 } : (JSON.parse(textOf(stored)) as WalOrigin);
  }

  /** Makes the active WAL the origin. Requires: the caller has deleted all data, and has flushed since. */
  moveOrigin(): Promise<void> {
    const origin: WalOrigin = { wal: this.#active.number, sequence: this.#active.firstSequence };
    return this.#options.values.setValue(WAL_ORIGIN, utf8(JSON.stringify(origin)));
  }

  /** Takes effect at once, and survives a restart when it has resolved. */
  turn(isOn: boolean): Promise<void> {
    this.isOn = isOn;
    if (!isOn) this.#dropAll();
    return this.#options.values.setValue(RETAINS_WAL, isOn ? Uint8Array.of(1) : EMPTY);
  }

  /** The reader will not ask for anything before this position again. */
  release(position: Pick<WalPosition, 'wal' | 'checksumAt'>): void {
    this.#released = position;
    for (const wal of this.#saved.keys()) if (wal < position.wal) this.#drop(wal);
  }

  #dropAll(): void {
    this.#saved.clear();
    this.#tolerating(() => removeTree(this.#options.disk, this.#directory));
  }

  close(): void {
    this.#life.end();
  }

  /** Called when the disk has become full. Never rejects. */
  async makeRoom(isFull: () => boolean): Promise<void> {
    const mayKeep = (): boolean => !isFull() || this.savedBytes <= this.#tailBytes;
    if (!(await this.#awaitReader(mayKeep)) && !this.#life.isOver) this.#giveUp(this.savedBytes);
  }

  /** Must be awaited before the memtable of this arena is flushed. Rejects if the store closes before there is room. */
  async save(arena: Arena): Promise<void> {
    const { number: wal, end } = arena;
    const unread = (): number => (this.isOn ? this.#unreadBytes(arena) : 0);
    if (unread() === 0) return;
    // An attempt before a crash may have saved a tail that the WAL has lost.
    this.#drop(wal);
    try {
      const isAllowed = this.savedBytes + unread() <= this.maxBytes;
      if (!isAllowed || !(await this.#awaitReader(() => unread() <= this.#roomBytes))) {
        if (this.#life.isOver && isAllowed) throw new EngineError('closed', 'the store was closed');
        this.#giveUp(unread());
        return;
      }
      const start = end - unread();
      if (start === end) return;
      await this.#write(this.#pathOf(wal, start), arena.bytes.subarray(start, end));
      this.#saved.set(wal, { start, end, isComplete: true });
    } catch (error) {
      // Turning the retention off removes the directory, also under a write.
      if (this.isOn || !(error instanceof DiskError)) this.#report(error);
      this.#dropAll();
    }
    if (!this.isOn) this.#dropAll();
  }

  #unreadBytes({ number: wal, end }: Arena): number {
    if (wal < this.#released.wal) return 0;
    return wal === this.#released.wal ? Math.max(0, end - this.#released.checksumAt) : end;
  }

  /** How much more the disk can save. Throws a `DiskError`. */
  get #roomBytes(): number {
    const { disk, directory, reserveBytes } = this.#options;
    const freeBytes = disk.freeBytes(directory);
    return Math.max(0, freeBytes - 2 * reserveBytes, Math.min(this.#tailBytes - this.savedBytes, freeBytes / 2));
  }

  /** Resolves to false if the condition does not hold in time, or the store closes first. */
  async #awaitReader(holds: () => boolean): Promise<boolean> {
    for (let waitedMs = 0; !holds(); waitedMs += POLL_MS) {
      if (waitedMs >= GRACE_MS || this.#life.isOver) return false;
      await sleep(this.#options.timers, POLL_MS);
    }
    return true;
  }

  /** Retains the WAL from this position on, in addition to what is retained already. */
  hold(position: WalPosition): void {
    if (position.wal < this.#released.wal) this.#released = position;
  }

  /**
   * Reads up to `length` bytes, from `skip` bytes after the position. Resolves to undefined if this store does not have
   * the position. Rejects with a `DiskError`.
   */
  async read(position: WalPosition, skip: number, length: number): Promise<WalChunk | undefined> {
    const { wal, offset, checksumAt, checksum } = position;
    if (offset > 0) {
      const stored = (await this.#chunk(wal, checksumAt, CHECKSUM_BYTES))?.bytes;
      if (stored?.length !== CHECKSUM_BYTES || Buffer.from(stored).readUInt32LE() !== checksum) return undefined;
    }
    const chunk = await this.#chunk(wal, offset + skip, length);
    return chunk?.bytes.length === 0 && chunk.hasMore ? this.#chunk(wal + 1, 0, length) : chunk;
  }

  get #active(): Arena {
    return must(this.#options.live().at(-1), 'there is an active memtable').arena;
  }

  async #chunk(wal: number, from: number, length: number): Promise<WalChunk | undefined> {
    const files = this.#options.live();
    const live = files.find(({ arena }) => arena.number === wal);
    const extent =
      live === undefined
        ? this.#saved.get(wal)
        : { start: 0, end: live.durable, isComplete: live !== files.at(-1) && live.durable === live.arena.end };
    if (extent === undefined || from < extent.start || from > extent.end) return undefined;
    const bytes = new Uint8Array(Math.min(length, extent.end - from));
    if (live !== undefined) bytes.set(live.arena.bytes.subarray(from, from + bytes.length));
    else {
      const file = this.#options.disk.open(this.#pathOf(wal, extent.start), 'read');
      await file.read(bytes, from - extent.start).finally(() => file.close());
    }
    return { wal, bytes, hasMore: extent.isComplete || from + bytes.length < extent.end };
  }

  /** A crash may leave a part of the file. The memtable is then recovered, and saved again. */
  async #write(path: string, bytes: Uint8Array): Promise<void> {
    const { disk, directory } = this.#options;
    if (!disk.exists(this.#directory)) {
      disk.makeDirectory(this.#directory);
      disk.syncDirectory(directory);
    }
    const file = disk.open(path, 'create');
    try {
      await file.write(bytes, 0);
      await file.sync();
    } finally {
      file.close();
    }
    if (disk.syncDirectoryInBackground === undefined) disk.syncDirectory(this.#directory);
    else await disk.syncDirectoryInBackground(this.#directory);
  }

  #load(): void {
    const { disk } = this.#options;
    for (const name of disk.exists(this.#directory) ? disk.list(this.#directory) : []) {
      const [, wal, start] = (/^(\d+)-(\d+)$/.exec(name) ?? []).map(Number);
      if (wal === undefined || start === undefined) continue;
      const file = disk.open(this.#pathOf(wal, start), 'read');
      this.#saved.set(wal, { start, end: start + file.size(), isComplete: true });
      file.close();
    }
  }

  #giveUp(bytes: number): void {
    const message = 'dropped WAL that is not archived yet: it exceeds archive-max-size, or the disk is nearly full';
    this.#options.log.error(message, { event: 'backup', bytes });
    this.#dropAll();
    // The reader has lost its position, so later files are of no use until it has a new one.
    this.#released = { wal: Infinity, checksumAt: 0 };
  }

  #drop(wal: number): void {
    const extent = this.#saved.get(wal);
    this.#saved.delete(wal);
    if (extent !== undefined) this.#tolerating(() => this.#options.disk.unlink(this.#pathOf(wal, extent.start)));
  }

  #pathOf(wal: number, start: number): string {
    return `${this.#directory}/${wal}-${start}`;
  }

  #tolerating(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#report(error);
    }
  }

  #report(error: unknown): void {
    if (!(error instanceof DiskError)) throw error;
    this.#options.log.error('failed to retain the WAL for the archive', { event: 'backup', cause: String(error) });
  }
}
