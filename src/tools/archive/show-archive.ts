/** The archive's part of `kvorum backup list` and `kvorum backup verify`. */

import { messageOf } from '../../env/env.ts';
import { CUT_MS } from '../../keyspace/rows/cut-mark.ts';
import type { ListedTable } from '../backup/backup-list.ts';
import { damagedTables } from '../backup/show-backups.ts';
import { counted, type ToolParts } from '../tool.ts';
import { type ArchiveFiles, segmentName, SETTINGS } from './archive-files.ts';
import { type Catalog, type CutRange, firstSegmentOf, listNamesOf, settingsNamesOf } from './catalog.ts';
import type { CheckedCatalog } from './checked-catalog.ts';
import { gapsOf } from './coverage.ts';

/** Such as `2030-01-31 03:00:00.4Z`, which `--at` reads back. */
export function cutText(cut: number): string {
  return `${new Date(cut * CUT_MS).toISOString().replace('T', ' ').slice(0, 21)}Z`;
}

export function gapText({ from, to }: CutRange): string {
  return `GAP IN THE ARCHIVE: no moment between ${cutText(from)} and ${cutText(to)} can be restored`;
}

export function lossText(lost: ReadonlySet<string>): string {
  const [first] = lost;
  return `THE ARCHIVE HAS LOST FILES: ${first}${lost.size > 1 ? ` and ${counted(lost.size - 1, 'other')}` : ''}`;
}

export function archiveLines({ catalog, lost }: CheckedCatalog, nowMs: number): string[] {
  const losses = lost.size === 0 ? [] : [lossText(lost)];
  const [first, last] = [catalog.windows[0], catalog.windows.at(-1)];
  if (first === undefined || last === undefined) return ['archive: no moment can be restored yet', ...losses];
  const lag = (Math.max(0, nowMs - last.to * CUT_MS) / 1000).toFixed(1);
  return [
    `archive: from ${cutText(first.from)} to ${cutText(last.to)}, ${lag} s behind`,
    ...gapsOf(catalog).map(gapText),
    ...losses,
  ];
}

/** Reads every file. Returns the number of those that are missing or damaged, which were printed. */
export async function verifyArchive(files: ArchiveFiles, catalog: Catalog, parts: ToolParts): Promise<number> {
  let problems = 0;
  const report = (error: unknown): [] => {
    parts.print(messageOf(error));
    problems++;
    return [];
  };
  const tables = new Map<string, ListedTable>();
  for (const list of listNamesOf(catalog))
    for (const table of await files.readTables(list).catch(report)) tables.set(table.file, table);
  for (const name of settingsNamesOf(catalog)) await files.read(`${SETTINGS}/${name}`).catch(report);
  for (let number = firstSegmentOf(catalog); number < catalog.nextSegment; number++)
    await files.read(segmentName(catalog, number)).catch(report);
  problems += (await damagedTables(files.place, tables, parts)).size;
  parts.print(problems === 0 ? 'archive: OK' : `archive: damaged, in ${counted(problems, 'file')}`);
  for (const gap of gapsOf(catalog)) parts.print(gapText(gap));
  return problems;
}
