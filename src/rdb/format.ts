/**
 * Which server's format a file or a payload has. Redis and Valkey share the versions up to 11; above them the same
 * number of a type means something else to each, so nothing can be read without knowing whose it is:
 *
 * | server | version | file begins with |
 * |---|---:|---|
 * | Redis 2.6, 3.2, 5 and 6, 7.0, 7.2 | 6, 7, 9, 10, 11 | `REDIS0006` … `REDIS0011` |
 * | Redis 7.4 and 8.0, 8.6, 8.8, 8.10 | 12, 13, 14, 15 | `REDIS0012` … `REDIS0015` |
 * | Valkey 7.2 to 8 | 11 | `REDIS0011` |
 * | Valkey 9 | 80 | `VALKEY080` |
 */

export type Dialect = 'redis' | 'valkey';

export interface Format {
  readonly dialect: Dialect;
  readonly version: number;
}

/** The newest versions that are known. */
export const NEWEST: Readonly<Record<Dialect, number>> = { redis: 15, valkey: 80 };

/** The first version that only Valkey writes; Redis has announced to stay below. */
const FIRST_OF_VALKEY = 80;

/** The first version of Redis that Valkey does not read. */
const FIRST_OF_REDIS = 12;

/** Redis 7.0: every newer server of both kinds reads it. */
export const COMMON: Format = { dialect: 'redis', version: 10 };

/** The first in which fields of hashes have deadlines. */
export const REDIS_FIELD_DEADLINES: Format = { dialect: 'redis', version: 12 };

/** The first in which streams have idempotent producers. */
export const REDIS_IDEMPOTENT: Format = { dialect: 'redis', version: 13 };

/** The first in which streams have pending entries that XNACK has released. */
export const REDIS_NACKED: Format = { dialect: 'redis', version: 14 };

/** The first that has arrays. */
export const REDIS_ARRAYS: Format = { dialect: 'redis', version: 14 };

/** The first in which hashes have templates, and in which a payload may lack its checksum. */
export const REDIS_TEMPLATES: Format = { dialect: 'redis', version: 15 };

/** The format of a payload of this version. Returns undefined if it is not known. */
export function formatOf(version: number): Format | undefined {
  const dialect = version >= FIRST_OF_VALKEY ? 'valkey' : 'redis';
  return version > 0 && version <= NEWEST[dialect] ? { dialect, version } : undefined;
}

/** Whether hashes in this format can have fields with deadlines. */
export function hasFieldDeadlines({ dialect, version }: Format): boolean {
  return version >= (dialect === 'valkey' ? FIRST_OF_VALKEY : FIRST_OF_REDIS);
}

/** What a server of this kind and version reads: `valkey`, `9.0.1`. */
export function formatFor(dialect: Dialect, serverVersion: string): Format {
  const [major = 0, minor = 0] = serverVersion.split('.').map(Number);
  const release = major * 100 + minor;
  if (dialect === 'valkey') return release >= 900 ? { dialect, version: FIRST_OF_VALKEY } : COMMON;
  if (release >= 808) return REDIS_NACKED;
  if (release >= 806) return REDIS_IDEMPOTENT;
  if (release >= 704) return REDIS_FIELD_DEADLINES;
  return release >= 700 ? COMMON : { dialect, version: release >= 500 ? 9 : 7 };
}

/** The target formats, by their names in `dump-format` and `kvorum export --for`. */
export const formatsByName: Readonly<Record<string, Format>> = {
  redis7: formatFor('redis', '7.0'),
  redis8: formatFor('redis', '8.0'),
  valkey: formatFor('valkey', '9.0'),
};

const REDIS_MAGIC = /^REDIS(\d{4})/;
const VALKEY_MAGIC = /^VALKEY(\d{3})/;

/** Length of what an RDB file begins with. */
export const MAGIC_BYTES = 9;

/** The first bytes of a file. */
export function magicOf({ dialect, version }: Format): string {
  return dialect === 'valkey'
    ? `VALKEY${String(version).padStart(3, '0')}`
    : `REDIS${String(version).padStart(4, '0')}`;
}

/**
 * The format of a file that begins with this text. Returns undefined if it is not an RDB file. The version may be an
 * unknown one.
 */
export function formatOfMagic(text: string): Format | undefined {
  const redis = REDIS_MAGIC.exec(text);
  if (redis !== null) return { dialect: 'redis', version: Number(redis[1]) };
  const valkey = VALKEY_MAGIC.exec(text);
  return valkey === null ? undefined : { dialect: 'valkey', version: Number(valkey[1]) };
}
