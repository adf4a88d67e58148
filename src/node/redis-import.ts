/**
 * Brings the files of Redis or Valkey into a directory or into a server.
 *
 * ```
 * RDB file           ─► rows ───────────────────────────────────────────► sink: this directory, or the server
 * append-only file   ─► commands ─► node in a scratch directory ─► rows ─►
 * ```
 *
 * The commands of an append-only file were run long ago, so their node lives at the time when it was begun: otherwise a
 * key that has expired since would be gone before the commands that changed it. If all of it goes into a new directory,
 * that node's data is the result.
 */

import { localSink } from '../transfer/local-sink.ts';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { latin1 } from '../bytes.ts';
import { type Clock, type Env, removeTree } from '../env.ts';
import { RdbFileReader } from '../rdb/file-reader.ts';
import { FileWindow } from '../rdb/file-window.ts';
import { COMMON } from '../rdb/format.ts';
import { WritePace } from '../run/write-pace.ts';
import { EVERYTHING, FileImport, isWanted, type RowFilter } from '../transfer/file-import.ts';
import { eachLocalRow, libraryCodesOf } from '../transfer/local-rows.ts';
import { LocalStream } from '../transfer/local-stream.ts';
import { TransferProgress } from '../transfer/progress.ts';
import type { RemoteServer } from '../transfer/remote-server.ts';
import { RowCommands } from '../transfer/row-commands.ts';
import { rowsOf } from '../transfer/row-parts.ts';
import type { RowCounts, RowOptions, RowSink } from '../transfer/row-sink.ts';
import { readStart, type Source } from '../transfer/source-files.ts';
import { beginFolder, finishFolder, type FolderParts, openFolder, stateOfFolder } from './folder-node.ts';
import type { Node } from './node.ts';

export interface ImportRequest extends RowOptions {
  readonly source: Source;
  readonly filter: RowFilter;
  /** Called with lines about the progress, every `everyMs` at most. */
  readonly say: (line: string) => void;
  readonly everyMs: number;
}

export interface Imported {
  readonly counts: RowCounts;
  readonly seconds: number;
  /** Commands of append-only files, and those that replied with an error. */
  readonly commands: number;
  readonly refused: number;
}

/** What a start of the RDB file says of itself is within the first bytes. */
const ABOUT_BYTES = 4096;

/** Into a directory without a running server. Rejects with an error for the operator. */
export async function importIntoFolder(
  parts: FolderParts,
  directory: string,
  request: ImportRequest,
): Promise<Imported> {
  const { disk } = parts.env;
  if (stateOfFolder(disk, directory) === 'data') {
    const node = await openFolder(parts, directory);
    try {
      return await new Import(parts, request).into(localSink(node, request, { format: () => COMMON, isNew: false }));
    } finally {
      await node.close();
    }
  }
  const scratch = beginFolder(disk, directory);
  const isWhole = request.source.isAppendOnly && request.filter === EVERYTHING;
  const clock = isWhole ? new FileClock(parts.env, request.source) : undefined;
  const env = clock === undefined ? parts.env : { ...parts.env, clock };
  const node = await openFolder({ ...parts, env }, scratch);
  let imported: Imported;
  try {
    const run = new Import(parts, request);
    imported =
      clock !== undefined
        ? await run.whole(node, clock)
        : await run.into(localSink(node, request, { format: () => COMMON, isNew: true }));
  } finally {
    await node.close();
  }
  finishFolder(disk, directory);
  return imported;
}

/** Into a running server. Rejects with an error for the operator. */
export function importIntoServer(parts: FolderParts, server: RemoteServer, request: ImportRequest): Promise<Imported> {
  const run = new Import(parts, request);
  const { env } = parts;
  return run.into(new RowCommands({ stream: server, env, options: request, format: () => run.format }));
}

/** Reads everything and writes nothing. */
export function importNowhere(parts: FolderParts, sink: RowSink, request: ImportRequest): Promise<Imported> {
  return new Import(parts, request).into(sink);
}

class Import {
  private readonly parts: FolderParts;
  private readonly request: ImportRequest;
  private reading: FileImport | undefined = undefined;

  constructor(parts: FolderParts, request: ImportRequest) {
    this.parts = parts;
    this.request = request;
  }

  /** Of the RDB file that is being read. */
  get format(): typeof COMMON {
    return this.reading?.format ?? COMMON;
  }

