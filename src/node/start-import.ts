/**
 * A node that starts on a directory with the files of Redis or Valkey, and without data of its own, takes these over
 * first. It loads what Redis would: the append-only file with `appendonly yes`, else the RDB file. The files stay.
 */

import { messageOf } from '../env/env.ts';
import { join, resolve } from 'node:path';
import type { Config } from '../config/config.ts';
import { EVERYTHING } from '../transfer/file-import.ts';
import { findSource, sourcesIn } from '../transfer/source-files.ts';
import { type FolderParts, stateOfFolder } from './folder-node.ts';
import { importIntoFolder } from './redis-import.ts';

const PROGRESS_MS = 5_000;

/** Keys that were not taken over are logged one by one, up to so many. */
const MAX_LINES = 1000;

/** Rejects with an error for the operator: then the node must not start, since it would be without the data. */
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
      'this node joins a cluster, so the data of Redis here is not taken over: kvorum import --to brings it in',
      { path },
    );
    return;
  }
  if (found.length > 1) {
    const others = found.filter((name) => name !== chosen);
    log.warn(`appendonly ${isAppendOnly ? 'yes' : 'no'}: ${chosen} is taken over, and not what else is here`, {
      others,
    });
  }
  log.info('this directory has data of Redis and none of Kvorum: it is taken over', { path });
  let told = 0;
  const imported = await importIntoFolder(parts, directory, {
    source: findSource(disk, path, { appendfilename: config.get('appendfilename') }),
    filter: EVERYTHING,
    replaces: true,
    tell(what) {
      if (++told <= MAX_LINES) log.warn(what);
    },
    say: (line) => log.info(`taking over ${chosen}: ${line}`),
    everyMs: PROGRESS_MS,
  }).catch((error: unknown) => {
    const reason = messageOf(error);
    throw new Error(`${reason}. Nothing was taken over; move the file away to start without it`, { cause: error });
  });
  const { written, leftOut, expired, highestDatabase } = imported.counts;
  const { refused, seconds } = imported;
  const fields = { keys: written, expired, leftOut, refused, seconds };
  if (leftOut + refused === 0) {
    log.info(`the data of Redis is taken over; ${chosen} is not needed any more, and stays as it is`, fields);
  } else log.error(`the data of Redis is taken over only in part; keep ${chosen}, and see the warnings above`, fields);
  if (highestDatabase >= config.get('databases')) {
    log.warn('keys in higher databases cannot be reached: set databases, and start again', {
      needed: highestDatabase + 1,
    });
  }
}
