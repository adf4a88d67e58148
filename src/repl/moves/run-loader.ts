/**
 * Holds the rows of a bulk copy back until they make a run, and has the engine ingest it (engine/ingest/ingestion.ts). A row
 * of which this replica has or gets another version is merged by the row loader. So are all rows of a run that the engine
 * declines.
 *
 * Invariant: a run is committed in a tick in which all its slots may be written, and all its conflicts have been merged.
 */

import type { HashTrees } from '../replica/hash-trees.ts';
import type { Bytes } from '../../util/bytes.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { sameReplicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { EngineError, isStorageError } from '../../engine/engine-error.ts';
import type { Ingestion, PreparedRun } from '../../engine/ingest/ingestion.ts';
import { type Clock, monotonicMs } from '../../env/env.ts';
import { LARGE_STORE } from '../../engine/manifest/manifest.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { Head } from '../../keyspace/rows/head.ts';
import { slotOfHead } from '../../keyspace/rows/row-key.ts';
import type { Replica } from '../replica/replica.ts';
import { type LoadedRow, RowRun } from '../replica/row-run.ts';
import type { SlotFill } from '../replica/slot-fill.ts';

/** This many small rows take a tenth of a millisecond to store, but some milliseconds in a process that has just started. */
export const ROWS_PER_STEP = 16;

/** Rows that are held back have to be sent again after a failure, so a slow copy does not wait for a full run. */
const MAX_HOLD_MS = 5_000;

export interface RunLoaderOptions {
  readonly clock: Clock;
  readonly view: Pick<ClusterView, 'replicas'>;
  readonly ingestion: Pick<Ingestion, 'takeRun' | 'giveBack' | 'prepare'>;
  readonly keyspace: Pick<Keyspace, 'features'>;
  readonly replica: Pick<Replica, 'loader' | 'journals'>;
  readonly trees?: Pick<HashTrees, 'isUntouched'>;
  /** Throws unless rows of the slot may be stored in this tick. */
  checkSlot(slot: number): void;
  /** Is awaited between two steps. */
  rest(): Promise<void>;
  /** Is called after a wait that does not count as work. */
  resume(): void;
}

export class RunLoader {
  private readonly options: RunLoaderOptions;
  private run: RowRun | undefined = undefined;
  /** The first slot of `run`. It outlasts `discard`, so that those rows are never reported as stored. */
  private runSlot: number = SLOT_COUNT;
  private beganMs = 0;
  /** The run before, which is stored while this one fills. It stays here if that has failed. */
  private storing: { readonly slot: number; readonly done: Promise<void> } | undefined = undefined;

  constructor(options: RunLoaderOptions) {
    this.options = options;
  }

  /** The first slot with rows that were held back and have not been stored, or `SLOT_COUNT`. */
  get heldSlot(): number {
    return this.storing?.slot ?? this.runSlot;
  }

  get isOverdue(): boolean {
    return this.run !== undefined && monotonicMs(this.options.clock) - this.beganMs >= MAX_HOLD_MS;
  }

  /** After `full` the caller awaits `advance`, and offers the row again. It stores a `refused` row itself. */
  offer(row: LoadedRow, stored: Bytes): 'held' | 'full' | 'refused' {
    const { clock, ingestion, replica } = this.options;
    if (!replica.loader.mayIngest(row)) return 'refused';
    if (this.run !== undefined)
      return this.adjoins(this.run, slotOfHead(row.name)) && this.run.add(row, stored) ? 'held' : 'full';
    const records = ingestion.takeRun(this.storing !== undefined);
    if (records === undefined) return this.storing === undefined ? 'refused' : 'full';
    this.run = new RowRun(records);
    this.beganMs = monotonicMs(clock);
    if (this.run.add(row, stored)) {
      this.runSlot = slotOfHead(row.name);
      return 'held';
    }
    this.discard();
    return 'refused';
  }

  /**
   * Waits until the run before is stored, and begins to store the present one. Rejects with an `EngineError`, a `DiskError`
   * or what `checkSlot` throws.
   */
  async advance(): Promise<void> {
    await this.storing?.done;
    this.options.resume();
    const { run } = this;
    if (run === undefined) return;
    this.run = undefined;
    const done = this.store(run).then(() => void (this.storing = undefined));
    this.storing = { slot: this.runSlot, done };
    this.runSlot = SLOT_COUNT;
    // The next call reports a failure, unless the copy has ended by then.
    done.catch((error: unknown) => {
      if (!isStorageError(error)) throw error;
    });
  }

  discard(): void {
    if (this.run !== undefined) this.options.ingestion.giveBack(this.run.records);
    this.run = undefined;
  }

  private async store(run: RowRun): Promise<void> {
    const { ingestion } = this.options;
    const { features } = this.options.keyspace;
    let prepared: PreparedRun | undefined;
    try {
      // A new member has not yet noted in its own manifest what the cluster has switched on.
      if (features.agreement?.has(LARGE_STORE) === true) await features.enable(LARGE_STORE);
      prepared = await ingestion.prepare(run.records);
      this.options.resume();
      await (prepared === undefined ? this.merge(run, run.rows) : this.commit(run, prepared));
    } finally {
      prepared?.close();
      ingestion.giveBack(run.records);
    }
  }

  /** A run does not span the slots of another move, because their runs could then not be placed in the same level. */
  private adjoins({ slots }: RowRun, slot: number): boolean {
    const { view } = this.options;
    for (let between = (slots.at(-1) as number) + 1; between < slot; between++) {
      if (!sameReplicas(view.replicas(between), view.replicas(slot))) return false;
    }
    return true;
  }

  private async commit(run: RowRun, prepared: PreparedRun): Promise<void> {
    const { loader, journals } = this.options.replica;
    const merged = new Set<number>();
    // Each round merges further rows of the run or reads a journal.
    for (;;) {
      const conflicting = new Set([...prepared.conflicts].map((index) => run.rowOf(index)));
      const rows = [...conflicting].filter((row) => !merged.has(row));
      const unknown = run.slots.find((slot) => !this.mayWrite(slot));
      if (unknown !== undefined) await journals.load(unknown);
      else if (rows.length === 0) return loader.ingest(run, prepared, merged);
      else {
        await this.merge(
          run,
          rows.sort((a, b) => a - b),
        );
        for (const row of rows) merged.add(row);
      }
    }
  }

  private async merge(run: RowRun, rows: readonly number[]): Promise<void> {
    const { loader, journals } = this.options.replica;
    const head = new Head();
    let fill: SlotFill | undefined;
    try {
      for (let done = 0; done < rows.length;) {
        const row = run.read(rows[done] as number, head);
        const slot = slotOfHead(row.name);
        if (slot !== fill?.slot) {
          loader.write();
          if (fill !== undefined) loader.leave(fill);
          fill = loader.enter(slot, this.options.trees?.isUntouched(slot));
        }
        const wait = this.mayWrite(slot) ? loader.add(fill, row) : journals.load(slot);
        if (wait === undefined && ++done % ROWS_PER_STEP !== 0) continue;
        loader.write();
        await (wait ?? this.options.rest());
      }
      loader.write();
    } finally {
      loader.discard();
      if (fill !== undefined) loader.leave(fill);
    }
  }

  /** Returns false if the slot's journal has to be loaded first. Throws if the slot may not be written. */
  private mayWrite(slot: number): boolean {
    const { journals } = this.options.replica;
    this.options.checkSlot(slot);
    if (!journals.learn(slot)) return false;
    if (!journals.isFree(slot)) throw new EngineError('refused', `slot ${slot} is leased`);
    return true;
  }
}
