/**
 * Imports the files of Redis or Valkey when a node starts on a directory that has them but no Kvorum data. It loads
 * what Redis would: the append-only file with `appendonly yes`, otherwise the RDB file. The files are left unchanged.
 */

import { messageOf } from '../env/env.ts';
import { join, resolve } from 'node:path';
import type { Config } from '../config/config.ts';
import { EVERYTHING } from '../migration/file-import.ts';
import { defaultsIn } from '../migration/key-defaults.ts';
import { findSource, sourcesIn } from '../migration/source-files.ts';
import { type FolderParts, stateOfFolder } from './folder-node.ts';
import { importIntoFolder } from './redis-import.ts';

const PROGRESS_MS = 5_000;

/** The maximum number of warnings about keys that were not imported. */
const MAX_LINES = 1000;

/** Rejects with an error for the operator. The node must not start then, because it would lack the data. */
export async function importAtStart(parts: FolderParts, config: Config): Promise<void> {
  const { disk, log } = parts.env;
  const directory = resolve(config.get('dir'));
  if (stateOfFolder(disk, directory) === 'data') return;
  const found = sourcesIn(disk, directory, {
    dbfilename: config.get('dbfilename'),
    appenddirname: config.get('appenddirname'),
    appendfilename: config.get('appendfilename'),
  });
  const isAppendOnly = config.get('appendonly');
  const chosen = isAppendOnly ? found[0] : found.at(-1);
  if (chosen === undefined) return;
  const path = join(directory, chosen);
  if (config.get('join').length > 0) {
    log.warn(
      'not importing the Redis data in the directory, since this node joins a cluster; use kvorum import --server',
      {
        path,
      },
    );
    return;
  }
  if (found.length > 1) {
    const others = found.filter((name) => name !== chosen);
    log.warn(`appendonly ${isAppendOnly ? 'yes' : 'no'}: importing ${chosen} and ignoring the other files`, {
      others,
    });
  }
  log.info('the directory has Redis data and no Kvorum data; importing it', { path });
  let told = 0;
  const imported = await importIntoFolder(parts, directory, {
    source: findSource(disk, path, { appendfilename: config.get('appendfilename') }),
    filter: EVERYTHING,
    replaces: true,
    defaults: defaultsIn(config),
    tell(what) {
      if (++told <= MAX_LINES) log.warn(what);
    },
    say: (line) => log.info(`importing ${chosen}: ${line}`),
    everyMs: PROGRESS_MS,
  }).catch((error: unknown) => {
    const reason = messageOf(error);
    throw new Error(`${reason}. Nothing was imported; move the file away to start without it`, { cause: error });
  });
  const { written, leftOut, expired, highestDatabase } = imported.counts;
  const { refused, seconds } = imported;
  const fields = { keys: written, expired, leftOut, refused, seconds };
  if (leftOut + refused === 0) {
    log.info(`imported the Redis data; ${chosen} is unchanged and no longer needed`, fields);
  } else log.error(`imported only part of the Redis data; keep ${chosen}, and see the warnings above`, fields);
  if (highestDatabase >= config.get('databases')) {
    log.warn('some imported keys are in databases that clients cannot select: raise the databases option and restart', {
      needed: highestDatabase + 1,
    });
  }
}
