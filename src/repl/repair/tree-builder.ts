/**
 * Builds the missing Merkle trees, one slot after another, as a background job. The builder
 * reads the head of every row in a slot, and skips the elements of large collections.
 */

import { distinctReplicas } from '../../cluster/replicas.ts';
import { type SlotStretch, stretchesOf } from '../../cluster/slot-stretches.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { Emitter } from '../../util/emitter.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { lookup } from '../../engine/store.ts';
import { visitRows, type WalkDeps } from '../replica/slot-walk.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { databaseStart, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { type HashTrees, RowHasher, SLOT_WORDS } from '../replica/hash-trees.ts';
import type { JobContext, Jobs } from '../../util/jobs.ts';

/** The number of slots that one seek checks for being empty. */
const SLOTS_AHEAD = 128;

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
    options.jobs.job({ name: 'tree-build', priority: 'low' }, async (job) => {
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
      else if (!(await this.build(slot))) await sleep(CHECK_MS);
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
      if (!(error instanceof EngineError)) throw error;
    } finally {
      cursor.close();
    }
    for (let each = slot; each < filled; each++) if (this.isMissing(each)) trees.foundEmpty(each);
    return filled;
  }

  /** Builds the slot's Merkle tree now. Resolves to false if the slot cannot be read. */
  build(slot: number): Promise<boolean> {
    let building = this.building.get(slot);
    if (building === undefined) {
      building = this.walk(slot).finally(() => this.building.delete(slot));
      this.building.set(slot, building);
    }
    return building;
  }

  private async walk(slot: number): Promise<boolean> {
    const { trees, walk } = this.options;
    const found = new RowHasher(new Uint32Array(SLOT_WORDS));
    const { state } = walk;
    let deleted = 0;
    let gone = 0;
    trees.begin(slot);
    try {
      await visitRows(walk, slot, (key, head) => {
        if (head.type === rowType.DELETED) deleted++;
        if (state.isGone(slot, head)) gone++;
        else found.toggle(key, 0, key.length, head, 0);
        return true;
      });
    } catch (error) {
      trees.changedInBulk(slot);
      if (!(error instanceof EngineError)) throw error;
      return false;
    }
    trees.built(slot, found.words, deleted);
    if (gone > 0) this.onGoneRows.emit(slot);
    return true;
  }
}
