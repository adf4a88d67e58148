/**
 * The keyring of an encrypted place: its data keys, 32 bytes each and the oldest first, in one file that is encrypted
 * (sealed-file.ts) with the operator's key. New files use the last data key.
 *
 * A rotation replaces only this file, which a place does atomically. So after an interruption either the old key or the
 * new one opens everything. All functions take the place that stores the encrypted files, and reject with errors for
 * the operator.
 */

import type { Random } from '../../env/env.ts';
import { encryptedDirectory } from './encrypted-place.ts';
import { ARCHIVE_PREFIX, BACKUPS, type BackupPlace, CATALOG, TABLES } from './place.ts';
import { KEY_BYTES, keyIdIn, keyIdOf, seal, unseal } from './sealed-file.ts';

/** The directories by which each kind of place is recognized. */
export const PLAIN_DIRECTORIES = [BACKUPS, TABLES];
export const ENCRYPTED_DIRECTORIES = PLAIN_DIRECTORIES.map(encryptedDirectory);

/** A place that is in use has a file in one of these. */
const USED_DIRECTORIES = [...PLAIN_DIRECTORIES, ARCHIVE_PREFIX + CATALOG];

const ENCRYPTION = 'encryption';
const FILE = 'keyring';
const KEYRING = `${ENCRYPTION}/${FILE}`;

/** Returns the data keys, or undefined if the place has no keyring. Rejects unless `key`, or its absence, suits the place. */
export async function readKeyring(place: BackupPlace, key: Uint8Array | undefined): Promise<Uint8Array[] | undefined> {
  const sealed = await sealedKeyring(place);
  if (sealed !== undefined) return dataKeysIn(place, sealed, key);
  if (key !== undefined && (await hasFiles(place, USED_DIRECTORIES))) {
    throw new Error(
      `${place.name} is not encrypted: omit the key to use it, or begin encrypted backups in a new target`,
    );
  }
  return undefined;
}

/** Requires: the place has no keyring. Returns the data keys. */
export function createKeyring(place: BackupPlace, key: Uint8Array, random: Random): Promise<Uint8Array[]> {
  return writeKeyring(place, key, [], random);
}

/** Makes `next` the only key that opens the place. Returns false if it already is. */
export async function rotateKey(
  place: BackupPlace,
  keys: { readonly current: Uint8Array; readonly next: Uint8Array },
  random: Random,
): Promise<boolean> {
  const sealed = await sealedKeyring(place);
  if (sealed === undefined) throw new Error(`there are no encrypted backups in ${place.name}`);
  const isDone = keyIdIn(KEYRING, sealed) === keyIdOf(keys.next);
  const dataKeys = dataKeysIn(place, sealed, isDone ? keys.next : keys.current);
  if (!isDone) await writeKeyring(place, keys.next, dataKeys, random);
  return !isDone;
}

/** Adds a data key, so that a copy of the former keyring opens no file that is written from now on. */
async function writeKeyring(
  place: BackupPlace,
  key: Uint8Array,
  former: readonly Uint8Array[],
  random: Random,
): Promise<Uint8Array[]> {
  const dataKeys = [...former, random.bytes(KEY_BYTES)];
  await place.write(KEYRING, seal(KEYRING, key, Buffer.concat(dataKeys), random));
  return dataKeys;
}

async function sealedKeyring(place: BackupPlace): Promise<Uint8Array | undefined> {
  if ((await place.list(ENCRYPTION)).has(FILE)) return place.read(KEYRING);
  // With a new keyring, an incremental backup would rely on tables that nobody can read.
  if (await hasFiles(place, USED_DIRECTORIES.map(encryptedDirectory)))
    throw new Error(`${place.name} is encrypted, but ${KEYRING} is missing: put back a copy of that file`);
  return undefined;
}

function dataKeysIn(place: BackupPlace, sealed: Uint8Array, key: Uint8Array | undefined): Uint8Array[] {
  const id = keyIdIn(KEYRING, sealed);
  const needs = `${place.name} is encrypted with the key whose id is ${id}`;
  if (key === undefined) throw new Error(`${needs}: give --encryption-key-file or --encryption-key-command`);
  if (keyIdOf(key) !== id) throw new Error(`wrong key: ${needs}, and the given key has the id ${keyIdOf(key)}`);
  const bytes = unseal(KEYRING, [key], sealed);
  return Array.from({ length: bytes.length / KEY_BYTES }, (_, i) => bytes.subarray(i * KEY_BYTES, (i + 1) * KEY_BYTES));
}

async function hasFiles(place: BackupPlace, directories: readonly string[]): Promise<boolean> {
  for (const directory of directories) if ((await place.list(directory)).size > 0) return true;
  return false;
}
