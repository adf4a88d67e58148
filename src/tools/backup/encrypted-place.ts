/**
 * A place that encrypts every file (sealed-file.ts) and stores it in another place. Its users see plain names, sizes and
 * content. A directory `d` is stored as `d.enc`, so that a release without encryption never overwrites or prunes it.
 *
 * Invariants: no plain content reaches the other place, not even its scratch files. No byte is returned before it has
 * been authenticated.
 */

import { type Disk, type DiskFile, messageOf, type Random } from '../../env/env.ts';
import { must } from '../../util/assert.ts';
import { type BackupPlace, DamagedFile, type FilePart, type Tagged } from './place.ts';
import { CHUNK_BYTES, contentBytesOf, HEADER_BYTES, seal, SealedFile, unseal } from './sealed-file.ts';

export function encryptedDirectory(directory: string): string {
  return `${directory}.enc`;
}

export interface EncryptedPlaceOptions {
  /** Its owner closes it. */
  readonly inner: BackupPlace;
  /** The last one encrypts. */
  readonly dataKeys: readonly Uint8Array[];
  readonly disk: Disk;
  readonly random: Random;
  /** A directory for plain files on their way, which is created, and removed by `close`. */
  readonly directory: string;
}

/** Reads a range of a stored file, or less if the file ends before. */
type ReadPart = (part: FilePart) => Promise<Uint8Array>;

export class EncryptedPlace implements BackupPlace {
  readonly name: string;
  private readonly options: EncryptedPlaceOptions;
  private readonly newestKey: Uint8Array;

  constructor(options: EncryptedPlaceOptions) {
    this.name = options.inner.name;
    this.options = options;
    this.newestKey = must(options.dataKeys.at(-1), 'a keyring has a key');
    options.disk.makeDirectory(options.directory);
  }

  async list(directory: string): Promise<ReadonlyMap<string, number>> {
    const stored = await this.options.inner.list(encryptedDirectory(directory));
    return new Map([...stored].map(([name, bytes]) => [name, contentBytesOf(bytes)]));
  }

  names(directory: string): Promise<ReadonlySet<string>> {
    return this.options.inner.names(encryptedDirectory(directory));
  }

  async read(name: string): Promise<Uint8Array> {
    return this.unsealed(name, await this.options.inner.read(storedName(name)));
  }

  write(name: string, bytes: Uint8Array): Promise<void> {
    return this.options.inner.write(storedName(name), this.sealed(name, bytes));
  }

  async readTagged(name: string): Promise<Tagged | undefined> {
    const found = await this.options.inner.readTagged(storedName(name));
    return found && { ...found, bytes: this.unsealed(name, found.bytes, found.tag) };
  }

