/**
 * Caches for collections in cells: blocks of lists, ranks, and keys for random draws. All of it is derived from the cells,
 * is updated at each commit, and may be dropped at any time.
 *
 * Invariants: each generation of a row has at most one `CellNote`. A note describes the committed store, never what a
 * view has staged.
 */

import type { ElementBag } from './element-bag.ts';
import { ElementRanks } from './element-ranks.ts';
import { type DroppedRange, ELEMENT, type StagedElement } from './elements.ts';
import type { KeyQueue } from './key-queue.ts';
import { ListBlocks } from './list-blocks.ts';
import type { LoadedPieces } from './loaded-pieces.ts';
import { RangeSizes } from './range-sizes.ts';
import type { ValueHashes } from './value-hashes.ts';
import { type Timers, tickEnd } from '../../env/env.ts';
import { CellTrail } from './cell-trail.ts';

/** The maximum number of collections that have caches. */
const MAX_NOTES = 4096;

/** The memory limit of all caches together. */
const DEFAULT_MAX_BYTES = 64 * 1024 * 1024;

/** What a commit has changed, in the form of `Elements`. */
export interface Changes {
  readonly staged: readonly StagedElement[];
  readonly dropped: readonly DroppedRange[];
}

/** The caches of one generation of a row. */
export class CellNote {
  readonly head: Uint8Array;
  private readonly ranksByTag = new Map<number, ElementRanks>();
  blocks: ListBlocks | undefined = undefined;
  /** The keys of all elements with tag ELEMENT. */
  bag: ElementBag | undefined = undefined;
  /** The newer keys with tag ELEMENT of a stream that is trimmed. */
  queue: KeyQueue | undefined = undefined;
  /** Copies of a string's pieces. `PieceLoader` limits their size and lifetime. */
  pieces: LoadedPieces | undefined = undefined;
  /** How often a bag would have been used so far. */
  bagUses = 0;
  /** Sizes of ranges that a command is about to drop. */
  sizes: RangeSizes | undefined = undefined;
  /** Those of a list that a script has searched. They last until the next change. */
  hashes: ValueHashes | undefined = undefined;
  usedAt = 0;

  constructor(head: Uint8Array) {
    this.head = head;
  }

  get bytes(): number {
    let bytes =
      (this.blocks?.bytes ?? 0) + (this.bag?.bytes ?? 0) + (this.queue?.bytes ?? 0) + (this.hashes?.bytes ?? 0);
    for (const ranks of this.ranksByTag.values()) bytes += ranks.bytes;
    return bytes;
  }

  ranks(tag: number): ElementRanks {
    let ranks = this.ranksByTag.get(tag);
    if (ranks === undefined) this.ranksByTag.set(tag, (ranks = new ElementRanks()));
    return ranks;
  }

  /** Drops the caches of a tag after a range delete, whose individual keys are not known. */
  lost(tag: number): void {
    this.sizes = this.hashes = undefined;
    this.ranksByTag.delete(tag);
    if (tag !== ELEMENT) return;
    this.blocks = undefined;
    this.bag = undefined;
    this.queue = undefined;
  }

  changed({ tag, key, value, stored }: StagedElement): void {
    this.sizes = this.hashes = undefined;
    this.ranksByTag.get(tag)?.changed(key, Number(value !== undefined) - Number(stored));
    if (tag !== ELEMENT) return;
    this.pieces?.changed(key, value);
    this.queue?.changed(key, value !== undefined);
    if (value === undefined && !stored) return;
    this.blocks?.changed(key, value, stored);
    if (value === undefined || !stored) this.bag?.changed(key, value !== undefined);
  }
}

export class CellMemory {
  maxBytes = DEFAULT_MAX_BYTES;
  /** By generation. Rows that moved into cells in the same commit share a generation. */
  private readonly notes = new Map<number, CellNote[]>();
  /** By generation, for the collections that have open snapshots. */
  private readonly trails = new Map<number, CellTrail[]>();
  private count = 0;
  private uses = 0;
  /** Bytes added since the total was last computed. */
  private unseen = 0;
  /** Yields to the event loop between slices of long work. */
  readonly rest: () => Promise<void>;

