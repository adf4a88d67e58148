/** SCAN and KEYS in a script of a cluster (script-query.ts). */

import { slotOf } from '../../schema/slot.ts';
import { latin1 } from '../../util/bytes.ts';
import { globMatchesInTime, matchesAll } from '../../util/glob.ts';
import type { Command, Context } from '../command.ts';
import type { Reply } from '../reply.ts';
import {
  isListedAnew,
  type OwnWrites,
  perRun,
  READ_AHEAD,
  type ScriptQuery,
  type WrittenKey,
} from '../script-query.ts';
import { cursorOf, isWanted, scanCommands, type ScanFilter, scanFilter, type ScanPage, scanPages } from './scan.ts';

/** Each page may take a token, and those of other clients should stay. */
const MAX_PAGES_AHEAD = 16_384;

export const listingCommands: readonly Command[] = scanCommands.map((command) => ({
  ...command,
  inScript: (query) =>
    command.name === 'keys' ? keysInScript(query) : scanInScript(command.name as ScanFilter['command'], query),
}));

/** The pages of a walk that are known, by their cursors. */
const pagesOf = perRun(() => new Map<number, ScanPage>());

function scanInScript(command: ScanFilter['command'], query: ScriptQuery<Context>): Reply {
  const { args, context, writes } = query;
  let cursor = cursorOf(args);
  const filter = scanFilter(command, args);
  const isShown = ({ key, row: { type } }: WrittenKey): boolean =>
    isWanted({ key, type }, filter) &&
    (filter.slot === undefined || filter.slot === slotOf(key, 0, key.length)) &&
    context.mayList(command, key);
  for (;;) {
    const [next, found] = pageAt(cursor, filter, query);
    // A walk need not return the keys that are created after its first page.
    const keys = corrected(found, writes, cursor === 0 ? writes.all() : [], isShown);
    // As on one node, a script that deletes each page and starts again at 0 gets further.
    if (keys.length > 0 || found.length === 0 || next === '0') return [next, keys];
    cursor = Number(next);
  }
}

function pageAt(cursor: number, filter: ScanFilter, query: ScriptQuery<Context>): ScanPage {
  const { command, count, type, slot, pattern } = filter;
  const pages = pagesOf(query, JSON.stringify([command, count, type, slot, pattern && latin1(pattern)]));
  if (!pages.has(cursor)) {
    const most = Math.min(1 + READ_AHEAD * pages.size, MAX_PAGES_AHEAD);
    const fetched = query.compute(`${cursor}`, (view, args, context) =>
      scanPages(view, { cursor, most }, scanFilter(command, args), context),
    );
    let at = cursor;
    for (const page of fetched) {
      pages.set(at, page);
      at = Number(page[0]);
    }
  }
  return pages.get(cursor) as ScanPage;
}

function keysInScript({ args, context, writes, ask }: ScriptQuery<Context>): Reply {
  const pattern = args.at(1);
  const isShown = ({ key }: WrittenKey): boolean =>
    (matchesAll(pattern) || globMatchesInTime(pattern, key)) && context.mayList('keys', key);
  return corrected(ask() as Uint8Array[], writes, writes.all(), isShown);
}

/** Removes the found keys that the writes have hidden, and appends those of `added` that they have brought. */
function corrected(
  found: readonly Uint8Array[],
  writes: OwnWrites,
  added: readonly WrittenKey[],
  isShown: (written: WrittenKey) => boolean,
): Uint8Array[] {
  const brought = new Map(
    added.filter((each) => each.row.live && isListedAnew(each) && isShown(each)).map(({ row, key }) => [row, key]),
  );
  const kept = found.filter((key) => {
    const row = writes.find(key);
    return row === undefined || (row.live && !brought.has(row) && isShown({ key, row }));
  });
  return [...kept, ...brought.values()];
}
