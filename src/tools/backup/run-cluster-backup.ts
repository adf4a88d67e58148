/** `kvorum backup --server`, `list`, `verify` and `rotate-key`, and `kvorum restore` of what they have made. */

import { type Login } from '../ask-server.ts';
import { bytesText } from '../../util/bytes.ts';
import { resolve } from 'node:path';
import { type Env, removeTree } from '../../env/env.ts';
import type { Address } from '../address.ts';
import { counted, dataFiles, type ToolParts } from '../tool.ts';
import {
  aclDefaultOf,
  type BackupList,
  backupNamesIn,
  readList,
  refuseMissingTables,
  topologyOf,
} from './backup-list.ts';
import { type Bucket, BucketPlace } from './bucket-place.ts';
import { backupCluster } from './cluster-backup.ts';
import { FolderPlace } from './folder-place.ts';
import { ARCHIVE_PREFIX, type BackupPlace } from './place.ts';
import { ClusterRestore } from './restore-cluster.ts';
import { OnlineRestore, type RestorePart } from './restore-online.ts';
import { RestoreTarget } from './restore-target.ts';
import { chosen, listBackups, verifyBackups } from './show-backups.ts';
import { EncryptedPlace } from './encrypted-place.ts';
import { createKeyring, ENCRYPTED_DIRECTORIES, PLAIN_DIRECTORIES, readKeyring, rotateKey } from './keyring.ts';
import { keyIdOf } from './sealed-file.ts';
import { ArchiveFiles } from '../archive/archive-files.ts';
import { restorePoint, type RestoreTime } from '../archive/restore-point.ts';
import { archiveLines, verifyArchive } from '../archive/show-archive.ts';

export interface ClusterToolParts extends ToolParts {
  readonly env: Omit<Env, 'log'>;
  /** Locks a directory; rejects if another process has it. */
  readonly lock: (directory: string) => Promise<{ release(): void } | undefined>;
  /** Throws an error for the operator if the environment does not say how to reach buckets. */
  readonly openBucket: (bucket: string, folder: string) => Bucket;
  /** A directory for files on their way. */
  readonly temporary: string;
  /** Whether `progress` draws a bar. */
  readonly isTerminal: boolean;
  /** The operator's key, if the backups are encrypted. */
  readonly encryptionKey?: Uint8Array | undefined;
}

/** How to reach a cluster. The first address that answers is used. */
export interface ClusterWords {
  readonly at: readonly Address[];
  readonly login: Login;
}

/** The name of a snapshot, or a moment of the archive. The default is the newest snapshot. */
export type BackupChoice = string | { readonly time: RestoreTime } | undefined;

/** What a command writes in a target. The archiver has its own lock, so snapshots can be made while it runs. */
type Writes = 'nothing' | 'snapshots' | 'archive';

export interface OnlineRestoreWords extends ClusterWords {
  readonly source: string;
  readonly choice: BackupChoice;
  readonly part: RestorePart;
}

export interface ClusterBackupWords extends ClusterWords {
  readonly target: string;
  readonly keep: number | undefined;
  readonly force: boolean;
  readonly rate: number;
}

/** Whether SOURCE is a place for backups of clusters, rather than the data of one node. */
export function hasClusterBackups({ disk }: ToolParts, source: string): boolean {
  if (isBucket(source)) return true;
  const path = resolve(source);
  const isPlace = [PLAIN_DIRECTORIES, ENCRYPTED_DIRECTORIES].some((all) =>
    all.every((directory) => disk.exists(`${path}/${directory}`)),
  );
  // A user may keep such folders in a data directory.
  return isPlace && dataFiles(disk, path).manifests.length === 0;
}

const ARCHIVE_LOCK = `${ARCHIVE_PREFIX}lock`;

const BUCKET = 's3://';

export function isBucket(target: string): boolean {
  return target.startsWith(BUCKET);
}

export function temporaryDirectory({ env, temporary }: ClusterToolParts): string {
  return `${temporary}/kvorum-backup-${Buffer.from(env.random.bytes(6)).toString('hex')}`;
}

function bucketPlace(target: string, parts: ClusterToolParts): BackupPlace {
  const { disk, openBucket } = parts;
  const [bucket = '', ...folders] = target.slice(BUCKET.length).replace(/\/+$/, '').split('/');
  if (bucket === '') throw new Error(`${target} names no bucket: use s3://bucket/folder`);
  const directory = temporaryDirectory(parts);
  return new BucketPlace({ name: target, disk, bucket: openBucket(bucket, folders.join('/')), directory });
}