  constructor(timers?: Timers) {
    this.rest = () => (timers === undefined ? Promise.resolve() : tickEnd(timers));
  }

  /** Returns undefined if the collection has no caches. */
  find(head: Uint8Array, headLength: number, generation: number): CellNote | undefined {
    const notes = this.notes.get(generation);
    if (notes === undefined) return undefined;
    for (const note of notes) {
      if (isHead(note.head, head, headLength)) {
        note.usedAt = ++this.uses;
        return note;
      }
    }
    return undefined;
  }

  /** Returns the collection's note, creating it if necessary. */
  open(head: Uint8Array, headLength: number, generation: number): CellNote {
    const known = this.find(head, headLength, generation);
    if (known !== undefined) return known;
    if (this.count >= MAX_NOTES) this.forgetOldest(MAX_NOTES >> 3);
    const note = new CellNote(head.slice(0, headLength));
    note.usedAt = ++this.uses;
    const notes = this.notes.get(generation);
    if (notes === undefined) this.notes.set(generation, [note]);
    else notes.push(note);
    this.count++;
    return note;
  }

  /** Records the collection's changes until `closeTrail`. `head` must not change. */
  openTrail(head: Uint8Array, generation: number): CellTrail {
    let trail = this.trailOf(head, head.length, generation);
    if (trail === undefined) {
      trail = new CellTrail(head);
      this.trails.set(generation, [...(this.trails.get(generation) ?? []), trail]);
    }
    trail.readers++;
    return trail;
  }

  closeTrail(trail: CellTrail, generation: number): void {
    if (--trail.readers > 0) return;
    const left = this.trails.get(generation)?.filter((each) => each !== trail) ?? [];
    if (left.length === 0) this.trails.delete(generation);
    else this.trails.set(generation, left);
  }

  private trailOf(head: Uint8Array, headLength: number, generation: number): CellTrail | undefined {
    if (this.trails.size === 0) return undefined;
    return this.trails.get(generation)?.find((trail) => isHead(trail.head, head, headLength));
  }

  /** Updates the caches after a commit has written these changes. */
  committed(head: Uint8Array, headLength: number, generation: number, { staged, dropped }: Changes): void {
    const trail = this.trailOf(head, headLength, generation);
    if (dropped.length > 0) trail?.lose();
    else trail?.add(staged);
    if (this.count === 0) return;
    const note = this.find(head, headLength, generation);
    if (note === undefined) return;
    for (const { tag } of dropped) note.lost(tag);
    for (const change of staged) note.changed(change);
  }

  /** Drops the caches of a generation that has been deleted or replaced. */
  forget(head: Uint8Array, headLength: number, generation: number): void {
    this.trailOf(head, headLength, generation)?.lose();
    const notes = this.notes.get(generation);
    if (notes === undefined) return;
    const left = notes.filter((note) => !isHead(note.head, head, headLength));
    this.count -= notes.length - left.length;
    if (left.length === 0) this.notes.delete(generation);
    else this.notes.set(generation, left);
  }

  /** Called after a cache has grown. It enforces the memory limit from time to time. */
  grew(bytes: number): void {
    this.unseen += bytes;
    if (this.unseen > this.maxBytes / 16) this.makeRoom();
  }

  /** Drops the least recently used caches if the total exceeds the limit. */
  private makeRoom(): void {
    this.unseen = 0;
    let bytes = 0;
    for (const notes of this.notes.values()) for (const note of notes) bytes += note.bytes;
    if (bytes > this.maxBytes) this.forgetOldest(Math.ceil(this.count / 4));
  }

  private forgetOldest(most: number): void {
    const all = [...this.notes].flatMap(([generation, notes]) => notes.map((note) => ({ generation, note })));
    all.sort((a, b) => a.note.usedAt - b.note.usedAt);
    for (const { generation, note } of all.slice(0, most)) this.forget(note.head, note.head.length, generation);
  }
}

function isHead(known: Uint8Array, head: Uint8Array, headLength: number): boolean {
  if (known.length !== headLength) return false;
  for (let i = 0; i < headLength; i++) if (known[i] !== head[i]) return false;
  return true;
}