  async into(sink: RowSink): Promise<Imported> {
    return this.request.source.isAppendOnly ? this.byWayOfNode(sink) : this.read(sink, this.request.filter);
  }

  /** Runs all of an append-only file on this node. */
  async whole(node: Node, clock: FileClock): Promise<Imported> {
    const sink = localSink(node, this.request, { format: () => COMMON, isNew: true });
    const stream = new LocalStream(node.server, node.dispatcher);
    stream.client.isSource = true;
    const imported = await this.read(sink, EVERYTHING, { stream, clock });
    // What matters is what the commands have left.
    const { counts } = sink;
    counts.written = 0;
    const { keyspace, config } = node.server;
    for (let database = 0; database < config.get('databases'); database++) {
      const keys = keyspace.size(keyspace.physicalDatabase(database));
      counts.written += keys;
      if (keys > 0) counts.highestDatabase = Math.max(counts.highestDatabase, database);
    }
    return imported;
  }

  private async read(
    sink: RowSink,
    filter: RowFilter,
    commands?: { readonly stream: LocalStream; readonly clock: FileClock },
  ): Promise<Imported> {
    const { source, say, everyMs, tell } = this.request;
    const { disk, clock } = this.parts.env;
    const totalBytes = source.files.reduce((sum, { bytes }) => sum + bytes, 0);
    const progress = new TransferProgress({ clock, totalBytes, keys: () => sink.counts.written, say, everyMs });
    const reading = new FileImport({
      disk,
      sink,
      filter,
      tell,
      advance: (bytes) => progress.advance(bytes),
      ...(commands === undefined
        ? {}
        : { commands: commands.stream, reached: (wallMs: number) => commands.clock.reached(wallMs) }),
    });
    this.reading = reading;
    await reading.run(source);
    const { commandsRun, commandsRefused } = reading;
    return { counts: sink.counts, seconds: progress.seconds, commands: commandsRun, refused: commandsRefused };
  }

  private async byWayOfNode(sink: RowSink): Promise<Imported> {
    const { env } = this.parts;
    const { request } = this;
    const scratch = join(tmpdir(), `kvorum-import-${Buffer.from(env.random.bytes(6)).toString('hex')}`);
    const clock = new FileClock(env, request.source);
    const node = await openFolder({ ...this.parts, env: { ...env, clock } }, scratch);
    try {
      const read = await this.whole(node, clock);
      request.say(`${request.source.path} is read; its keys are being written`);
      const startUs = env.clock.monotonicUs();
      if (request.filter === EVERYTHING) {
        for (const code of await libraryCodesOf(node.server)) await sink.library(code);
      }
      await eachLocalRow(node.server, new WritePace(node.server.keyspace.store, env.timers), async (row) => {
        if (!isWanted(request.filter, row.database, row.key)) return;
        for (const part of rowsOf(row)) await sink.row(part);
        await sink.release();
      });
      await sink.drain();
      const seconds = read.seconds + (env.clock.monotonicUs() - startUs) / 1_000_000;
      return { ...read, seconds, counts: sink.counts };
    } finally {
      await node.close();
      removeTree(env.disk, scratch);
    }
  }
}

/** A clock that shows the time of an append-only file: when it was begun, and then when its commands were run. */
class FileClock implements Clock {
  private readonly clock: Clock;
  private readMs: number;

  constructor(env: Env, source: Source) {
    this.clock = env.clock;
    this.readMs = beginOf(env, source);
  }

  wallMs(): number {
    return this.readMs;
  }

  monotonicUs(): number {
    return this.clock.monotonicUs();
  }

  reached(wallMs: number): void {
    if (wallMs > this.readMs) this.readMs = Math.min(wallMs, this.clock.wallMs());
  }
}

function beginOf({ disk }: Env, { files }: Source): number {
  const [first] = files;
  if (first?.kind !== 'rdb') return 1;
  const window = new FileWindow(ABOUT_BYTES);
  const start = readStart(disk, first.path, ABOUT_BYTES);
  window.room().set(start);
  window.filled(start.length);
  const reader = new RdbFileReader(window);
  for (let item = reader.next(); item?.kind === 'about'; item = reader.next()) {
    if (item.name === 'ctime') return Number(latin1(item.value)) * 1000;
  }
  return 1;
}
