/** Loads the RDB file of a full synchronization. */

import { latin1 } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import { RdbFileReader } from '../../rdb/file-reader.ts';
import { FileWindow } from '../../rdb/file-window.ts';
import { COMMON } from '../../rdb/format.ts';
import type { RdbRow } from '../../rdb/row.ts';
import { EVERYTHING, FileImport } from '../file-import.ts';
import { localSink } from '../local-sink.ts';
import type { RowSink } from '../row-sink.ts';
import { failureOf, type FollowDeps } from './follow-deps.ts';
import type { IndexCopier } from './index-copier.ts';
import { checkDatabase } from './key-copier.ts';
import type { ReceivedStream } from './received-stream.ts';

/** The fields about the file come first, and are short. */
const HEADER_BYTES = 64 * 1024;

export interface LoadHooks {
  readonly indexes: IndexCopier;
  /** Throws if the load is no longer wanted. */
  check(): void;
  /** Takes the row, or passes it on to `sink`. */
  row(row: RdbRow, sink: RowSink): Promise<void> | undefined;
}

export interface Loaded {
  /** The database in which the stream after the file begins. */
  readonly database: number;
  readonly keys: number;
  /** Set if a key or library could not be written; all others were. */
  readonly failure: Error | undefined;
}

export async function loadSnapshot(deps: FollowDeps, stream: ReceivedStream, hooks: LoadHooks): Promise<Loaded> {
  const { disk, log } = deps.server.env;
  const { path, fileBytes: bytes = 0 } = stream;
  const database = streamDatabaseOf(disk, path);
  let failure: Error | undefined;
  const refused = (what: string): void => {
    log.error('cannot load a key of the source', { reason: what });
    failure ??= failureOf('cannot load all data of the source', what);
  };
  const options = { replaces: true, isOfSource: true, tell: refused };
  const sink = localSink(deps, options, { format: () => reading.format ?? COMMON, isNew: false });
  let highestDatabase = 0;
  const reading: FileImport = new FileImport({
    disk,
    sink: {
      counts: sink.counts,
      row: (row) => {
        highestDatabase = Math.max(highestDatabase, row.database);
        return row.database < deps.server.settings.databases ? hooks.row(row, sink) : undefined;
      },
      library: (code) => sink.library(code),
      index: (index) => hooks.indexes.put(index),
      dictionary: (dictionary) => sink.drain().then(() => hooks.indexes.putDictionary(dictionary)),
      release: () => sink.release(),
      drain: () => sink.drain(),
    },
    filter: EVERYTHING,
    // What a module stores besides its keys is no reason to stop: Redis 8 writes some even if the module is unused.
    tell: (what) => log.warn(what),
    tellOfSearch: (what) => hooks.indexes.fail(what),
    advance: (length) => {
      hooks.check();
      stream.loadedBytes += length;
    },
  });
  stream.loadedBytes = 0;
  await reading.run({ path, files: [{ path, bytes, kind: 'rdb' }], isAppendOnly: false });
  checkDatabase(deps, highestDatabase);
  return { database, keys: sink.counts.written, failure };
}

/** `repl-stream-db`. A source that is itself a replica passes its master's stream on, without a SELECT of its own. */
function streamDatabaseOf(disk: Disk, path: string): number {
  const window = new FileWindow(HEADER_BYTES);
  const file = disk.open(path, 'read');
  try {
    window.filled(file.readSync(window.room(), 0));
  } finally {
    file.close();
  }
  const reader = new RdbFileReader(window);
  for (let item = reader.next(); item?.kind === 'about'; item = reader.next()) {
    if (item.name === 'repl-stream-db') return Math.max(Number(latin1(item.value)), 0);
  }
  return 0;
}
