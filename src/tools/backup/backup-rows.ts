/**
 * Reads the rows of a backup, a range of slots at a time, as they are once every transaction has ended.
 *
 * Nearly all rows come straight from the merge of the nodes' copies. A few are unsettled, because a node died while a
 * transaction had locked them, or while its lease's journal had an entry that the other replicas had not applied. These go
 * through a scratch store, in which the transaction is ended.
 */

import { EntryRows } from '../../repl/owner/entry-rows.ts';
import { HeldRows } from '../../repl/owner/held-rows.ts';
import { decodeEntry, decodeJournal, type Entry } from '../../repl/owner/journal-state.ts';
import { OwnerRows } from '../../repl/owner/owner-rows.ts';
import type { SlotRange } from '../../repl/owner/slot-list.ts';
import { HOMES } from '../../repl/owner/span.ts';
import { PromiseTable } from '../../repl/register/promise-table.ts';
import type { Engine } from '../../engine/engine.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { latin1 } from '../../util/bytes.ts';
import { type BackupList, clockCeilingOf, ownershipOf } from './backup-list.ts';
import { FetchedTables } from './fetched-tables.ts';
import { mergeRows, type RowSink } from './merge-rows.ts';
import type { BackupPlace } from './place.ts';
import { cacheBytesOf, closeAll, databasesOf, openNewStore, type RestoreParts } from './restore-cluster.ts';
import { RestoredRows } from './restored-rows.ts';
import { newestString, RowSource } from './row-source.ts';
import { LockEnding } from './settle-locks.ts';

interface Scratch {
  readonly store: Engine;
  readonly state: KeyspaceState;
  readonly rows: RestoredRows;
}

export class BackupRows {
  /** The number that clients use for each physical database, if SWAPDB may have changed it. Set by `read`. */
  databases: Uint8Array | undefined = undefined;
  private readonly parts: RestoreParts;
  private readonly list: BackupList;
  private readonly directory: string;
  private readonly tables: FetchedTables;
  private readonly owners: readonly ((slot: number) => boolean)[];
  /** The flush markers of each node, which are read once. */
  private readonly states: KeyspaceState[] = [];
  /** The last entries of the journals that may cover any slot. */
  private wideEntries: readonly Entry[] | undefined = undefined;
  private scratch: Scratch | undefined = undefined;

  /** `directory` is created, and removed by `close`. */
  constructor(parts: RestoreParts, place: BackupPlace, list: BackupList, directory: string) {
    this.parts = parts;
    this.list = list;
    this.directory = directory;
    this.tables = new FetchedTables(parts.env, place, directory);
    this.owners = list.nodes.map(({ node }) => ownershipOf(list, node));
    parts.disk.makeDirectory(directory);
  }

  /** Passes each row of these slots to `sink`. Requires: the ranges of successive calls ascend. */
  async read(slots: SlotRange, sink: RowSink, reached: (slot: number) => void): Promise<void> {
    await this.tables.dropBefore(slots.from);
    const sources: RowSource[] = [];
    try {
      for (const [i, node] of this.list.nodes.entries()) {
        const store = this.tables.storeOf(node, cacheBytesOf(this.list));
        const source = await RowSource.open(store, this.owners[i] as (slot: number) => boolean, slots, this.states[i]);
        this.states[i] = source.state;
        sources.push(source);
      }
      this.databases = databasesOf(sources);
      const entries = await this.pendingEntries(sources, slots);
      const written = new Set(entries.flatMap(({ writes }) => [...writes.keys()]));
      const copy = (source: RowSource): Promise<void> | undefined =>
        source.head.lock !== undefined || (written.size > 0 && written.has(latin1(source.key as Uint8Array)))
          ? this.openScratch().then(({ rows }) => rows.copy(source))
          : sink.copy(source);
      const locked = await mergeRows(sources, { copy }, reached);
      if (locked.length + written.size > 0) await this.settle(sources, entries, [...locked, ...written], sink);
    } finally {
      await closeAll(sources);
      await this.closeScratch();
    }
  }

  close(): void {
    this.remove(this.directory);
  }

  /** Returns the last entries of the open journals, with only their writes to these slots. */
  private async pendingEntries(sources: readonly RowSource[], { from, end }: SlotRange): Promise<Entry[]> {
    if (this.list.topology === undefined) return [];
    this.wideEntries ??= await lastEntries(sources, { from: 0, end: HOMES });
    const entries = [...this.wideEntries, ...(await lastEntries(sources, { from: Math.max(from, HOMES), end }))];
    return entries.map((entry) => ({
      ...entry,
      writes: new Map([...entry.writes].filter(([row]) => from <= slotOfRow(row) && slotOfRow(row) < end)),
    }));
  }

  /** Applies the journal entries, as a replica would that revokes the lease, and then ends the locks. */
  private async settle(
    sources: readonly RowSource[],
    entries: readonly Entry[],
    unsettled: readonly RowName[],
    sink: RowSink,
  ): Promise<void> {
    const { store, state, rows } = await this.openScratch();
    let stamp = clockCeilingOf(this.list);
    const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
    const ownerRows = new OwnerRows({ store, state, remembered, newGeneration: () => ++stamp });
    const journal = new EntryRows({ rows: ownerRows, copies: undefined, isThere: () => true });
    for (const entry of entries) {
      for (let blocker = journal.write(entry); blocker !== undefined; blocker = journal.write(entry)) {
        if (blocker === 'lacking')
          throw new Error('a collection that a transaction has changed is missing from the backup');
        await blocker;
      }
    }
    const locks = new LockEnding({ sources, store, state, stamp, rest: () => rows.rest() });
    for (const row of unsettled) await locks.end(row);
    await rows.rest();
    const settled = await RowSource.open(store, () => true, undefined, state);
    try {
      for (; settled.key !== undefined; await settled.next()) {
        if (settled.head.type !== rowType.DELETED) await sink.copy(settled);
      }
    } finally {
      settled.close();
    }
  }

  private get scratchDirectory(): string {
    return `${this.directory}/scratch`;
  }

  private async openScratch(): Promise<Scratch> {
    if (this.scratch !== undefined) return this.scratch;
    const state = new KeyspaceState();
    this.parts.disk.makeDirectory(this.scratchDirectory);
    const store = await openNewStore(this.parts, this.scratchDirectory, state);
    this.scratch = { store, state, rows: new RestoredRows(store, state, this.parts.env.timers) };
    await state.load(store);
    return this.scratch;
  }

  private async closeScratch(): Promise<void> {
    await this.scratch?.store.close();
    this.scratch = undefined;
    this.remove(this.scratchDirectory);
  }

  private remove(directory: string): void {
    const { disk } = this.parts;
    if (!disk.exists(directory)) return;
    for (const name of disk.list(directory)) disk.unlink(`${directory}/${name}`);
    disk.removeDirectory(directory);
  }
}

/** Returns the last entry of each open journal that is stored in one of these slots. */
async function lastEntries(sources: readonly RowSource[], { from, end }: SlotRange): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (let slot = from; slot < end; slot++) {
    const journal = decodeJournal(await newestString(sources, journalRowOf(slot)));
    if (journal?.isOpen === true && journal.last !== undefined) entries.push(decodeEntry(journal.last));
  }
  return entries;
}
