/**
 * Reads the rows of a backup, a range of slots at a time, as they are once every transaction has ended.
 *
 * Nearly all rows come straight from the merge of the nodes' copies. A few are unsettled, because a node died while a
 * transaction had locked them, or while its lease's journal had an entry that the other replicas had not applied. Others have
 * writes that a node had acknowledged but not delivered yet. These rows go through a scratch store, in which the
 * transaction is ended and the writes are merged.
 */

import { type MergeTarget, UndeliveredWrites } from '../../repl/handoff/undelivered.ts';
import { EntryRows } from '../../repl/replica/entry-rows.ts';
import { HeldRows } from '../../repl/replica/held-rows.ts';
import type { Entry } from '../../repl/replica/journal-state.ts';
import { ReplicaRows } from '../../repl/replica/replica-rows.ts';
import type { SlotRange } from '../../repl/replica/slot-list.ts';
import { PromiseTable } from '../../repl/register/promise-table.ts';
import type { Engine } from '../../engine/engine.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { must } from '../../util/assert.ts';
import { latin1 } from '../../util/bytes.ts';
import { printable } from '../tool.ts';
import { type BackupList, clockCeilingOf, ownershipOf } from './backup-list.ts';
import { FetchedTables } from './fetched-tables.ts';
import { isFlushed, mergeRows, type RowSink } from './merge-rows.ts';
import { entriesWithin, pendingEntriesIn } from './pending-entries.ts';
import type { BackupPlace } from './place.ts';
import { cacheBytesOf, closeAll, databasesOf, openNewStore, type RestoreParts } from './restore-parts.ts';
import { RestoredRows } from './restored-rows.ts';
import { RowSource } from './row-source.ts';
import { LockEnding } from './settle-locks.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';

/** How many rows get their undelivered writes before the scratch store may catch up. */
const ROWS_PER_TICK = 64;

interface Scratch {
  readonly store: Engine;
  readonly state: KeyspaceState;
  readonly rows: RestoredRows;
}

export class BackupRows {
  /** The number that clients use for each physical database, if SWAPDB may have changed it. Set by `read`. */
  databases: Uint8Array | undefined = undefined;
  /** No version of the rows that have been read is above this stamp. */
  newestStamp: number;
  private readonly parts: RestoreParts;
  private readonly place: BackupPlace;
  private readonly list: BackupList;
  private readonly directory: string;
  private readonly tables: FetchedTables;
  private readonly replicas: readonly ((slot: number) => boolean)[];
  /** The flush markers of each node, which are read once. */
  private readonly states: KeyspaceState[] = [];
  /** The pending entries of all journals. */
  private entries: readonly Entry[] | undefined = undefined;
  private undelivered: UndeliveredWrites | undefined = undefined;
  private scratch: Scratch | undefined = undefined;

  /** `directory` is created, and removed by `close`. */
  constructor(
    parts: RestoreParts,
    place: BackupPlace,
    list: BackupList,
    directory: string,
    tables = new FetchedTables(parts.env, place, directory),
  ) {
    this.parts = parts;
    this.place = place;
    this.list = list;
    this.directory = directory;
    this.newestStamp = clockCeilingOf(list);
    this.tables = tables;
    this.replicas = list.nodes.map(({ node }) => ownershipOf(list, node));
    parts.disk.makeDirectory(directory);
  }

  /** Passes each row of these slots to `sink`. Requires: the ranges of successive calls ascend. */
  async read(slots: SlotRange, sink: RowSink, reached: (slot: number) => void): Promise<void> {
    await this.tables.dropBefore(slots.from);
    await this.merge(slots, sink, reached);
  }

  /** Passes the rows of these slots to `sink` before their turn. `read` passes them again, from the same fetched tables. */
  async readAhead(slots: ReadonlySet<number>, sink: RowSink): Promise<void> {
    // Settling a row changes the state of its reader.
    const ahead = new BackupRows(this.parts, this.place, this.list, this.directory, this.tables);
    for (const slot of slots) await ahead.merge({ from: slot, end: slot + 1 }, sink, () => {});
  }

