/**
 * Builds the missing Merkle trees, some slots at a time, as a background job. The builder
 * reads the head of every row in a slot, and skips the elements of large collections.
 */

import { distinctReplicas } from '../../cluster/replicas.ts';
import { type SlotStretch, stretchesOf } from '../../cluster/slot-stretches.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Emitter } from '../../util/emitter.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { lookup } from '../../engine/store.ts';
import type { SlotRange } from '../replica/slot-list.ts';
import { visitRange, type WalkDeps } from '../replica/slot-walk.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { databaseStart, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { type HashTrees, RowHasher, SLOT_WORDS } from '../replica/hash-trees.ts';
import type { JobContext, Jobs } from '../../util/jobs.ts';

/** The number of slots that one seek checks for being empty. */
const SLOTS_AHEAD = 128;

/** Small slots are read together, until they have this many live rows. */
const STEP_ROWS = 128;

/** The time between two searches for slots without a tree. */
const CHECK_MS = 500;

export interface TreeBuilderOptions {
  readonly jobs: Jobs;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  readonly walk: WalkDeps;
  readonly trees: HashTrees;
  /** Whether this node stores the slot, even if some of its rows are missing. */
  isThere(slot: number): boolean;
}

export class TreeBuilder {
  /** Names a slot that still stores tombstones at or below its purge watermark. */
  readonly onGoneRows = new Emitter<[slot: number]>();
  private readonly options: TreeBuilderOptions;
  private readonly building = new Map<number, Promise<boolean>>();

  constructor(options: TreeBuilderOptions) {
    this.options = options;
    // Repair after a crash waits for the trees, and the node is not ready before that ends.
    options.jobs.job({ name: 'tree-build', priority: 'high' }, async (job) => {
      // The first search does not wait, because no wide lease opens without the trees.
      for (let delayMs = 1; ; delayMs = CHECK_MS) {
        await job.sleep(delayMs);
        await this.buildMissing(job);
      }
    });
  }

  /** The number of slots that this node stores but has no Merkle tree for yet. */
  get missing(): number {
    let missing = 0;
    for (const { from, end } of this.doubtful())
      for (let slot = from; slot < end; slot++) missing += Number(this.isMissing(slot));
    return missing;
  }

  /** Returns the stretches of this node's slots in which a tree may be missing. */
  private doubtful(): SlotStretch[] {
    const { view, trees } = this.options;
    if (view.topology === undefined || !trees.isListening) return [];
    return stretchesOf(view.topology.slots).filter(
      ({ from, end, entry }) => distinctReplicas(entry.replicas).includes(view.self) && !trees.areKnown(from, end),
    );
  }

  private isMissing(slot: number): boolean {
    const { trees, isThere } = this.options;
    return trees.isListening && !trees.isKnown(slot) && isThere(slot);
  }

  private async buildMissing({ rest, sleep }: JobContext): Promise<void> {
    if (this.doubtful().length === 0) return;
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!this.isMissing(slot)) continue;
      const filled = this.buildEmpty(slot);
      if (filled > slot) slot = filled - 1;
      // One unreadable slot must not keep the others of its step without trees.
      else if (!(await this.buildRange(this.stepFrom(slot))) && !(await this.build(slot))) await sleep(CHECK_MS);
      await rest();
    }
  }

  /**
   * Builds the trees of the consecutive empty slots that begin at `slot`, up to `SLOTS_AHEAD` slots. Returns the first
   * slot after them. This is a shortcut for a small store, in which most slots are empty: one seek finds a whole run of
   * empty slots.
   */
  private buildEmpty(slot: number): number {
    const { trees, walk } = this.options;
    const end = Math.min(slot + SLOTS_AHEAD, SLOT_COUNT);
    let filled = slot;
    const cursor = walk.store.cursor({
      lower: databaseStart(slot, 0),
      upper: databaseStart(end, 0),
      headersOnly: true,
    });
    try {
      const step = cursor.next();
      if (step === lookup.ABSENT) filled = end;
      else if (step === lookup.FOUND) filled = slotOfHead(cursor.key);
    } catch (error) {
      // Ignore a read error here. The caller then calls `build` for this slot, which reads it again and handles the
      // error.
      if (!isStorageError(error)) throw error;
    } finally {
      cursor.close();
    }
    for (let each = slot; each < filled; each++) if (this.isMissing(each)) trees.foundEmpty(each);
    return filled;
  }

  /** Returns the slots that are read together with `from`. */
  private stepFrom(from: number): SlotRange {
    const { counts } = this.options.walk.state;
    const limit = Math.min(from + SLOTS_AHEAD, SLOT_COUNT);
    let end = from + 1;
    for (let rows = counts.ofSlot(from); end < limit && this.isMissing(end) && !this.building.has(end); end++) {
      rows += counts.ofSlot(end);
      if (rows > STEP_ROWS) break;
    }
    return { from, end };
  }

  /** Builds the slot's Merkle tree now. Resolves to false if the slot cannot be read. */
  build(slot: number): Promise<boolean> {
    return this.buildRange({ from: slot, end: slot + 1 });
  }

  /** If the first slot is being built already, this only waits for that. Requires: no other is. */
  private buildRange({ from, end }: SlotRange): Promise<boolean> {
    const { building } = this;
    let built = building.get(from);
    if (built !== undefined) return built;
    built = this.walk({ from, end }).finally(() => {
      for (let slot = from; slot < end; slot++) building.delete(slot);
    });
    for (let slot = from; slot < end; slot++) building.set(slot, built);
    return built;
  }

  private async walk({ from, end }: SlotRange): Promise<boolean> {
    const { trees, walk } = this.options;
    const found = new RowHasher(new Uint32Array((end - from) * SLOT_WORDS));
    const deleted = new Uint32Array(end - from);
    const withGoneRows = new Set<number>();
    for (let slot = from; slot < end; slot++) trees.begin(slot);
    try {
      await visitRange(walk, { from, end }, (key, head) => {
        const slot = slotOfHead(key);
        if (head.type === rowType.DELETED) deleted[slot - from] = (deleted[slot - from] as number) + 1;
        if (walk.state.isGone(slot, head)) withGoneRows.add(slot);
        else found.toggle(key, 0, key.length, head, (slot - from) * SLOT_WORDS);
        return true;
      });
    } catch (error) {
      for (let slot = from; slot < end; slot++) trees.changedInBulk(slot);
      if (!isStorageError(error)) throw error;
      return false;
    }
    deleted.forEach((count, i) => trees.built(from + i, found.words.subarray(i * SLOT_WORDS), count));
    for (const slot of withGoneRows) this.onGoneRows.emit(slot);
    return true;
  }
}
