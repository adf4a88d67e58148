/** Takes the rows of an RDB file, and counts what becomes of them. */

import { unsupportedValue } from '../commands/families.ts';
import { latin1 } from '../util/bytes.ts';
import { oneLine } from '../util/one-line.ts';
import type { SavedDictionary, SavedIndex } from '../rdb/redisearch.ts';
import type { RdbRow } from '../rdb/row.ts';

export interface RowSink {
  readonly counts: RowCounts;
  /** The row is read before it returns, or before the promise resolves. A promise: wait for it before the next row. */
  row(row: RdbRow): Promise<void> | undefined;
  /** A library of functions. */
  library(code: Uint8Array): Promise<void>;
  /** The definition of a search index. */
  index(index: SavedIndex): Promise<void>;
  /** A dictionary of FT.SPELLCHECK. */
  dictionary(dictionary: SavedDictionary): Promise<void>;
  /** After this nothing refers to the bytes of earlier rows. */
  release(): Promise<void> | undefined;
  /** Resolves when everything is written, and as durable as `appendfsync` asks. */
  drain(): Promise<void>;
}

export interface RowOptions {
  /** Keys that exist get the new value; otherwise they stay as they are. */
  readonly replaces: boolean;
  /** The rows come from the source of REPLICAOF, which alone decides when a key or field has expired. */
  readonly isOfSource?: boolean;
  /** Called for each key, or other thing, that was not taken over as it is. */
  readonly tell: (what: string) => void;
}

export class RowCounts {
  /** Keys that were written. */
  written = 0;
  /** Keys that existed, and stay as they were. */
  kept = 0;
  /** Keys whose deadline has passed. */
  expired = 0;
  /** Keys, and other things, that were not taken over, or not wholly. */
  leftOut = 0;
  libraries = 0;
  indexes = 0;
  /** The highest one that had a row. */
  highestDatabase = 0;
}

/** `key "user:1" of database 0`. */
export function rowName({ key, database }: Pick<RdbRow, 'key' | 'database'>): string {
  return `key ${oneLine(JSON.stringify(latin1(key)))} of database ${database}`;
}

/** Notes that a row is not taken, or not wholly. Returns false if there is nothing of it to be written. */
export function isTaken(row: RdbRow, nowMs: number, counts: RowCounts, options: Omit<RowOptions, 'replaces'>): boolean {
  const { tell, isOfSource = false } = options;
  const { value, expiresAtMs, database } = row;
  if (database > counts.highestDatabase) counts.highestDatabase = database;
  const unsupported = unsupportedValue(value);
  if (unsupported !== undefined) {
    counts.leftOut++;
    tell(`${rowName(row)} is ${unsupported}, which Kvorum does not support`);
    return false;
  }
  if (expiresAtMs > 0 && expiresAtMs <= nowMs && !isOfSource) {
    if (row.isFirst) counts.expired++;
    return false;
  }
  return true;
}
