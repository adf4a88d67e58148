/**
 * A cache of decoded blocks of all tables, within one budget of bytes.
 *
 * Each table has a map of its cached blocks, so a block that is not cached takes no memory. What stays is decided
 * by S3-FIFO (Yang et al., "FIFO queues are all you need for cache eviction", SOSP 2023): a new block enters a small
 * queue of a tenth of the budget; only if it is hit twice before it has passed through does it move to the main queue,
 * where hits give it further rounds. So a scan, which touches a block once, washes through the small queue only. A
 * block that was dropped from the small queue leaves a ghost; if it comes back soon it enters the main queue at once.
 *
 * Invariants: `bytes` is the sum of the sizes of the blocks in both queues; a block in a queue has its bytes; a ghost
 * has none. Blocks loaded for a reader that waits are pinned: they stay until the second tick end after the load,
 * whatever the budget says, so that a reader that runs again finds what it missed. Blocks that a reader holds stay too.
 * The frame of a dropped block is used again after the second tick end from then, so what a look-up has found is valid
 * for the rest of its tick.
 */

import type { Timers } from '../../env/env.ts';
import { BlockFrames } from './block-frames.ts';
import type { Frame } from './block-frames.ts';

/** Memory of a block besides its contents. */
const OVERHEAD_BYTES = 200;

/** Part of the budget for blocks that were not hit often enough yet. */
const SMALL_PART = 0.1;

/** Frames may take a little more than the budget: those of dropped blocks are used again a tick later. */
const FRAMES_PART = 1.25;
const FRAMES_EXTRA_BYTES = 4 << 20;

function framesLimit(budgetBytes: number): number {
  return budgetBytes * FRAMES_PART + FRAMES_EXTRA_BYTES;
}

const MAX_FREQUENCY = 3;
const MAX_SPARE = 1_024;

/** Hits in the small queue that move a block to the main one: the first is the reader that waited for the load. */
const PROMOTING_FREQUENCY = 2;

const place = { NOWHERE: 0, SMALL: 1, MAIN: 2, GHOST: 3 } as const;
type Place = (typeof place)[keyof typeof place];

/** The cached blocks and the ghosts of one table, by their numbers. */
export type Slots = Map<number, CachedBlock>;

/** An object that was made from a block, and is cached with it. */
export interface Decoded {
  /** Its memory, without the bytes of the block. */
  readonly extraBytes: number;
}

/**
 * A minor garbage collection stops all clients while it copies the new objects that are still in use. So a block that
 * is read only once leaves none behind: this object is reused, and a view of the frame is kept only after further hits.
 */
export class CachedBlock {
  #view: Uint8Array | undefined = undefined;
  #start = 0;
  #length = 0;
  /** The frame that holds `bytes`. Undefined if they have memory of their own. */
  frame: Frame | undefined = undefined;
  decoded: Decoded | undefined = undefined;
  /** Hits since the block entered its queue, at most 3. */
  frequency = 0;
  place: Place = place.NOWHERE;
  pinnedUntil = 0;
  /** Number of readers that are positioned in this block, or will need it once they have loaded other data. */
  holds = 0;
  next: CachedBlock | undefined = undefined;
  previous: CachedBlock | undefined = undefined;
  slots: Slots;
  slot: number;

  constructor(slots: Slots, slot: number) {
    this.slots = slots;
    this.slot = slot;
  }

  get isEmpty(): boolean {
    return this.#view === undefined && this.frame === undefined;
  }

