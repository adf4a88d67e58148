/** Removes old backups from a place, and the tables that only they had. */

import { counted } from '../tool.ts';
import { backupNamesIn, listFile, readList } from './backup-list.ts';
import type { OpenPlace } from './open-place.ts';
import { TABLES } from './place.ts';
import { ARCHIVE_SUBJECT } from './readers.ts';

/**
 * Keeps the newest `keep` backups (at least 1), and of those that are not complete the ones made since. Tables of
 * unfinished backups go too: the present one has used those that it could. Rejects, and removes nothing, if a list that
 * may stay cannot be read. A backup that a reader has pinned stays, with all later ones.
 */
export async function keepNewest(
  { place, readers }: OpenPlace,
  keep: number,
  print: (line: string) => void,
): Promise<void> {
  const names = await backupNamesIn(place);
  const pins = await readers.pins();
  const firstPinned = names.findIndex((name) => pins.some(({ subject }) => subject === name));
  const hasPinAmong = (oldest: number): boolean => firstPinned >= 0 && firstPinned < oldest;
  const used = new Set<string>();
  let left = names.length;
  for (let whole = 0; left > 0 && (whole < keep || hasPinAmong(left)); left--) {
    if (whole >= keep) print(`backup ${names[left - 1]} stays for now, because a restore or verification is running`);
    const { nodes, unsureSlots } = await readList(place, names[left - 1] as string);
    for (const { tables } of nodes) for (const { file } of tables) used.add(file);
    if (unsureSlots === 0) whole++;
  }
  const old = names.slice(0, left);
  for (const name of old) await place.remove(listFile(name));
  // A reader may have begun before its list was removed, in this run or in an earlier one.
  const kept = [ARCHIVE_SUBJECT, ...names.slice(left)];
  const isRead = (await readers.pins()).some(({ subject }) => !kept.includes(subject));
  const unused = isRead ? [] : [...(await place.names(TABLES))].filter((file) => !used.has(file));
  for (const file of unused) await place.remove(`${TABLES}/${file}`);
  if (old.length + unused.length > 0) {
    print(`removed ${counted(old.length, 'old backup')} and ${counted(unused.length, 'table')}`);
  }
}
