/** Merges the entries of the change logs into one task for each key, and turns the key's state into a change. */

import { slotOf } from '../../schema/slot.ts';
import { wire } from '../../util/wire.ts';
import { MapReply, type Reply } from '../../commands/reply.ts';
import { type ChangeEntry, entryKind } from './log/change-entry.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { maxOf, minOf } from '../../util/arrays.ts';
import { bytesOf } from '../../util/bytes.ts';
import { type KeyState, valueForm, WHOLE_VALUE, wantedPart, wireWanted } from './key-state.ts';

export const wireKeyTask = wire.struct({
  database: wire.u8,
  key: wire.name,
  isCopy: wire.flag,
  /** The highest kind and the lowest stamp of the key's entries. */
  kind: wire.u8,
  stamp: wire.u64,
  wanted: wireWanted,
});
export type KeyTask = ReturnType<typeof wireKeyTask.decode>;

const REMOVALS: Readonly<Record<number, string>> = {
  [entryKind.DELETED]: 'del',
  [entryKind.EXPIRED]: 'expired',
  [entryKind.EVICTED]: 'evicted',
};

export function groupByRow(entries: readonly ChangeEntry[]): Map<RowName, ChangeEntry[]> {
  const groups = new Map<RowName, ChangeEntry[]>();
  for (const entry of entries) {
    const group = groups.get(entry.row);
    if (group === undefined) groups.set(entry.row, [entry]);
    else group.push(entry);
  }
  return groups;
}

export function tasksOf(entries: readonly ChangeEntry[], logicalDatabase: (physical: number) => number): KeyTask[] {
  return Array.from(groupByRow(entries.filter(({ kind }) => kind < entryKind.MARKERS)), ([row, group]) => {
    const kind = maxOf(group.map((entry) => entry.kind));
    const { type } = group[0] as ChangeEntry;
    const isPartial = kind === entryKind.ELEMENTS && group.every((entry) => entry.type === type);
    return {
      database: logicalDatabase(row.charCodeAt(2)),
      key: keyText(bytesOf(row), row.length),
      isCopy: false,
      kind,
      stamp: minOf(group.map(({ stamp }) => stamp)),
      wanted: isPartial
        ? { part: wantedPart.LISTED, type, keys: [...new Set(group.flatMap(({ elements }) => elements))] }
        : WHOLE_VALUE,
    };
  });
}

export function copyTask(database: number, key: string): KeyTask {
  return { database, key, isCopy: true, kind: entryKind.WHOLE, stamp: 0, wanted: WHOLE_VALUE };
}

/** Versions have a fixed width, so that they can be compared as text. */
export function versionText({ stamp, actor }: Version): string {
  return stamp.toString(16).padStart(14, '0') + actor.toString(16).padStart(8, '0');
}

/**
 * Returns undefined if the state does not show the task's change. Either that is not chosen yet, or the key has been
 * removed since. In both cases another entry follows.
 */
export function changeOf(task: KeyTask, state: KeyState): Reply | undefined {
  const kind = state.isLive ? (task.isCopy ? 'copy' : 'set') : REMOVALS[task.kind];
  if (kind === undefined || (state.isLive && state.stamp < task.stamp)) return undefined;
  const key = bytesOf(task.key);
  const fields: [string, Reply][] = [
    ['kind', kind],
    ['db', task.database],
    ['slot', slotOf(key, 0, key.length)],
    ['key', key],
    ['version', state.stamp === 0 ? null : versionText(state)],
  ];
  if (!state.isLive) return new MapReply(fields);
  fields.push(['type', state.typeName], ['expires', state.expiresAtMs === 0 ? null : state.expiresAtMs]);
  const { form, bytes, length, ends, elements } = state.value;
  if (form === valueForm.TEXT) fields.push(['value', bytes]);
  else if (form !== valueForm.NONE) {
    fields.push(
      ['replace', Number(form === valueForm.REPLACING)],
      ['more', Number(state.value.rest.length > 0)],
      ['length', length],
    );
    const [first, last] = ends;
    if (first !== undefined && last !== undefined) fields.push(['first', first], ['last', last]);
    const isStream = state.typeName === 'stream';
    fields.push([
      'elements',
      elements.map(({ name, words }) => [name, isStream && words.length > 0 ? words : (words[0] ?? null)]),
    ]);
  }
  return new MapReply(fields);
}
