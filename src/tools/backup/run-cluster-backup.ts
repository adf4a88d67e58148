/** `kvorum backup --server`, `list`, `verify` and `rotate-key`, and `kvorum restore` of what they have made. */

import { type Login } from '../ask-server.ts';
import { bytesText } from '../../util/bytes.ts';
import { resolve } from 'node:path';
import { removeTree } from '../../env/env.ts';
import type { Address } from '../address.ts';
import { counted, type ToolParts } from '../tool.ts';
import {
  aclDefaultOf,
  type BackupList,
  backupNamesIn,
  readList,
  refuseMissingTables,
  topologyOf,
} from './backup-list.ts';
import { backupCluster } from './cluster-backup.ts';
import { FolderPlace } from './folder-place.ts';
import { hasClusterBackups, inPlace, inStorage, type PlaceParts, temporaryDirectory } from './open-place.ts';
import type { BackupPlace } from './place.ts';
import { ARCHIVE_SUBJECT } from './readers.ts';
import { ClusterRestore } from './restore-cluster.ts';
import { OnlineRestore, type RestorePart } from './restore-online.ts';
import { RestoreTarget } from './restore-target.ts';
import { chosen, listBackups, verifyBackups } from './show-backups.ts';
import { rotateKey } from './keyring.ts';
import { keyIdOf } from './sealed-file.ts';
import { ArchiveFiles } from '../archive/archive-files.ts';
import { checkedCatalog } from '../archive/checked-catalog.ts';
import { restorePoint, type RestoreTime } from '../archive/restore-point.ts';
import { archiveLines, verifyArchive } from '../archive/show-archive.ts';

export interface ClusterToolParts extends PlaceParts {
  /** Whether `progress` draws a bar. */
  readonly isTerminal: boolean;
}

/** How to reach a cluster. The first address that answers is used. */
export interface ClusterWords {
  readonly at: readonly Address[];
  readonly login: Login;
}

/** The name of a snapshot, or a moment of the archive. The default is the newest snapshot. */
export type BackupChoice = string | { readonly time: RestoreTime } | undefined;

export interface OnlineRestoreWords extends ClusterWords {
  readonly source: string;
  readonly choice: BackupChoice;
  readonly part: RestorePart;
  readonly isExact: boolean;
}

export interface ClusterBackupWords extends ClusterWords {
  readonly target: string;
  readonly keep: number | undefined;
  readonly force: boolean;
  readonly rate: number;
}

export async function runClusterBackup(words: ClusterBackupWords, parts: ClusterToolParts): Promise<void> {
  const { env } = parts;
  await inPlace(words.target, parts, 'snapshots', (opened) =>
    backupCluster({ ...words, ...opened, parts: { ...parts, ...env } }),
  );
}

export async function rotateBackupKey(
  target: string,
  keys: { readonly current: Uint8Array; readonly next: Uint8Array },
  parts: ClusterToolParts,
): Promise<void> {
  if (!hasClusterBackups(parts, target)) throw new Error(`there are no encrypted backups in ${resolve(target)}`);
  await inStorage(target, parts, 'snapshots', async (place) => {
    if (place instanceof FolderPlace) place.create([]);
    const when = (await rotateKey(place, keys, parts.env.random)) ? 'now' : 'already';
    parts.print(`${place.name} is ${when} encrypted with the key whose id is ${keyIdOf(keys.next)}`);
  });
}

/** Returns the number of problems. */
export function showBackups(
  what: 'list' | 'verify',
  target: string,
  only: string | undefined,
  parts: ClusterToolParts,
): Promise<number> {
  return inPlace(target, parts, 'nothing', async ({ place, readers }) => {
    const files = new ArchiveFiles(place, parts.disk);
    const names = await backupNamesIn(place);
    const showsArchive = only === undefined && (await files.exists());
    // The snapshots come first, so that a damaged catalog does not hide them.
    const showsSnapshots = names.length > 0 || !showsArchive;
    if (what === 'list') {
      if (showsSnapshots) await listBackups(place, parts.print);
      if (showsArchive)
        for (const line of archiveLines(await checkedCatalog(files), parts.env.clock.wallMs())) parts.print(line);
      return 0;
    }
    const oldest = names.find((name) => name === (only ?? name));
    const ofSnapshots = (): Promise<number> => verifyBackups(place, only, parts);
    const ofArchive = async (): Promise<number> => verifyArchive(files, (await checkedCatalog(files)).catalog, parts);
    let problems = 0;
    if (showsSnapshots) problems += await (oldest === undefined ? ofSnapshots() : readers.pinning(oldest, ofSnapshots));
    if (showsArchive) problems += await readers.pinning(ARCHIVE_SUBJECT, ofArchive);
    return problems;
  });
}