  writeIf(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string | undefined> {
    return this.options.inner.writeIf(storedName(name), this.sealed(name, bytes), tag);
  }

  scratch(name: string): string {
    return `${this.options.directory}/${name.replace('/', '-')}`;
  }

  async put(name: string, scratch: string): Promise<void> {
    const { inner, disk, random } = this.options;
    const stored = storedName(name);
    const sealed = inner.scratch(stored);
    await this.reading(scratch, (from) =>
      this.replacing(sealed, async (to) => {
        const file = SealedFile.create(stored, this.newestKey, from.size(), random);
        await to.write(file.header, 0);
        for (let i = 0; i < file.chunks; i++)
          await to.write(file.encrypt(i, await bytesIn(from, file.contentOf(i))), file.partOf(i).start);
        await to.sync();
      }),
    );
    disk.unlink(scratch);
    await inner.put(stored, sealed);
  }

  async fetch(name: string, scratch: string): Promise<string> {
    await this.fetchFromWhole(storedName(name), scratch, undefined);
    return scratch;
  }

  async fetchPart(name: string, scratch: string, part: FilePart): Promise<void> {
    const { inner, dataKeys } = this.options;
    const stored = storedName(name);
    if (inner.fetchPart === undefined) {
      await this.fetchFromWhole(stored, scratch, part);
      return;
    }
    const copy = copyFor(scratch);
    try {
      await inner.fetchPart(stored, copy, HEADER);
      const file = SealedFile.open(stored, dataKeys, await this.reading(copy, (from) => bytesIn(from, HEADER)));
      const { first, last } = chunksOf(stored, file, part);
      const offset = file.partOf(first).start;
      await inner.fetchPart(stored, copy, { start: offset, end: file.partOf(last).end });
      await this.reading(copy, (from) => this.decrypt(stored, file, part, scratch, (at) => bytesIn(from, at, offset)));
    } finally {
      this.discard(copy);
    }
  }

  remove(name: string): Promise<void> {
    return this.options.inner.remove(storedName(name));
  }

  freeBytes(): number | undefined {
    return this.options.inner.freeBytes();
  }

  close(): void {
    const { disk, directory } = this.options;
    for (const name of disk.list(directory)) disk.unlink(`${directory}/${name}`);
    disk.removeDirectory(directory);
  }

  private sealed(name: string, bytes: Uint8Array): Uint8Array {
    return seal(storedName(name), this.newestKey, bytes, this.options.random);
  }

  private unsealed(name: string, bytes: Uint8Array, tag?: string): Uint8Array {
    try {
      return unseal(storedName(name), this.options.dataKeys, bytes);
    } catch (error) {
      throw new DamagedFile(messageOf(error), tag);
    }
  }

  private async fetchFromWhole(stored: string, scratch: string, part: FilePart | undefined): Promise<void> {
    const { inner, dataKeys } = this.options;
    try {
      await this.reading(await inner.fetch(stored, copyFor(scratch)), async (from) => {
        const file = SealedFile.open(stored, dataKeys, await bytesIn(from, HEADER));
        file.checkSize(from.size());
        await this.decrypt(stored, file, part ?? { start: 0, end: file.contentBytes }, scratch, (at) =>
          bytesIn(from, at),
        );
      });
    } finally {
      this.discard(copyFor(scratch));
    }
  }

  private decrypt(stored: string, file: SealedFile, part: FilePart, path: string, read: ReadPart): Promise<void> {
    const { first, last } = chunksOf(stored, file, part);
    return this.replacing(path, async (to) => {
      for (let i = first; i <= last; i++) {
        const content = file.decrypt(i, await read(file.partOf(i)));
        const { start } = file.contentOf(i);
        const from = Math.max(start, part.start);
        if (from < part.end) await to.write(content.subarray(from - start, part.end - start), from - part.start);
      }
    });
  }

  private reading<T>(path: string, work: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = this.options.disk.open(path, 'read');
    return work(file).finally(() => file.close());
  }

  /** Leaves no file if `work` fails. */
  private async replacing(path: string, work: (file: DiskFile) => Promise<void>): Promise<void> {
    this.discard(path);
    const file = this.options.disk.open(path, 'create');
    try {
      await work(file).finally(() => file.close());
    } catch (error) {
      this.discard(path);
      throw error;
    }
  }

  private discard(path: string): void {
    if (this.options.disk.exists(path)) this.options.disk.unlink(path);
  }
}

const HEADER: FilePart = { start: 0, end: HEADER_BYTES };

function storedName(name: string): string {
  return name.replace(/^[^/]*/, encryptedDirectory);
}

function copyFor(scratch: string): string {
  return `${scratch}.sealed`;
}

/** The chunk at the part's end is included, so that even an empty part authenticates the header. */
function chunksOf(stored: string, file: SealedFile, { start, end }: FilePart): { first: number; last: number } {
  if (end > file.contentBytes) throw new Error(`${stored} is too short: it was changed, or replaced by another file`);
  return { first: Math.floor(start / CHUNK_BYTES), last: Math.floor(end / CHUNK_BYTES) };
}

/** `offset` is the position that the file's first byte stands for. */
async function bytesIn(file: DiskFile, { start, end }: FilePart, offset = 0): Promise<Uint8Array> {
  const bytes = new Uint8Array(end - start);
  return bytes.subarray(0, await file.read(bytes, start - offset));
}
