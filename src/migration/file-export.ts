/** Writes all rows of a node into an RDB file. Requires: there are no concurrent writes. */

import type { Disk, DiskFile } from '../env/env.ts';
import { Crc64 } from '../rdb/crc64.ts';
import { RdbFileWriter } from '../rdb/file-writer.ts';
import { type Format, magicOf } from '../rdb/format.ts';
import type { TickHost } from '../keyspace/cells/long-change.ts';
import type { Server } from '../dispatch/server-state.ts';
import { eachLocalRow, libraryCodesOf, type LocalRow } from './local-rows.ts';
import { rowName } from './row-sink.ts';

/** The file is written in pieces of this length, about. */
const CHUNK_BYTES = 2 ** 20;

const CHECKSUM_BYTES = 8;

export interface ExportOptions {
  readonly disk: Disk;
  /** A file that does not exist. */
  readonly path: string;
  /** If undefined, the format is that of Redis 7.0, or of Redis 8 if the data needs it. */
  readonly format: Format | undefined;
  readonly what: 'everything' | 'functions';
  /** Whether the operator has accepted that a key with siblings keeps only the newest. */
  readonly dropsSiblings: boolean;
  /** Whether the operator has accepted that the source shows only a part of the data. */
  readonly acceptsPart: boolean;
  /** What the file says of itself. */
  readonly about: ReadonlyMap<string, string>;
  /** Called for each key that the format cannot hold wholly. */
  readonly tell: (what: string) => void;
  /** Called now and then with the number of keys and bytes so far. */
  readonly advance: (keys: number, bytes: number) => void;
}

export interface Exported {
  readonly keys: number;
  readonly bytes: number;
  /** The number of losses that `tell` has reported. */
  readonly notWhole: number;
}

/** The rows of a node, or whatever else calls `take` for each. */
export type EachRow = (take: (row: LocalRow) => Promise<void> | undefined) => Promise<void>;

export async function exportNode(server: Server, pace: TickHost, options: ExportOptions): Promise<Exported> {
  return exportRows(await libraryCodesOf(server), (take) => eachLocalRow(server, pace, take), options);
}

export async function exportRows(
  libraries: readonly Uint8Array[],
  eachRow: EachRow,
  options: ExportOptions,
): Promise<Exported> {
  const { disk, path, what, advance, tell } = options;
  const writer = new RdbFileWriter(options.format, options.about);
  const { format: first } = writer;
  const file = disk.open(path, 'create');
  let bytes = 0;
  let keys = 0;
  let notWhole = 0;
  const write = async (chunk: Uint8Array): Promise<void> => {
    await file.write(chunk, bytes);
    bytes += chunk.length;
    advance(keys, bytes);
  };
  try {
    for (const code of libraries) writer.library(code);
    if (what === 'everything') {
      await eachRow((row) => {
        keys++;
        if (!writer.row(row.database, row.key, row.expiresAtMs, row.value)) {
          notWhole++;
          const lost = row.value.kind === 'stream' ? 'its idempotent producers' : 'the expiry times of its fields';
          tell(`${rowName(row)}: ${lost} are left out, since the target format does not support them`);
        }
        if (row.siblings !== undefined && !options.dropsSiblings) {
          notWhole++;
          tell(
            `${rowName(row)}: only the newest of its ${row.siblings.length} siblings is written; see --newest-sibling`,
          );
        }
        return writer.waiting < CHUNK_BYTES ? undefined : write(writer.take());
      });
    }
    await write(writer.end());
    if (writer.format !== first) await beginAnew(file, bytes, writer.format);
    await file.sync();
  } finally {
    file.close();
  }
  return { keys, bytes, notWhole };
}

/** Writes the beginning for another format, and the checksum of the file as it is then. */
async function beginAnew(file: DiskFile, bytes: number, format: Format): Promise<void> {
  await file.write(Buffer.from(magicOf(format)), 0);
  const crc = new Crc64();
  const chunk = new Uint8Array(CHUNK_BYTES);
  const end = bytes - CHECKSUM_BYTES;
  for (let at = 0; at < end;) {
    const length = Math.min(await file.read(chunk, at), end - at);
    crc.update(chunk, 0, length);
    at += length;
  }
  const sum = new Uint8Array(CHECKSUM_BYTES);
  crc.write(sum, 0);
  await file.write(sum, end);
}