  /** Undefined in a ghost. */
  get bytes(): Uint8Array | undefined {
    if (this.#view !== undefined || this.frame === undefined) return this.#view;
    const view = new Uint8Array(this.frame.slab.buffer, this.#start, this.#length);
    if (this.frequency === MAX_FREQUENCY) this.#view = view;
    return view;
  }

  fill(bytes: Uint8Array | undefined, frame: Frame | undefined, decoded: Decoded | undefined): void {
    this.#view = frame === undefined || decoded !== undefined ? bytes : undefined;
    this.#start = frame === undefined ? 0 : (bytes?.byteOffset ?? 0);
    this.#length = bytes?.length ?? 0;
    this.frame = frame;
    this.decoded = decoded;
  }

  touch(): void {
    if (this.frequency < MAX_FREQUENCY) this.frequency++;
  }

  get size(): number {
    if (this.isEmpty) return 0;
    const bytes = this.frame === undefined ? this.#length : this.frame.slab.frameBytes;
    return bytes + (this.decoded?.extraBytes ?? 0) + OVERHEAD_BYTES;
  }
}

/** First in, first out, linked through the blocks. */
class Queue {
  bytes = 0;
  count = 0;
  #head: CachedBlock | undefined;
  #tail: CachedBlock | undefined;

  push(block: CachedBlock): void {
    block.previous = this.#tail;
    if (this.#tail === undefined) this.#head = block;
    else this.#tail.next = block;
    this.#tail = block;
    this.bytes += block.size;
    this.count++;
  }

  shift(): CachedBlock | undefined {
    const block = this.#head;
    if (block !== undefined) this.remove(block);
    return block;
  }

  remove(block: CachedBlock): void {
    const { previous, next } = block;
    if (previous === undefined) this.#head = next;
    else previous.next = next;
    if (next === undefined) this.#tail = previous;
    else next.previous = previous;
    block.previous = block.next = undefined;
    this.bytes -= block.size;
    this.count--;
  }
}

export class BlockCache {
  /** Number of blocks loaded. */
  misses = 0;
  evictions = 0;
  budgetBytes: number;
  readonly #timers: Pick<Timers, 'atTickEnd'>;
  readonly #small = new Queue();
  readonly #main = new Queue();
  readonly #ghosts = new Queue();
  /** Ghosts that have left their queue. */
  readonly #spare: CachedBlock[] = [];
  #turn = 0;
  #turnsToCount = 0;
  /** The tick in which only pinned blocks were left to evict. Looking again for each new block would take quadratic time. */
  #stuckTurn = -1;
  readonly #frames: BlockFrames;
  /** Frames of blocks dropped in this tick, and in the previous one. */
  #leaving: Frame[] = [];
  #left: Frame[] = [];
  /** Number of readers that need the frames of dropped blocks unchanged. */
  #keepers = 0;
  /** The size of the frames that were dropped since then. */
  keptBytes = 0;
  readonly #atTurnEnd = (): void => this.#turnEnd();

  constructor(budgetBytes: number, timers: Pick<Timers, 'atTickEnd'>) {
    this.budgetBytes = budgetBytes;
    this.#timers = timers;
    this.#frames = new BlockFrames(framesLimit(budgetBytes));
  }

  /** The excess is evicted within a few ticks, unless it is pinned. */
  resize(budgetBytes: number): void {
    this.budgetBytes = budgetBytes;
    this.#frames.limitBytes = framesLimit(budgetBytes);
    this.#countTurns();
  }

  get bytes(): number {
    return this.#small.bytes + this.#main.bytes;
  }

  get count(): number {
    return this.#small.count + this.#main.count;
  }

  /** Memory of all blocks, including free frames for the next ones. */
  get reservedBytes(): number {
    return this.bytes - this.#frames.takenBytes + this.#frames.reservedBytes;
  }

  /**
   * Memory for a block of this length: passed to `insert` once it is read, or else to `giveBack`. Returns undefined if
   * the block needs memory of its own.
   */
  frameFor(length: number): Frame | undefined {
    return this.#frames.take(length);
  }

  /** Requires: no reader has seen its contents. */
  giveBack(frame: Frame): void {
    this.#frames.give(frame);
  }

  /**
   * Adds the contents of a slot, pinned, and makes room for them. `frame`: holds `bytes`, if they are in one.
   * Requires: the block is not cached.
   */
  insert(slots: Slots, slot: number, bytes: Uint8Array, frame?: Frame, decoded?: Decoded): void {
    const before = slots.get(slot);
    const wasGhost = before?.place === place.GHOST;
    // The ghost stays linked in its queue, so a block that returns needs a new entry.
    if (wasGhost) before.place = place.NOWHERE;
    const entry = this.#spare.pop() ?? new CachedBlock(slots, slot);
    entry.slots = slots;
    entry.slot = slot;
    entry.fill(bytes, frame, decoded);
    frame?.forgetView();
    slots.set(slot, entry);
    this.#pin(entry);
    this.#enter(entry, wasGhost ? place.MAIN : place.SMALL);
    this.misses++;
    if (this.#stuckTurn !== this.#turn) this.#shrink();
  }

  /** Keeps a block until `letGo`, and from then on until the second tick end. */
  hold(block: CachedBlock): void {
    block.holds++;
  }

  letGo(block: CachedBlock): void {
    block.holds--;
    this.#pin(block);
  }

  /** Like `letGo`, for a reader that will not come back. */
  leave(block: CachedBlock): void {
    block.holds--;
  }

  /** Drops all blocks of a table that is gone. */
  drop(slots: Slots): void {
    for (const block of slots.values()) {
      if (block.isEmpty) continue;
      const queue = block.place === place.SMALL ? this.#small : this.#main;
      queue.remove(block);
      this.#empty(block);
      block.place = place.NOWHERE;
    }
    slots.clear();
  }

  #enter(block: CachedBlock, where: Place): void {
    block.place = where;
    block.frequency = 0;
    (where === place.SMALL ? this.#small : this.#main).push(block);
  }

  #shrink(): void {
    let pinned = 0;
    while (this.bytes > this.budgetBytes && pinned < this.count) {
      const fromSmall = this.#small.bytes > this.budgetBytes * SMALL_PART || this.#main.count === 0;
      const kept = fromSmall && this.#small.count > 0 ? this.#shiftSmall() : this.#shiftMain();
      pinned = kept ? pinned + 1 : 0;
    }
    if (this.bytes > this.budgetBytes) this.#stuckTurn = this.#turn;
    while (this.#ghosts.count > this.#main.count + this.#small.count) {
      const ghost = this.#ghosts.shift();
      if (ghost?.place === place.GHOST && ghost.slots.get(ghost.slot) === ghost) ghost.slots.delete(ghost.slot);
      // A table keeps a reference to the entry of its summary, whose number is negative like those of its pages.
      if (ghost !== undefined && ghost.slot >= 0 && ghost.holds === 0 && this.#spare.length < MAX_SPARE)
        this.#spare.push(ghost);
    }
  }

  /** Takes the oldest block of the small queue. Returns true if it stayed because it is pinned. */
  #shiftSmall(): boolean {
    const block = this.#small.shift();
    if (block === undefined) return false;
    if (this.#isPinned(block)) {
      this.#small.push(block);
      return true;
    }
    if (block.frequency >= PROMOTING_FREQUENCY) {
      this.#enter(block, place.MAIN);
      return false;
    }
    this.#empty(block);
    this.evictions++;
    block.place = place.GHOST;
    this.#ghosts.push(block);
    return false;
  }

  #shiftMain(): boolean {
    const block = this.#main.shift();
    if (block === undefined) return false;
    const pinned = this.#isPinned(block);
    if (pinned || block.frequency > 0) {
      if (!pinned) block.frequency--;
      this.#main.push(block);
      return pinned;
    }
    this.#empty(block);
    this.evictions++;
    block.place = place.NOWHERE;
    block.slots.delete(block.slot);
    return false;
  }

  #isPinned(block: CachedBlock): boolean {
    return block.holds > 0 || block.pinnedUntil > this.#turn;
  }

  #pin(block: CachedBlock): void {
    block.pinnedUntil = this.#turn + 2;
    this.#countTurns();
  }

