/** All rows of a node that has its data alone, as RDB values. Requires: there are no concurrent writes. */

import { valueOfRow } from '../commands/keys/rdb-row.ts';
import { libraryCodes } from '../dispatch/scripts/function-libraries.ts';
import type { RdbValue } from '../rdb/value.ts';
import type { TickHost } from '../keyspace/cells/long-change.ts';
import { rowType } from '../keyspace/rows/head.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { liveValues } from '../keyspace/versions/siblings.ts';
import { copyOf } from '../util/bytes.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import { scanStep } from '../keyspace/rows/row-scan.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Server } from '../dispatch/server-state.ts';

export interface LocalRow {
  readonly database: number;
  readonly key: Uint8Array;
  /** ms since 1970; 0: none. */
  readonly expiresAtMs: number;
  readonly value: RdbValue;
  /** All values of a string that has several, the newest first. `value` is the newest. */
  readonly siblings?: readonly Uint8Array[] | undefined;
}

/** The code of all libraries of functions. */
export async function libraryCodesOf({ keyspace, env }: Server): Promise<Uint8Array[]> {
  const view = keyspace.newView();
  for (;;) {
    view.begin(0, env.clock.wallMs());
    try {
      return libraryCodes(view).map((code) => code.slice());
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
}

/** Rows after which other work may run. */
const ROWS_IN_A_TICK = 256;

/** Calls `take` for each row, by database; a promise: the next row waits for it. */
export async function eachLocalRow(
  { keyspace, config, env }: Server,
  pace: TickHost,
  take: (row: LocalRow) => Promise<void> | undefined,
): Promise<void> {
  const walking = keyspace.newView();
  const reading = keyspace.newView();
  let seen = 0;
  for (let database = 0; database < config.get('databases'); database++) {
    if (keyspace.size(keyspace.physicalDatabase(database)) === 0) continue;
    walking.begin(database, env.clock.wallMs());
    const rows = walking.scan({});
    try {
      for (let step = rows.next(); step !== scanStep.ABSENT; step = rows.next()) {
        if (step !== scanStep.FOUND) {
          await rows.load();
          continue;
        }
        const row = await readRow(reading, database, rows.key, env.clock.wallMs());
        const busy = row === undefined ? undefined : take(row);
        if (busy !== undefined) await busy;
        if (++seen % ROWS_IN_A_TICK === 0) await pace.rest();
      }
    } finally {
      rows.close();
    }
  }
}

function siblingsOf(view: View, row: Row): Uint8Array[] | undefined {
  if (row.type !== rowType.STRING || row.isInPieces) return undefined;
  const siblings = liveValues(view.siblings(row), view.nowMs);
  return siblings.length > 1 ? siblings.map(({ value }) => copyOf(value)) : undefined;
}

async function readRow(view: View, database: number, key: Uint8Array, nowMs: number): Promise<LocalRow | undefined> {
  for (;;) {
    view.begin(database, nowMs);
    try {
      const row = view.row(key);
      if (!row.live) return undefined;
      const value = valueOfRow(view, row);
      // All fields of a hash may have expired.
      if (value.kind === 'hash' && value.words.length === 0) return undefined;
      return { database, key, expiresAtMs: row.expiresAtMs, value, siblings: siblingsOf(view, row) };
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
}
