/**
 * Finds the entries of leases' journals that the replicas in a backup have accepted, but may not have written to their
 * rows. As in repl/replica/journal-recovery.ts, these are the entry of the newest state, and the chosen entries of older ones.
 */

import { journalRowOf, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import { chosenEntryOf, journalCopy } from '../../repl/replica/journal-recovery.ts';
import type { Entry } from '../../repl/replica/journal-state.ts';
import type { SlotRange } from '../../repl/replica/slot-list.ts';
import { isFlushed } from './merge-rows.ts';
import { type RowSource, stringCopies } from './row-source.ts';

/** Returns the entries of the journals that are stored in these slots. */
export async function pendingEntriesIn(sources: readonly RowSource[], { from, end }: SlotRange): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (let slot = from; slot < end; slot++) {
    const stored = await stringCopies(sources, journalRowOf(slot));
    const copies = stored.map(({ source, version, state }) => ({ source, ...journalCopy(version, state) }));
    for (const [i, copy] of copies.entries()) {
      const entry = chosenEntryOf(copy, copies) ?? (i === 0 ? copy.entry : undefined);
      if (entry === undefined || copy.journal?.isOpen !== true) continue;
      // The entry of a replica that was down may be old: its rows may have been flushed since, or moved and purged.
      const writes = [...entry.writes].filter(
        ([row]) =>
          (i === 0 || copy.source.owns(slotOfRow(row))) &&
          !isFlushed(sources, Buffer.from(row, 'latin1'), entry.version),
      );
      entries.push({ ...entry, writes: new Map(writes) });
    }
  }
  return entries;
}

/** Returns the entries in the order in which they apply, with only their writes to these slots. */
export function entriesWithin(entries: readonly Entry[], { from, end }: SlotRange): Entry[] {
  return entries
    .map((entry) => ({
      ...entry,
      writes: new Map([...entry.writes].filter(([row]) => from <= slotOfRow(row) && slotOfRow(row) < end)),
    }))
    .sort((a, b) => compareVersions(a.version, b.version));
}
