/**
 * Imports the files of Redis or Valkey into a directory or a running server.
 *
 * ```
 * RDB file           ─► rows ───────────────────────────────────────────► sink: this directory, or the server
 * append-only file   ─► commands ─► node in a scratch directory ─► rows ─►
 * ```
 *
 * As in Redis, nothing expires while an append-only file is replayed: a later command may renew a deadline that has
 * passed by now. If the whole file goes into a new directory, the data of the replaying node is the result.
 */

import { localSink } from '../migration/local-sink.ts';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeTree } from '../env/env.ts';
import { COMMON } from '../rdb/format.ts';
import { WritePace } from '../dispatch/write-pace.ts';
import { EVERYTHING, FileImport, isWanted, type RowFilter, wantsIndexes } from '../migration/file-import.ts';
import { defaultsAt, type KeyDefaults } from '../migration/key-defaults.ts';
import { eachLocalRow, libraryCodesOf } from '../migration/local-rows.ts';
import { LocalStream } from '../migration/local-stream.ts';
import { TransferProgress } from '../migration/progress.ts';
import { RemoteError, type RemoteServer } from '../migration/remote-server.ts';
import { RowCommands } from '../migration/row-commands.ts';
import { rowsOf } from '../migration/row-parts.ts';
import type { RowCounts, RowOptions, RowSink } from '../migration/row-sink.ts';
import type { Source } from '../migration/source-files.ts';
import { beginFolder, finishFolder, type FolderParts, openFolder, stateOfFolder } from './folder-node.ts';
import type { Node } from './node.ts';

export interface ImportRequest extends RowOptions {
  readonly source: Source;
  readonly filter: RowFilter;
  /** Called with a line about the progress, at most once every `everyMs`. */
  readonly say: (line: string) => void;
  readonly everyMs: number;
  /** For the commands of an append-only file. */
  readonly defaults?: KeyDefaults;
}

export interface Imported {
  readonly counts: RowCounts;
  readonly seconds: number;
  /** The number of commands replayed from append-only files. `refused` counts those that failed. */
  readonly commands: number;
  readonly refused: number;
}

/** Imports into a directory on which no server runs. Rejects with an error for the operator. */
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
  const node = await openFolder(parts, scratch);
  let imported: Imported;
  try {
    const run = new Import(parts, request);
    imported = isWhole
      ? await run.whole(node)
      : await run.into(localSink(node, request, { format: () => COMMON, isNew: true }));
  } finally {
    await node.close();
  }
  finishFolder(disk, directory);
  return imported;
}

/** Imports into a running server. Rejects with an error for the operator. */
export async function importIntoServer(
  parts: FolderParts,
  server: RemoteServer,
  request: ImportRequest,
): Promise<Imported> {
  const defaults = request.source.isAppendOnly ? await defaultsOf(server, request) : {};
  const run = new Import(parts, { ...request, defaults });
  const { env } = parts;
  return await run.into(new RowCommands({ stream: server, env, options: request, format: () => run.format }));
}

async function defaultsOf(server: RemoteServer, { say }: ImportRequest): Promise<KeyDefaults> {
  try {
    return await defaultsAt((words) => server.callList(words));
  } catch (error) {
    if (!(error instanceof RemoteError)) throw error;
    say('the server refuses CONFIG GET, so its directives for new series and filters are not used');
    return {};
  }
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

  /** The format of the RDB file that is being read. */
  get format(): typeof COMMON {
    return this.reading?.format ?? COMMON;
  }

  async into(sink: RowSink): Promise<Imported> {
    return this.request.source.isAppendOnly ? this.byWayOfNode(sink) : this.read(sink, this.request.filter);
  }

  /** Replays a whole append-only file on this node. */
  async whole(node: Node): Promise<Imported> {
    await node.server.config.set(Object.entries(this.request.defaults ?? {}));
    node.server.following.setHere(true);
    const sink = localSink(node, { ...this.request, isOfSource: true }, { format: () => this.format, isNew: true });
    const stream = new LocalStream(node.server, node.dispatcher);
    stream.client.isSource = true;
    const imported = await this.read(sink, EVERYTHING, stream);
    // Report the keys that exist after the replay, not those that were written along the way.
    const { counts } = sink;
    counts.written = 0;
    counts.indexes = (await stream.indexes()).length;
    const { keyspace, config } = node.server;
    for (let database = 0; database < config.get('databases'); database++) {
      const keys = keyspace.size(keyspace.physicalDatabase(database));
      counts.written += keys;
      if (keys > 0) counts.highestDatabase = Math.max(counts.highestDatabase, database);
    }
    return imported;
  }

  private async read(sink: RowSink, filter: RowFilter, commands?: LocalStream): Promise<Imported> {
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
      ...(commands === undefined ? {} : { commands }),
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
    const node = await openFolder(this.parts, scratch);
    try {
      const read = await this.whole(node);
      request.say(`${request.source.path} is read; its keys are being written`);
      const startUs = env.clock.monotonicUs();
      if (request.filter === EVERYTHING) {
        for (const code of await libraryCodesOf(node.server)) await sink.library(code);
      }
      if (wantsIndexes(request.filter)) {
        for (const index of await new LocalStream(node.server, node.dispatcher).indexes()) await sink.index(index);
      }
      await eachLocalRow(node.server, new WritePace(node.server.keyspace.store, env.timers), async (row) => {
        if (!isWanted(request.filter, row.database, row.key)) return;
        for (const part of rowsOf(row)) await sink.row(part);
        await sink.release();
      });
      await sink.drain();
      sink.counts.leftOut += read.counts.leftOut;
      const seconds = read.seconds + (env.clock.monotonicUs() - startUs) / 1_000_000;
      return { ...read, seconds, counts: sink.counts };
    } finally {
      await node.close();
      removeTree(env.disk, scratch);
    }
  }
}