  /** Releases a block's memory; what a look-up has found in it stays valid for the rest of the tick. */
  #empty(block: CachedBlock): void {
    const { frame } = block;
    block.fill(undefined, undefined, undefined);
    // If the table is dropped while a reader is in its block, the frame is left to the garbage collector.
    if (frame === undefined || block.holds > 0) return;
    this.#leaving.push(frame);
    if (this.#keepers > 0) this.keptBytes += frame.slab.frameBytes;
    this.#countTurns();
  }

  /** Counts tick ends as long as something is pinned. */
  #countTurns(): void {
    const idle = this.#turnsToCount === 0;
    this.#turnsToCount = 3;
    if (idle) this.#timers.atTickEnd(this.#atTurnEnd);
  }

  /** Keeps found data valid beyond the tick until `unkeep`: frames of dropped blocks are not reused. */
  keep(): void {
    this.#keepers++;
  }

  unkeep(): void {
    if (--this.#keepers === 0) this.keptBytes = 0;
    this.#countTurns();
  }

  #turnEnd(): void {
    this.#turn++;
    this.#turnsToCount--;
    if (this.#keepers === 0) {
      const free = this.#left;
      this.#left = this.#leaving;
      this.#leaving = free;
      for (const frame of free) this.#frames.give(frame);
      free.length = 0;
    }
    // What this drops needs further tick ends.
    if (this.#turnsToCount === 0) this.#shrink();
    else this.#timers.atTickEnd(this.#atTurnEnd);
  }
}
