/**
 * Checks what reads rely on and no single table shows: for each key, the records in a level are newer than those
 * below. All levels are walked in parallel, in key order.
 */

import { tableName } from '../engine/table/format.ts';
import { isAt, lowestOf, type Run, type RunOptions, withRuns } from './table-runs.ts';
import { printable } from './tool.ts';

/**
 * Describes the first record out of order. Returns undefined if there is none. Requires: the tables themselves are
 * valid.
 */
export function checkLevelOrder(options: RunOptions): string | undefined {
  return withRuns(options, walk);
}

/** `live` is sorted from newest to oldest, each run on its first record. */
function walk(live: Run[]): string | undefined {
  while (live.length > 1) {
    const { keyBytes, keyStart, keyEnd } = lowestOf(live).cursor;
    const key = keyBytes.slice(keyStart, keyEnd);
    // The oldest record of the key in the newer runs, and its run.
    let oldest = Number.POSITIVE_INFINITY;
    let holder: Run | undefined;
    const ended = new Set<Run>();
    for (const run of live) {
      let newest = -1;
      let last = -1;
      while (!ended.has(run) && isAt(run, key)) {
        if (newest < 0) newest = run.cursor.sequence;
        last = run.cursor.sequence;
        if (!run.next()) ended.add(run);
      }
      if (newest < 0) continue;
      if (holder !== undefined && newest >= oldest) {
        const above = tableName(holder.table.number);
        return `key ${printable(key)} has sequence ${newest} below ${oldest} (table ${above}): levels are out of order`;
      }
      oldest = last;
      holder = run;
    }
    if (ended.size > 0) live = live.filter((run) => !ended.has(run));
  }
  return undefined;
}
