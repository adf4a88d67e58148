/**
 * Where the backups of a cluster are kept: a folder (folder-place.ts) or a bucket (bucket-place.ts). Names have one `/`.
 *
 * ```
 * backups/20261224-010354.list                   one backup: which tables it has (backup-list.ts), written last
 * tables/<node>-<number>-<checksum>.sst          tables, each for all backups that have it (table-files.ts)
 * encryption/keyring                             only if the place is encrypted (keyring.ts, encrypted-place.ts)
 * archive-…/                                     the archive (../archive/archive-files.ts)
 * readers/…                                      the pins of running restores (readers.ts)
 * incoming/…                                     what is being written; of no use to anybody else
 * ```
 *
 * Invariant: a file outside of `incoming` is complete and durable, and never changed. The keyring and the archive's
 * catalog are replaced as a whole, with `writeIf`.
 */

export const BACKUPS = 'backups';
export const TABLES = 'tables';
export const READERS = 'readers';

/** The directories of the archive have this prefix. Every archive has the directory `CATALOG`. */
export const ARCHIVE_PREFIX = 'archive-';
export const CATALOG = 'catalog';

/** The bytes in [start, end) of a file. */
export interface FilePart {
  readonly start: number;
  readonly end: number;
}

/** The content of a file that may be replaced, and a tag that changes with it. */
export interface Tagged {
  readonly bytes: Uint8Array;
  readonly tag: string;
}

/** The place has delivered a file, but that fails its checksum or its authentication. */
export class DamagedFile extends Error {
  /** The file's tag, if it was read with one. */
  readonly tag: string | undefined;

  constructor(message: string, tag?: string) {
    super(message);
    this.tag = tag;
  }
}

export interface BackupPlace {
  /** For messages. */
  readonly name: string;
  /** The files in a directory by name, with their sizes. */
  list(directory: string): Promise<ReadonlyMap<string, number>>;
  /** Like `list`, without opening any file. */
  names(directory: string): Promise<ReadonlySet<string>>;
  /** A small file. */
  read(name: string): Promise<Uint8Array>;
  write(name: string, bytes: Uint8Array): Promise<void>;
  /** Resolves to undefined if the file does not exist. */
  readTagged(name: string): Promise<Tagged | undefined>;
  /**
   * Writes a file if it still has this tag or, without a tag, does not exist. Resolves to its new tag, or to undefined if
   * the condition has failed. A store without conditional writes always writes.
   */
  writeIf(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string | undefined>;
  /** A path on this machine for a new file, which `put` then moves or copies to its place. */
  scratch(name: string): string;
  put(name: string, scratch: string): Promise<void>;
  /** The path of a file on this machine with this content: the file itself, or a copy at `scratch`. */
  fetch(name: string, scratch: string): Promise<string>;
  /** Copies a part of a file to `scratch`. Absent if `fetch` copies nothing. */
  fetchPart?(name: string, scratch: string, part: FilePart): Promise<void>;
  remove(name: string): Promise<void>;
  /** Bytes that still fit. Returns undefined if that is unknown. */
  freeBytes(): number | undefined;
  /** Removes what is left in `incoming`, and lets others in. */
  close(): void;
}

/** Like `readTagged`. S3 denies the read of a missing file to an account that may list only a prefix, so this lists first. */
export async function readIfListed(place: BackupPlace, name: string): Promise<Tagged | undefined> {
  const [directory = '', file = ''] = name.split('/');
  return (await place.names(directory)).has(file) ? place.readTagged(name) : undefined;
}