  private async merge(slots: SlotRange, sink: RowSink, reached: (slot: number) => void): Promise<void> {
    const sources: RowSource[] = [];
    try {
      for (const [i, node] of this.list.nodes.entries()) {
        const store = this.tables.storeOf(node, cacheBytesOf(this.list));
        const source = await RowSource.open(
          store,
          this.replicas[i] as (slot: number) => boolean,
          slots,
          this.states[i],
        );
        this.states[i] = source.state;
        sources.push(source);
      }
      this.databases = databasesOf(sources);
      const entries = await this.pendingEntries(sources, slots);
      const written = new Set(entries.flatMap(({ writes }) => [...writes.keys()]));
      this.undelivered ??= await undeliveredIn(sources);
      for (const row of this.undelivered.rows) {
        if (slots.from <= slotOfRow(row) && slotOfRow(row) < slots.end) written.add(row);
      }
      const isWritten = (key: Uint8Array): boolean => written.size > 0 && written.has(latin1(key));
      const copy = (source: RowSource): Promise<void> | undefined =>
        source.head.lock !== undefined || isWritten(source.key as Uint8Array)
          ? this.openScratch().then(({ rows }) => rows.copy(source))
          : sink.copy(source);
      // A tombstone says which of the undelivered writes have been deleted since.
      const locked = await mergeRows(sources, { copy, wantsTombstone: isWritten }, reached);
      const unsettled = [...new Set([...locked, ...written])];
      if (unsettled.length > 0) await this.settle(sources, entries, unsettled, sink);
    } finally {
      await closeAll(sources);
      await this.closeScratch();
    }
  }

  close(): void {
    this.remove(this.directory);
  }

  /** Returns the pending entries of the open journals, with only their writes to these slots. */
  private async pendingEntries(sources: readonly RowSource[], { from, end }: SlotRange): Promise<Entry[]> {
    if (this.list.topology === undefined) return [];
    // The journal of a wide lease may lie in any slot.
    this.entries ??= await pendingEntriesIn(sources, { from: 0, end: SLOT_COUNT });
    return entriesWithin(this.entries, { from, end });
  }

  /** Applies the journal entries, as a replica would that revokes the lease, ends the locks, and delivers the writes. */
  private async settle(
    sources: readonly RowSource[],
    entries: readonly Entry[],
    unsettled: readonly RowName[],
    sink: RowSink,
  ): Promise<void> {
    const { store, state, rows } = await this.openScratch();
    const journal = new EntryRows({
      rows: this.newReplicaRows(store, state),
      copies: undefined,
      promises: undefined,
      isThere: () => true,
    });
    for (const entry of entries) {
      for (let blocker = journal.write(entry); blocker !== undefined; blocker = journal.write(entry)) {
        if (blocker === 'lacking')
          throw new Error('a collection that a transaction has changed is missing from the backup');
        await blocker;
      }
    }
    const locks = new LockEnding({ sources, store, state, stamp: this.newestStamp, rest: () => rows.rest() });
    for (const row of unsettled) await locks.end(row);
    this.newestStamp = locks.newest;
    await this.deliver(sources, unsettled, this.newReplicaRows(store, state), () => rows.rest());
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

  private async deliver(
    sources: readonly RowSource[],
    names: readonly RowName[],
    rows: ReplicaRows,
    rest: () => Promise<void>,
  ): Promise<void> {
    const undelivered = must(this.undelivered, 'the undelivered writes have been read');
    const target: MergeTarget = {
      rows,
      nowMs: this.list.moment,
      newVersion: () => ({ stamp: ++this.newestStamp, actor: 0 }),
      isFlushed: (row, version) => isFlushed(sources, Buffer.from(row, 'latin1'), version),
    };
    for (const [i, row] of names.entries()) {
      if (i % ROWS_PER_TICK === 0) await rest();
      if (await undelivered.merge(row, target)) continue;
      const key = printable(keyOfHead(Buffer.from(row, 'latin1')));
      this.parts.print(`discarded the pending writes to ${key}, because the key has become another type`);
    }
  }

  /** Each instance remembers the rows that it has seen, so it must not be used after another has written. */
  private newReplicaRows(store: Engine, state: KeyspaceState): ReplicaRows {
    const remembered = new HeldRows(store, new PromiseTable({ promisedBefore: ZERO_VERSION }).rows);
    return new ReplicaRows({ store, state, remembered, newGeneration: () => ++this.newestStamp });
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

/** A node stores these writes whether or not it is a replica of their keys. */
async function undeliveredIn(sources: readonly RowSource[]): Promise<UndeliveredWrites> {
  const writes = new UndeliveredWrites();
  for (const { store } of sources) await writes.read(store);
  return writes;
}