/** Restores a backup, the newest by default, into an existing directory without data. */
export function restoreCluster(
  source: string,
  choice: BackupChoice,
  target: string,
  parts: ClusterToolParts,
): Promise<BackupList> {
  const { print } = parts;
  return inBackup(source, choice, parts, async ({ place, name, list }) => {
    await refuseMissingTables(place, name, list);
    const { rows, bytes } = await new ClusterRestore(parts, place, list, target).run();
    print(`${counted(rows, 'key')}, ${bytesText(bytes)}, in ${target}`);
    const replicas = topologyOf(list)?.replicas;
    if (replicas === undefined) print(`start a server with --dir ${target}`);
    else {
      const flags = `--dir ${target} --cluster-enabled yes --replicas ${replicas}`;
      print(`start the first node with ${flags}, then let others join it`);
    }
  });
}

/** Restores a backup, the newest by default, into a running cluster. */
export async function restoreIntoCluster(words: OnlineRestoreWords, parts: ClusterToolParts): Promise<void> {
  const restored = await inBackup(words.source, words.choice, parts, async (backup) => {
    const directory = temporaryDirectory(parts);
    await inTarget(words, parts, (target) =>
      new OnlineRestore({ ...backup, parts, target, part: words.part, isExact: words.isExact, directory }).run(),
    );
    // A restore does not loosen the access rules of nodes that are running.
    if (aclDefaultOf(backup.list) === 'allkeys')
      parts.print(
        "the backup's source had the default acl-keyspace-commands allkeys; set that here if users rely on it",
      );
  });
  failIfKeysLeftOut(restored);
}

/** Ends a finished restore with an error if keys are known to be missing, so that a script does not take it for whole. */
export function failIfKeysLeftOut({ unsureSlots, nodes }: BackupList): void {
  if (unsureSlots > 0 && nodes.some(({ omitted = [] }) => omitted.length > 0))
    throw new Error('all that the backup has is restored, but it lacks the damaged keys that are named above');
}

export async function cancelRestore(words: ClusterWords, parts: ClusterToolParts): Promise<void> {
  await inTarget(words, parts, (target) => target.cancel());
  parts.print('no restore is in progress any more; keys that were loaded remain until you run FLUSHALL');
}

/** Resolves to the list of the backup that `work` has read. */
export function inBackup(
  source: string,
  choice: BackupChoice,
  parts: ClusterToolParts,
  work: (backup: { place: BackupPlace; name: string; list: BackupList }) => Promise<void>,
): Promise<BackupList> {
  const read = (backup: Parameters<typeof work>[0]): Promise<BackupList> => work(backup).then(() => backup.list);
  return inPlace(source, parts, 'nothing', async ({ place, readers }) => {
    const files = new ArchiveFiles(place, parts.disk);
    if (typeof choice !== 'object') {
      const names = await backupNamesIn(place);
      if (names.length === 0 && (await files.exists()))
        throw new Error(`${place.name} has an archive, but no snapshot: give --at TIME or --at latest`);
      const name = chosen(place, names, choice);
      return readers.pinning(name, async () => read({ place, ...(await openBackup(place, name, parts)) }));
    }
    const directory = temporaryDirectory(parts);
    try {
      return await readers.pinning(ARCHIVE_SUBJECT, async () =>
        read({ place: files.place, ...(await restorePoint(files, choice.time, directory, parts)) }),
      );
    } finally {
      removeTree(parts.disk, directory);
    }
  });
}

async function openBackup(
  place: BackupPlace,
  name: string,
  { print }: ToolParts,
): Promise<{ name: string; list: BackupList }> {
  const list = await readList(place, name);
  const when = new Date(list.moment).toISOString();
  print(`backup ${name} of ${when}, ${counted(list.nodes.length, 'node')}`);
  if (list.unsureSlots > 0) {
    print(`THIS BACKUP IS NOT COMPLETE: the newest writes of ${counted(list.unsureSlots, 'slot')} may be missing`);
    for (const { address, omitted = [] } of list.nodes) for (const line of omitted) print(`${address}: ${line}`);
  }
  return { name, list };
}

async function inTarget(
  { at, login }: ClusterWords,
  { env, print }: ClusterToolParts,
  work: (target: RestoreTarget) => Promise<void>,
): Promise<void> {
  const target = await RestoreTarget.at(at, login, { ...env, print });
  try {
    await work(target);
  } finally {
    target.close();
  }
}
