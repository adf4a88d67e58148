/** Opens a target for a command: a folder with its lock, or a bucket, and with encryption if it has a keyring. */

import { resolve } from 'node:path';
import type { Env } from '../../env/env.ts';
import { dataFiles, type ToolParts } from '../tool.ts';
import { type Bucket, BucketPlace } from './bucket-place.ts';
import { EncryptedPlace } from './encrypted-place.ts';
import { FolderPlace } from './folder-place.ts';
import { ENCRYPTED_DIRECTORIES, Keyring, PLAIN_DIRECTORIES } from './keyring.ts';
import { ARCHIVE_PREFIX, type BackupPlace, READERS } from './place.ts';
import { Readers } from './readers.ts';

export interface PlaceParts extends ToolParts {
  readonly env: Omit<Env, 'log'>;
  /** Locks a directory; rejects if another process has it. */
  readonly lock: (directory: string) => Promise<{ release(): void } | undefined>;
  /** Rejects with an error for the operator if the environment does not say how to reach buckets. */
  readonly openBucket: (bucket: string, folder: string) => Promise<Bucket>;
  /** A directory for files on their way. */
  readonly temporary: string;
  /** The operator's key, if the backups are encrypted. */
  readonly encryptionKey?: Uint8Array | undefined;
}

export interface OpenPlace {
  readonly place: BackupPlace;
  readonly readers: Readers;
  /** Makes sure that the stored keyring, if there is one, opens what this process has written. */
  readonly confirmKeyring: () => Promise<void>;
}

/** What a command writes in a target. The archiver has its own lock, so snapshots can be made while it runs. */
type Writes = 'nothing' | 'snapshots' | 'archive';

/** The directory for each kind's unfinished files. A reader writes only its pin, which is empty. */
const INCOMING = { nothing: READERS, snapshots: 'incoming', archive: `${ARCHIVE_PREFIX}incoming` } as const;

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

export function temporaryDirectory({ env, temporary }: PlaceParts): string {
  return `${temporary}/kvorum-backup-${Buffer.from(env.random.bytes(6)).toString('hex')}`;
}

async function bucketPlace(target: string, parts: PlaceParts): Promise<BackupPlace> {
  const { disk, openBucket } = parts;
  const [bucket = '', ...folders] = target.slice(BUCKET.length).replace(/\/+$/, '').split('/');
  if (bucket === '') throw new Error(`${target} names no bucket: use s3://bucket/folder`);
  const directory = temporaryDirectory(parts);
  return new BucketPlace({ name: target, disk, bucket: await openBucket(bucket, folders.join('/')), directory });
}

/** Opens a target, with encryption if a key is given. Rejects unless the key, or its absence, suits the target. */
export function inPlace<T>(
  target: string,
  parts: PlaceParts,
  writes: Writes,
  work: (opened: OpenPlace) => Promise<T>,
): Promise<T> {
  const { disk, env, encryptionKey: key } = parts;
  const isWritten = writes !== 'nothing';
  return inStorage(target, parts, writes, async (inner) => {
    const known = await Keyring.read(inner, key);
    if (isWritten && inner instanceof FolderPlace)
      inner.create(key === undefined ? PLAIN_DIRECTORIES : ENCRYPTED_DIRECTORIES);
    const readers = new Readers(inner, parts);
    if (key === undefined) return work({ place: inner, readers, confirmKeyring: () => Promise.resolve() });
    if (known === undefined && !isWritten) throw new Error(`there are no encrypted backups in ${inner.name}`);
    const keyring = known ?? (await Keyring.create(inner, key, env.random));
    const confirmKeyring = async (): Promise<void> => {
      const news = await keyring.confirm(env.random);
      if (news !== undefined) parts.print(news);
    };
    const place = new EncryptedPlace({
      inner,
      dataKeys: keyring.dataKeys,
      disk,
      random: env.random,
      directory: temporaryDirectory(parts),
    });
    try {
      return await work({ place, readers, confirmKeyring });
    } finally {
      place.close();
    }
  });
}

/** Opens the folder or bucket itself. */
export async function inStorage<T>(
  target: string,
  parts: PlaceParts,
  writes: Writes,
  work: (place: BackupPlace) => Promise<T>,
): Promise<T> {
  const { disk } = parts;
  if (isBucket(target)) {
    const bucket = await bucketPlace(target, parts);
    try {
      return await work(bucket);
    } finally {
      bucket.close();
    }
  }
  const path = resolve(target);
  const place = new FolderPlace(disk, path, INCOMING[writes]);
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
