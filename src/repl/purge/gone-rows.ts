/**
 * Removes the rows that are *gone*: tombstones at or below their slot's purge watermark (purge.ts). Such rows are
 * normally deleted one by one. Consecutive slots that contain only gone rows get a single range delete, so that
 * compaction can drop SSTables without reading them.
 *
 * Invariants: a head is deleted only in the same tick in which it was found to be gone. A range is deleted only if none
 * of its slots has been written since the slot was scanned.
 */

import { type Bytes, copyOf, latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import { visitRows } from '../replica/slot-walk.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import { Head, readHead } from '../../keyspace/rows/head.ts';
import type { KeyspaceState, RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { databaseStart } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { readLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import type { JobContext } from '../../util/jobs.ts';

/** How many purgeable tombstones a scan of a slot collects before it stops to delete them. */
const BATCH_ROWS = 1_024;

/** A range delete is used only if it removes at least this many tombstones. */
const MIN_EMPTIED_ROWS = 64;

/**
 * The most slots that one range delete of tombstones covers. The more slots it spans, the more likely it is that one of
 * them is written between the scan and the delete.
 */
const MAX_STRETCH_SLOTS = 1_024;

export interface GoneRowsOptions {
  readonly env: Pick<Env, 'timers' | 'jobs'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly trees: HashTrees;
  /**
   * Whether a large collection is being copied into the slot. The slot may then contain cells whose head has not
   * arrived yet.
   */
  isFilling(slot: number): boolean;
  /**
   * Resolves a lock that a transaction left on a tombstone. Normally the next client to access a row resolves such a
   * lock, but a deleted row may never be accessed again.
   */
  endLock(row: RowName, lock: RowLock): void;
  /** Flushes the memtable, so that the deletions of tombstones reach an SSTable, where compaction can see them. */
  flush(): Promise<void>;
}

interface Run {
  readonly from: number;
  end: number;
  readonly rows: number[];
}

export class GoneRows implements RowListener {
  /** True while the job that removes rows is under way. */
  isListening = false;
  private readonly options: GoneRowsOptions;
  private readonly waits = new Uint8Array(SLOT_COUNT);
  private readonly written = new Uint8Array(SLOT_COUNT);
  /** The number of tombstones removed since this node started. */
  removedRows = 0;

  constructor(options: GoneRowsOptions) {
    this.options = options;
    options.state.listen(this);
  }

  wrote(key: Uint8Array, start: number): void {
    this.written[((key[start] as number) << 8) | (key[start + 1] as number)] = 1;
  }

  changedInBulk(slot: number): void {
    this.written[slot] = 1;
  }

  /**
   * Schedules the removal of the tombstones in these slots. All replicas must already have stored the slots' purge
   * watermarks.
   */
  add(slots: readonly SlotRange[]): void {
    for (const { from, end } of slots) this.waits.fill(1, from, end);
    if (this.isListening) return;
    this.isListening = true;
    const before = this.removedRows;
    this.options.env.jobs.job({ name: 'purge' }, async (job) => {
      while (this.waits.includes(1)) await this.pass(job);
      this.isListening = false;
      if (this.removedRows > before && !job.signal.aborted) void this.flush();
    });
  }

  /**
   * Flushes the memtable after tombstones were deleted, because an idle node might not flush for a long time. A failure
   * is ignored, because later writes will cause another flush.
   */
  private async flush(): Promise<void> {
    try {
      await this.options.flush();
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  private async pass(job: JobContext): Promise<void> {
    let run: Run | undefined;
    for (let slot = this.waits.indexOf(1); slot >= 0; slot = this.waits.indexOf(1, slot + 1)) {
      this.written[slot] = 0;
      const rows = await this.rowsToEmpty(slot);
      if (run !== undefined && (rows === undefined || run.end !== slot || slot - run.from >= MAX_STRETCH_SLOTS)) {
        await this.end(run, job);
        run = undefined;
      }
      if (rows === undefined) await this.removeOneByOne(slot, job);
      else if (run === undefined) run = { from: slot, end: slot + 1, rows: [rows] };
      else {
        run.end++;
        run.rows.push(rows);
      }
      await job.rest();
    }
    if (run !== undefined) await this.end(run, job);
  }

  /** Returns the number of purgeable tombstones in the slot, or undefined if the slot contains anything else. */
  private async rowsToEmpty(slot: number): Promise<number | undefined> {
    const { store, state, isFilling } = this.options;
    let gone = 0;
    let hasOther = isFilling(slot);
    if (hasOther) return undefined;
    await visitRows({ store, state, timers: this.options.env.timers }, slot, (_key, head) => {
      if (state.isGone(slot, head)) gone++;
      else hasOther = true;
      return !hasOther;
    });
    return hasOther ? undefined : gone;
  }

  private async end(run: Run, job: JobContext): Promise<void> {
    if (run.rows.reduce((sum, rows) => sum + rows, 0) >= MIN_EMPTIED_ROWS) this.empty(run);
    else for (let slot = run.from; slot < run.end; slot++) await this.removeOneByOne(slot, job);
  }

  /**
   * Removes consecutive slots that contained only purgeable tombstones, using range deletes. A slot that has been
   * written since it was scanned is left for the next pass.
   */
  private empty(run: Run): void {
    const { store, trees, isFilling } = this.options;
    let from = run.from;
    const batch = store.newBatch();
    const emptied: number[] = [];
    for (let slot = run.from; slot <= run.end; slot++) {
      const isInterrupted = slot === run.end || this.written[slot] === 1 || isFilling(slot);
      if (!isInterrupted) continue;
      const counts = run.rows.slice(from - run.from, slot - run.from);
      if (counts.some((count) => count > 0)) batch.deleteRange(databaseStart(from, 0), databaseStart(slot, 0));
      for (let each = from; each < slot; each++) emptied.push(each);
      from = slot + 1;
    }
    if (batch.count > 0) store.write(batch, true);
    for (const slot of emptied) {
      const rows = run.rows[slot - run.from] as number;
      trees.removed(slot, rows);
      this.removedRows += rows;
      this.waits[slot] = 0;
    }
  }

  private async removeOneByOne(slot: number, job: JobContext): Promise<void> {
    const { store, state, env, trees, endLock } = this.options;
    const deps = { store, state, timers: env.timers };
    let after: string | undefined;
    do {
      const names: Uint8Array[] = [];
      await visitRows(
        deps,
        slot,
        (key, head) => {
          if (state.isGone(slot, head)) names.push(copyOf(key));
          else if (state.isLeftLocked(slot, head)) endLock(latin1(key), readLock(head.lock as Bytes, 0));
          return names.length < BATCH_ROWS;
        },
        after,
      );
      after = names.length < BATCH_ROWS ? undefined : Buffer.from(names.at(-1) as Uint8Array).toString('latin1');
      for (let at = 0; at < names.length;) at = await this.remove(slot, names, at, trees);
      await job.rest();
    } while (after !== undefined);
    this.waits[slot] = 0;
  }

  /**
   * Removes the rows in `names`, from index `from` on, that are still purgeable tombstones. Stops at the first row that
   * is not in the cache, and returns the index at which to resume.
   */
  private async remove(slot: number, names: readonly Uint8Array[], from: number, trees: HashTrees): Promise<number> {
    const { store, state } = this.options;
    const batch = store.newBatch();
    const found = new Found();
    const head = new Head();
    let missed: Uint8Array | undefined;
    let at = from;
    for (; at < names.length; at++) {
      const name = names[at] as Uint8Array;
      const outcome = store.get(name, name.length, found);
      if (outcome === lookup.MISS) {
        missed = name;
        break;
      }
      if (outcome === lookup.ABSENT) continue;
      readHead(head, found.bytes, found.start, found.end);
      if (state.isGone(slot, head)) batch.delete(name);
    }
    if (batch.count > 0) {
      store.write(batch, true);
      trees.removed(slot, batch.count);
      this.removedRows += batch.count;
    }
    if (missed !== undefined) await store.fetch(missed);
    return at;
  }
}