export async function runClusterBackup(words: ClusterBackupWords, parts: ClusterToolParts): Promise<void> {
  const { env } = parts;
  await inPlace(words.target, parts, 'snapshots', (place) =>
    backupCluster({ ...words, place, parts: { ...parts, ...env } }),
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
  return inPlace(target, parts, 'nothing', async (place) => {
    const files = new ArchiveFiles(place, parts.disk);
    const hasSnapshots = (await backupNamesIn(place)).length > 0;
    let problems = 0;
    // The snapshots come first, so that a damaged catalog does not hide them.
    if (hasSnapshots || only !== undefined || (await files.readCatalog()) === undefined) {
      if (what === 'verify') problems = await verifyBackups(place, only, parts);
      else await listBackups(place, parts.print);
    }
    const catalog = only === undefined ? await files.readCatalog() : undefined;
    if (catalog === undefined) return problems;
    if (what === 'verify') return problems + (await verifyArchive(files, catalog, parts));
    for (const line of archiveLines(catalog, parts.env.clock.wallMs())) parts.print(line);
    return 0;
  });
}

/** Restores a backup, the newest by default, into an existing directory without data. */
export async function restoreCluster(
  source: string,
  choice: BackupChoice,
  target: string,
  parts: ClusterToolParts,
): Promise<void> {
  const { print } = parts;
  await inBackup(source, choice, parts, async ({ place, name, list }) => {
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
  await inBackup(words.source, words.choice, parts, async (backup) => {
    const directory = temporaryDirectory(parts);
    await inTarget(words, parts, (target) =>
      new OnlineRestore({ ...backup, parts, target, part: words.part, directory }).run(),
    );
    // A restore does not loosen the access rules of nodes that are running.
    if (aclDefaultOf(backup.list) === 'allkeys')
      parts.print(
        "the backup's source had the default acl-keyspace-commands allkeys; set that here if users rely on it",
      );
  });
}

export async function cancelRestore(words: ClusterWords, parts: ClusterToolParts): Promise<void> {
  await inTarget(words, parts, (target) => target.cancel());
  parts.print('no restore is in progress any more; keys that were loaded remain until you run FLUSHALL');
}

export function inBackup(
  source: string,
  choice: BackupChoice,
  parts: ClusterToolParts,
  work: (backup: { place: BackupPlace; name: string; list: BackupList }) => Promise<void>,
): Promise<void> {
  return inPlace(source, parts, 'nothing', async (place) => {
    const files = new ArchiveFiles(place, parts.disk);
    if (typeof choice !== 'object') {
      if ((await backupNamesIn(place)).length === 0 && (await files.readCatalog()) !== undefined)
        throw new Error(`${place.name} has an archive, but no snapshot: give --at TIME or --at latest`);
      await work({ place, ...(await openBackup(place, choice, parts)) });
      return;
    }
    const directory = temporaryDirectory(parts);
    try {
      await work({ place: files.place, ...(await restorePoint(files, choice.time, directory, parts)) });
    } finally {
      removeTree(parts.disk, directory);
    }
  });
}

async function openBackup(
  place: BackupPlace,
  only: string | undefined,
  { print }: ToolParts,
): Promise<{ name: string; list: BackupList }> {
  const name = chosen(place, await backupNamesIn(place), only);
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

/** Opens a target, with encryption if a key is given. Rejects unless the key, or its absence, suits the target. */
export function inPlace<T>(
  target: string,
  parts: ClusterToolParts,
  writes: Writes,
  work: (place: BackupPlace) => Promise<T>,
): Promise<T> {
  const { disk, env, encryptionKey: key } = parts;
  const isWritten = writes !== 'nothing';
  return inStorage(target, parts, writes, async (inner) => {
    const known = await readKeyring(inner, key);
    if (isWritten && inner instanceof FolderPlace)
      inner.create(key === undefined ? PLAIN_DIRECTORIES : ENCRYPTED_DIRECTORIES);
    if (key === undefined) return work(inner);
    if (known === undefined && !isWritten) throw new Error(`there are no encrypted backups in ${inner.name}`);
    const dataKeys = known ?? (await createKeyring(inner, key, env.random));
    const place = new EncryptedPlace({
      inner,
      dataKeys,
      disk,
      random: env.random,
      directory: temporaryDirectory(parts),
    });
    try {
      return await work(place);
    } finally {
      place.close();
    }
  });
}

/** Opens the folder or bucket itself. */
async function inStorage<T>(
  target: string,
  parts: ClusterToolParts,
  writes: Writes,
  work: (place: BackupPlace) => Promise<T>,
): Promise<T> {
  const { disk } = parts;
  if (isBucket(target)) {
    const bucket = bucketPlace(target, parts);
    try {
      return await work(bucket);
    } finally {
      bucket.close();
    }
  }
  const path = resolve(target);
  const place = new FolderPlace(disk, path, writes === 'archive' ? `${ARCHIVE_PREFIX}incoming` : undefined);
  if (writes === 'nothing') {
    if (!hasClusterBackups(parts, path)) throw new Error(`there are no cluster backups in ${path}`);
    return work(place);
  }
  if (disk.exists(path) && disk.list(path).some((name) => name !== ARCHIVE_LOCK) && !hasClusterBackups(parts, path)) {
    throw new Error(`${path} contains other files: specify a new or empty directory, or one with cluster backups`);
  }
  const locked = writes === 'archive' ? `${path}/${ARCHIVE_LOCK}` : path;
  disk.makeDirectory(locked);
  const lock = await parts.lock(locked);
  try {
    return await work(place);
  } finally {
    place.close();
    lock?.release();
  }
}
