/**
 * The consistent-hashing ring. Each member has tokens (virtual nodes) in proportion to its weight. Slot s lies at
 * s/16,384 of the circle, and its candidates are found clockwise from there (Karger et al. 1997; Dynamo 2007, section
 * 6.2, strategy 3: equal-sized partitions).
 *
 * The ring only orders the members for a slot; placement.ts decides how many slots each one gets.
 *
 * Invariant: tokens depend only on a member's identity and weight, so that those of others stay when members come or
 * go.
 */

import { assert } from '../util/assert.ts';
import type { Member, MemberId } from './member.ts';
import { SLOT_COUNT } from '../schema/slot.ts';

/** The tokens of a member of weight 1. This is enough to spread a lost member's slots over all the others. */
const VNODES = 128;

/** The maximum number of tokens of one member, which bounds the ring's memory. */
const MAX_TOKENS = 4_096;

/** Position of a slot on the circle of 2^32 positions. */
function positionOfSlot(slot: number): number {
  return slot * (0x1_0000_0000 / SLOT_COUNT);
}

/** Tokens of a member, u32, unsorted. */
export function tokensOf(member: Member): Uint32Array {
  const count = Math.min(MAX_TOKENS, Math.max(member.weight > 0 ? 1 : 0, Math.round(VNODES * member.weight)));
  const tokens = new Uint32Array(count);
  const seed = hashText(member.identity);
  for (let i = 0; i < count; i++) tokens[i] = mix(seed ^ mix(i + 0x9e37_79b9));
  return tokens;
}

export class Ring {
  /** Sorted; the token `tokens[i]` belongs to `ids[holders[i]]`. */
  private readonly tokens: Uint32Array;
  private readonly holders: Uint32Array;
  private readonly ids: readonly MemberId[];
  /** For each member, the number of the last walk that visited it. */
  private readonly metIn: Float64Array;
  private walks = 0;

  constructor(members: readonly Member[]) {
    const weighty = members.filter((member) => member.weight > 0).sort((a, b) => a.id - b.id);
    const { length } = weighty;
    // A token and its holder are packed into one number, because a typed array sorts many times faster than objects.
    const packed: number[] = [];
    weighty.forEach((member, index) => {
      for (const token of tokensOf(member)) packed.push(token * length + index);
    });
    const placed = new Float64Array(packed).sort();
    this.ids = weighty.map((member) => member.id);
    this.tokens = new Uint32Array(placed.map((entry) => Math.floor(entry / length)));
    this.holders = new Uint32Array(placed.map((entry) => entry % length));
    this.metIn = new Float64Array(weighty.length);
  }

  /** Visits each member with a weight once, clockwise from the slot, until `visit` returns true. */
  walk(slot: number, visit: (id: MemberId) => boolean): void {
    const { tokens, holders, ids, metIn } = this;
    const walk = ++this.walks;
    const start = this.firstAtOrAfter(positionOfSlot(slot));
    let left = ids.length;
    for (let step = 0; left > 0; step++) {
      assert(step < tokens.length, 'every member has a token');
      const at = start + step;
      const index = holders[at < tokens.length ? at : at - tokens.length] as number;
      if (metIn[index] === walk) continue;
      metIn[index] = walk;
      left--;
      if (visit(ids[index] as MemberId)) return;
    }
  }

  private firstAtOrAfter(position: number): number {
    let low = 0;
    let high = this.tokens.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.tokens[middle] as number) < position) low = middle + 1;
      else high = middle;
    }
    return low === this.tokens.length ? 0 : low;
  }
}

/**
 * Yields all slots, sorted by their clockwise distance to the next token of `member`. A caller in a large cluster needs
 * only the first few. Each token has the arc of slots before it, and the arcs take turns, since slots are evenly spaced.
 */
export function* slotsNearest(member: Member): Generator<number, void, void> {
  const spacing = positionOfSlot(1);
  const tokens = [...tokensOf(member).sort()];
  const lastSlots = tokens.map((token) => Math.floor(token / spacing));
  let arcs = tokens.map((token, i) => {
    const last = lastSlots[i] as number;
    const previous = lastSlots[i - 1] ?? (lastSlots.at(-1) as number) - SLOT_COUNT;
    return { last, length: last - previous, offset: token % spacing };
  });
  arcs.sort((a, b) => a.offset - b.offset);
  for (let back = 0; arcs.length > 0; back++) {
    arcs = arcs.filter(({ length }) => length > back);
    for (const { last } of arcs) yield (last - back + SLOT_COUNT) % SLOT_COUNT;
  }
}

export function hashText(text: string): number {
  let hash = 0x811c_9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x0100_0193);
  return mix(hash);
}

/** The finalizer of MurmurHash3 (Appleby): every input bit affects every output bit. */
export function mix(word: number): number {
  let h = word | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85eb_ca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2_ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
