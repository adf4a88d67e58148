/**
 * The keyring of an encrypted place: its data keys, 32 bytes each and the oldest first, in one file that is encrypted
 * (sealed-file.ts) with the operator's key. New files use the last data key.
 *
 * A rotation replaces only this file, which a place does atomically. So after an interruption either the old key or the
 * new one opens everything. All functions take the place that stores the encrypted files, and reject with errors for
 * the operator.
 */

import type { Random } from '../../env/env.ts';
import { must } from '../../util/assert.ts';
import { equalBytes } from '../../util/bytes.ts';
import { encryptedDirectory } from './encrypted-place.ts';
import { ARCHIVE_PREFIX, BACKUPS, type BackupPlace, CATALOG, readIfListed, TABLES, type Tagged } from './place.ts';
import { KEY_BYTES, keyIdIn, keyIdOf, seal, unseal } from './sealed-file.ts';

/** The directories by which each kind of place is recognized. */
export const PLAIN_DIRECTORIES = [BACKUPS, TABLES];
export const ENCRYPTED_DIRECTORIES = PLAIN_DIRECTORIES.map(encryptedDirectory);

/** A place that is in use has a file in one of these. */
const USED_DIRECTORIES = [...PLAIN_DIRECTORIES, ARCHIVE_PREFIX + CATALOG];

const KEYRING = 'encryption/keyring';

/** What this process has written cannot be read any more, and only the operator can change that. */
export class ForeignKeyring extends Error {}

/** The keyring as one process has found it. */
export class Keyring {
  readonly dataKeys: readonly Uint8Array[];
  private readonly place: BackupPlace;
  private readonly key: Uint8Array;
  /** The file, when it last had all of `dataKeys`. */
  private sealed: Uint8Array;

  /** Resolves to undefined if the place has no keyring. Rejects unless `key`, or its absence, suits the place. */
  static async read(place: BackupPlace, key: Uint8Array | undefined): Promise<Keyring | undefined> {
    const found = await storedKeyring(place);
    if (found !== undefined) return new Keyring(place, key, found.bytes);
    if (key !== undefined && (await hasFiles(place, USED_DIRECTORIES))) {
      throw new Error(
        `${place.name} is not encrypted: omit the key to use it, or begin encrypted backups in a new target`,
      );
    }
    return undefined;
  }

  /** Of several processes that do this at once, all get the keyring of the first. */
  static async create(place: BackupPlace, key: Uint8Array, random: Random): Promise<Keyring> {
    await place.writeIf(KEYRING, seal(KEYRING, key, random.bytes(KEY_BYTES), random), undefined);
    return new Keyring(place, key, await place.read(KEYRING));
  }

  private constructor(place: BackupPlace, key: Uint8Array | undefined, sealed: Uint8Array) {
    this.dataKeys = dataKeysIn(place, sealed, key);
    this.place = place;
    this.key = must(key, 'a key has opened the keyring');
    this.sealed = sealed;
  }

  /**
   * Reads the file back, and repairs it unless it opens what this process has written. Resolves to a line for the
   * operator if something has happened to it. Rejects with `ForeignKeyring` if it cannot be repaired.
   */
  async confirm(random: Random): Promise<string | undefined> {
    const found = await readIfListed(this.place, KEYRING);
    if (found === undefined) return this.repair(this.sealed, undefined, 'was missing');
    const { bytes, tag } = found;
    if (equalBytes(bytes, this.sealed)) return undefined;
    const theirs = unlessDamaged(() => dataKeysIn(this.place, bytes, this.key));
    if (theirs !== undefined) {
      const lacking = this.dataKeys.filter((own) => !theirs.some((each) => equalBytes(each, own)));
      const merged = seal(KEYRING, this.key, Buffer.concat([...lacking, ...theirs]), random);
      if (lacking.length > 0) return this.repair(merged, tag, 'had lost a data key');
      this.sealed = bytes;
      return undefined;
    }
    const id = unlessDamaged(() => keyIdIn(KEYRING, bytes));
    if (id === undefined || id === keyIdIn(KEYRING, this.sealed)) return this.repair(this.sealed, tag, 'was damaged');
    // Without the new key, a rotation can be recognized only by the data key that it has added.
    if (bytes.length <= this.sealed.length) {
      const what = `${KEYRING} in ${this.place.name} was replaced by one for the key whose id is ${id}`;
      throw new ForeignKeyring(
        `${what}, so nothing can be restored: put back a copy of that file, or use a new target`,
      );
    }
    this.sealed = bytes;
    return `the key of ${this.place.name} was rotated: restart this command with the key whose id is ${id}`;
  }

  private async repair(sealed: Uint8Array, tag: string | undefined, what: string): Promise<string> {
    await replaceKeyring(this.place, sealed, tag);
    this.sealed = sealed;
    return `${KEYRING} ${what}, and has been written again`;
  }
}

/** Makes `next` the only key that opens the place. Returns false if it already is. */
export async function rotateKey(
  place: BackupPlace,
  keys: { readonly current: Uint8Array; readonly next: Uint8Array },
  random: Random,
): Promise<boolean> {
  const found = await storedKeyring(place);
  if (found === undefined) throw new Error(`there are no encrypted backups in ${place.name}`);
  const isDone = keyIdIn(KEYRING, found.bytes) === keyIdOf(keys.next);
  const former = dataKeysIn(place, found.bytes, isDone ? keys.next : keys.current);
  if (isDone) return false;
  // With a new data key, a copy of the former keyring opens no file that is written from now on.
  const dataKeys = Buffer.concat([...former, random.bytes(KEY_BYTES)]);
  await replaceKeyring(place, seal(KEYRING, keys.next, dataKeys, random), found.tag);
  return true;
}

async function replaceKeyring(place: BackupPlace, sealed: Uint8Array, tag: string | undefined): Promise<void> {
  if ((await place.writeIf(KEYRING, sealed, tag)) === undefined)
    throw new Error(`another command has changed ${KEYRING} in ${place.name} in the meantime: try again`);
}

async function storedKeyring(place: BackupPlace): Promise<Tagged | undefined> {
  const found = await readIfListed(place, KEYRING);
  if (found !== undefined || !(await hasFiles(place, USED_DIRECTORIES.map(encryptedDirectory)))) return found;
  // Another process may have begun in the meantime.
  const created = await readIfListed(place, KEYRING);
  if (created !== undefined) return created;
  // With a new keyring, an incremental backup would rely on tables that nobody can read.
  throw new Error(`${place.name} is encrypted, but ${KEYRING} is missing: put back a copy of that file`);
}

function unlessDamaged<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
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
  for (const directory of directories) if ((await place.names(directory)).size > 0) return true;
  return false;
}
