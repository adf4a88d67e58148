/** `kvorum backup list` and `kvorum backup verify`. */

import { bytesText } from '../../util/bytes.ts';
import { messageOf } from '../../env/env.ts';
import { counted, type ToolParts } from '../tool.ts';
import { type BackupList, backupNamesIn, bytesOfList, type ListedTable, placedOf, readList } from './backup-list.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { verifyTableFile } from './table-files.ts';

type VerifyParts = Pick<ToolParts, 'disk' | 'progress' | 'print'>;

export async function listBackups(place: BackupPlace, print: (line: string) => void): Promise<void> {
  const names = await backupNamesIn(place);
  if (names.length === 0) print(`there is no backup in ${place.name}`);
  for (const name of names) {
    const list = await readList(place, name);
    const { nodes, sentBytes, unsureSlots } = list;
    const whole = unsureSlots === 0 ? '' : `  NOT COMPLETE: ${counted(unsureSlots, 'slot')}`;
    const moment = new Date(list.moment).toISOString().replace('T', ' ').slice(0, 19);
    const size = `${bytesText(bytesOfList(list))}, ${bytesText(sentBytes)} sent`;
    print(`${name}  ${moment} UTC  ${counted(nodes.length, 'node')}  ${size}${whole}`);
  }
}

/** Reads every table of these backups (default: of all). Returns the number of problems, which were printed. */
export async function verifyBackups(place: BackupPlace, only: string | undefined, parts: VerifyParts): Promise<number> {
  const { print } = parts;
  const all = await backupNamesIn(place);
  if (all.length === 0) {
    print(`there is no backup in ${place.name}`);
    return 1;
  }
  const names = only === undefined ? all : [chosen(place, all, only)];
  const lists = new Map<string, BackupList>();
  let problems = 0;
  const tables = new Map<string, ListedTable>();
  for (const name of names) {
    try {
      const list = await readList(place, name);
      lists.set(name, list);
      for (const node of list.nodes) for (const table of node.tables) tables.set(table.file, table);
    } catch (error) {
      print(messageOf(error));
      problems++;
    }
  }
  const bad = await damagedTables(place, tables, parts);
  for (const [name, { nodes }] of lists) {
    const damaged = nodes.filter((node) => node.tables.some(({ file }) => bad.has(file)));
    if (damaged.length === 0) print(`${name}: OK`);
    else print(`${name}: damaged, in the data from ${damaged.map(({ address }) => address).join(', ')}`);
    problems += damaged.length;
  }
  return problems;
}

/** Reads the tables. Returns the names of those that are missing or damaged, which were printed. */
export async function damagedTables(
  place: BackupPlace,
  tables: ReadonlyMap<string, ListedTable>,
  { disk, progress, print }: VerifyParts,
): Promise<Set<string>> {
  const bad = new Set<string>();
  progress.begin(
    'reading',
    [...tables.values()].reduce((sum, { bytes }) => sum + bytes, 0),
  );
  try {
    for (const [file, table] of tables) {
      const name = `${TABLES}/${file}`;
      const scratch = place.scratch(name);
      try {
        const path = await place.fetch(name, scratch);
        verifyTableFile(disk, path, placedOf(table));
      } catch (error) {
        print(`${file}: ${messageOf(error)}`);
        bad.add(file);
      }
      if (disk.exists(scratch)) disk.unlink(scratch);
      progress.advance(table.bytes);
    }
  } finally {
    progress.end();
  }
  return bad;
}

/** `name`, if there is a backup of that name; the newest without one. */
export function chosen(place: BackupPlace, names: readonly string[], name = names.at(-1)): string {
  if (name === undefined) throw new Error(`there is no backup in ${place.name}`);
  if (!names.includes(name)) throw new Error(`there is no backup ${name} in ${place.name}: see kvorum backup list`);
  return name;
}
