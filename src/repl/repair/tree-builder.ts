/**
 * Builds the hash trees of slots whose leaves are not known, one slot after another, with pauses so that clients keep
 * most of the time. It reads the heads of all rows of a slot; elements of large collections are stepped over.
 */

import { EngineError } from '../../engine/engine-error.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { monotonicMs, sleep, type Env } from '../../env/env.ts';
import { lookup } from '../../engine/store.ts';
import { visitRows, type WalkDeps } from '../owner/slot-walk.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { databaseStart, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { type HashTrees, RowHasher, SLOT_WORDS } from '../owner/hash-trees.ts';

/** Work at most, before a pause that is REST_FACTOR times as long as the work was. */
const WORK_MS = 1;
const REST_FACTOR = 4;

/** Slots looked at together, to find those without any row. */
const SLOTS_AHEAD = 128;

/** Wait when there is nothing to build, or the engine cannot read. */
const IDLE_MS = 500;

export interface TreeBuilderOptions {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: Pick<ClusterView, 'topology'>;
  readonly walk: WalkDeps;
  readonly trees: HashTrees;
  /** Whether this node has the slot's rows, all of them or not. */
  isThere(slot: number): boolean;
  /** How long the engine asks writers to wait. */
  writeDelayMs(): number;
}

export class TreeBuilder {
  private readonly options: TreeBuilderOptions;
  private isClosed = false;
  private readonly building = new Map<number, Promise<boolean>>();
  /** Somebody waits for it: without pauses. */
  isUrgent = false;

  constructor(options: TreeBuilderOptions) {
    this.options = options;
  }

  /** Owned slots whose leaves are not known. */
  get missing(): number {
    let missing = 0;
    for (let slot = 0; slot < SLOT_COUNT; slot++) missing += Number(this.isMissing(slot));
    return missing;
  }

  private isMissing(slot: number): boolean {
    const { trees, isThere } = this.options;
    return trees.isListening && !trees.isKnown(slot) && isThere(slot);
  }

  async run(): Promise<void> {
    const { env, writeDelayMs } = this.options;
    let beganMs = monotonicMs(env.clock);
    for (let slot = 0, idle = 0; !this.isClosed; slot = (slot + 1) % SLOT_COUNT) {
      if (this.options.view.topology !== undefined && this.isMissing(slot)) {
        idle = 0;
        const filled = this.buildEmpty(slot);
        if (filled > slot) slot = filled - 1;
        else if (!(await this.build(slot))) await sleep(env.timers, IDLE_MS);
      } else {
        if (++idle < SLOT_COUNT) continue;
        idle = 0;
        await sleep(env.timers, IDLE_MS);
        beganMs = monotonicMs(env.clock);
      }
      const workedMs = monotonicMs(env.clock) - beganMs;
      if (workedMs < WORK_MS) continue;
      await sleep(env.timers, Math.max(1, this.isUrgent ? 0 : REST_FACTOR * workedMs, writeDelayMs()));
      beganMs = monotonicMs(env.clock);
    }
  }

  close(): void {
    this.isClosed = true;
  }

  /**
   * Builds the slots from this one on that nothing is stored in, at most SLOTS_AHEAD, and returns the next slot. Most slots
   * of a small store are empty, and one search finds them all.
   */
  private buildEmpty(slot: number): number {
    const { trees, walk } = this.options;
    const end = Math.min(slot + SLOTS_AHEAD, SLOT_COUNT);
    let filled = slot;
    const cursor = walk.store.cursor({ lower: databaseStart(slot, 0), upper: databaseStart(end, 0) });
    try {
      const step = cursor.next();
      if (step === lookup.ABSENT) filled = end;
      else if (step === lookup.FOUND) filled = slotOfHead(cursor.key);
    } catch (error) {
      // Building it says whether it can be read.
      if (!(error instanceof EngineError)) throw error;
    } finally {
      cursor.close();
    }
    const nothing = new Uint32Array(SLOT_WORDS);
    for (let each = slot; each < filled; each++) {
      if (!this.isMissing(each)) continue;
      trees.begin(each);
      trees.built(each, nothing, 0);
    }
    return filled;
  }

  /** Builds the slot's leaves now. False: it cannot be read. */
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
    trees.begin(slot);
    try {
      await visitRows(walk, slot, (key, head) => {
        if (head.type === rowType.DELETED) deleted++;
        if (!state.isGone(slot, head)) found.toggle(key, 0, key.length, head, 0);
        return true;
      });
    } catch (error) {
      trees.upset(slot);
      if (!(error instanceof EngineError)) throw error;
      return false;
    }
    trees.built(slot, found.words, deleted);
    return true;
  }
}
