/**
 * The files of an archive. Only the catalog is ever replaced. All methods reject with errors for the operator.
 *
 * ```
 * archive-catalog/catalog          JSON: catalog.ts
 * archive-log/<number>-<writer>    a segment: what one round has read from all nodes, as `SEGMENT` describes
 * archive-settings/<digest>        keyspace/rows/cut-mark.ts
 * archive-bases/<track>-<wal>-…    JSON: the SSTables of a base; the name ends with the writer
 * archive-tables/…                 the SSTables, as in a snapshot
 *
 * each file but an SSTable         "KVARCH" | u16 BE version (1) | u32 BE CRC32C of its name and the rest | LZ4 block
 * ```
 */

import { crc32c } from '@node-rs/crc32';
import { compressSync, uncompressSync } from 'lz4-napi';
import { wire } from '../../util/wire.ts';
import { type Disk, messageOf } from '../../env/env.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import type { ListedTable } from '../backup/backup-list.ts';
import { type BackupPlace, CATALOG, DamagedFile, readIfListed } from '../backup/place.ts';
import { archivePlace } from './archive-place.ts';
import { type Catalog, parseCatalog } from './catalog.ts';
import { parseShaped } from '../../util/json-shape.ts';
import { DamagedError } from '../../util/byte-cursor.ts';

export const LOG = 'log';
export const SETTINGS = 'settings';
export const BASES = 'bases';

const CATALOG_FILE = `${CATALOG}/${CATALOG}`;

const MAGIC = 'KVARCH';
const VERSION = 1;
const HEADER_BYTES = 12;

/** An LZ4 block begins with the length of its content, which the library allocates unchecked. */
const LENGTH_BYTES = 4;
const MAX_LZ4_RATIO = 255;

/** A bucket has a long round trip, so this many segments are requested at once. */
const READ_AHEAD = 8;

/** Records (engine/log/record.ts) from one WAL that follow the mark of `cut`. Without records it only reports that mark. */
const PIECE = wire.struct({ track: wire.u32, wal: wire.u64, cut: wire.u64, records: wire.block });
export type Piece = ReturnType<typeof PIECE.decode>;
export const SEGMENT = wire.repeated(PIECE);

/** With the writer in the name, a late request of a former archiver cannot replace a segment of the present one. */
export function segmentName({ writers }: Catalog, number: number): string {
  const writer = writers.findLast(({ firstSegment }) => firstSegment <= number);
  return `${LOG}/${String(number).padStart(12, '0')}-${writer?.name}`;
}

export interface TaggedCatalog {
  readonly catalog: Catalog;
  readonly tag: string;
}

export class ArchiveFiles {
  readonly place: BackupPlace;

  constructor(target: BackupPlace, disk: Disk) {
    this.place = archivePlace(target, disk);
  }

  async exists(): Promise<boolean> {
    return (await this.place.names(CATALOG)).has(CATALOG);
  }

  /** Resolves to undefined if the target has no archive. */
  async readCatalog(): Promise<Catalog | undefined> {
    return (await this.readTaggedCatalog())?.catalog;
  }

  async readTaggedCatalog(): Promise<TaggedCatalog | undefined> {
    const found = await readIfListed(this.place, CATALOG_FILE).catch(explaining(CATALOG_FILE));
    if (found === undefined) return undefined;
    const { bytes, tag } = found;
    return { catalog: parseCatalog(textOf(unpack(CATALOG_FILE, bytes, tag))) ?? refuse(CATALOG_FILE, tag), tag };
  }

  /** The tag and the result are those of `BackupPlace.writeIf`. */
  writeCatalog(catalog: Catalog, tag: string | undefined): Promise<string | undefined> {
    return this.place.writeIf(CATALOG_FILE, pack(CATALOG_FILE, utf8(JSON.stringify(catalog))), tag);
  }

  async readTables(list: string): Promise<ListedTable[]> {
    const name = `${BASES}/${list}`;
    const tables = parseShaped(textOf(await this.read(name)), [{ file: '', bytes: 0, record: '' }]);
    return (tables as ListedTable[] | undefined) ?? refuse(name);
  }

  writeTables(list: string, tables: readonly ListedTable[]): Promise<void> {
    return this.write(`${BASES}/${list}`, utf8(JSON.stringify(tables)));
  }

  /** Yields the segments in [first, end). One that is damaged rejects only when its turn comes. */
  async *segments(catalog: Catalog, first: number, end: number): AsyncGenerator<readonly Piece[], void> {
    for (let number = first; number < end; number += READ_AHEAD) {
      const names = Array.from({ length: Math.min(READ_AHEAD, end - number) }, (_, i) =>
        segmentName(catalog, number + i),
      );
      for (const each of await Promise.allSettled(names.map((name) => this.readSegment(name)))) {
        if (each.status === 'rejected') throw each.reason;
        yield each.value;
      }
    }
  }

  private async readSegment(name: string): Promise<readonly Piece[]> {
    try {
      return SEGMENT.decode(await this.read(name));
    } catch (error) {
      if (error instanceof DamagedError) refuse(name);
      throw error;
    }
  }

  write(name: string, content: Uint8Array): Promise<void> {
    return this.place.write(name, pack(name, content));
  }

  async read(name: string): Promise<Uint8Array> {
    return unpack(name, await this.place.read(name).catch(explaining(name)));
  }
}

/** Takes a damaged file for a missing one. Any other failure says nothing about the file. */
export function ifDamaged(error: unknown): undefined {
  if (error instanceof DamagedFile) return undefined;
  throw error;
}

function explaining(name: string): (error: unknown) => never {
  return (error) => {
    const message = `the file ${name} of the archive cannot be read: ${messageOf(error)}`;
    throw error instanceof DamagedFile ? new DamagedFile(message, error.tag) : new Error(message, { cause: error });
  };
}

function pack(name: string, content: Uint8Array): Uint8Array {
  const packed = compressSync(bufferOf(content));
  const header = Buffer.alloc(HEADER_BYTES, MAGIC);
  header.writeUInt16BE(VERSION, 6);
  header.writeUInt32BE(checksumOf(name, packed), 8);
  return Buffer.concat([header, packed]);
}

function unpack(name: string, stored: Uint8Array, tag?: string): Uint8Array {
  const bytes = bufferOf(stored);
  const packed = bytes.subarray(HEADER_BYTES);
  const hasHeader = packed.length >= LENGTH_BYTES && bytes.toString('latin1', 0, 6) === MAGIC;
  if (hasHeader && bytes.readUInt16BE(6) !== VERSION)
    throw new Error(`the file ${name} of the archive was made by a newer release`);
  if (!hasHeader || bytes.readUInt32BE(8) !== checksumOf(name, packed)) refuse(name, tag);
  if (packed.readUInt32LE(0) > MAX_LZ4_RATIO * packed.length) refuse(name, tag);
  try {
    return uncompressSync(packed);
  } catch {
    return refuse(name, tag);
  }
}

function refuse(name: string, tag?: string): never {
  throw new DamagedFile(`the file ${name} of the archive is damaged`, tag);
}

function checksumOf(name: string, packed: Uint8Array): number {
  return crc32c(packed, crc32c(name)) >>> 0;
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
