/**
 * Random elements of collections whose keys are scattered (member-key.ts): each element is equally likely, without a
 * walk from the start and without extra state.
 *
 * A draw picks one of 2^b equal parts of the key space, each with about SHARE elements, and a number below a bound
 * that hardly any part reaches. The element with that number in the part is the result; if there is none the draw is
 * void and repeated. So each element has the same chance: that of its part times that of its number. In a small
 * collection the part is the whole.
 *
 * Draws that ended in a `Miss` are repeated with the same random numbers. With new numbers, elements in cached blocks
 * would be favoured, and the handler might miss again and again.
 */

import { copyOf, latin1 } from '../../util/bytes.ts';
import type { Random } from '../../env/env.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { ELEMENT, type Elements, eachStep, keyAfter } from '../../keyspace/cells/elements.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { eachStepSliced, type Walkable } from './collection-steps.ts';
import { scatterKey, SCATTER_RANGE } from './member-key.ts';
import type { Sliced } from '../sliced.ts';
import { FetchedCells } from '../../keyspace/cells/fetched-cells.ts';

/** One element, copied. */
export interface Picked {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Up to this many elements the part is the whole. */
const FEW = 64;

/** Expected elements of a part at most; at least half of it. */
const SHARE = 16;

/** A part with more elements than this, when SHARE are expected, occurs once in 10^9. */
const BOUND = 46;

/** Void draws before all elements are visited instead: most are expired, or their keys were chosen to collide. */
const MAX_VOID_DRAWS = 200;

/** Cost of a draw, in elements of a walk. */
const DRAW_STEPS = 60;

/** Draws in one slice: about a millisecond. */
const SLICE_DRAWS = 30;

/** Random numbers of draws that have missed, by their source. */
const missed = new WeakMap<Random, number[][]>();

/** Random numbers that can be replayed. */
class Draws {
  private readonly random: Random;
  private readonly drawn: number[];
  private at = 0;

  constructor(random: Random) {
    this.random = random;
    this.drawn = missed.get(random)?.pop() ?? [];
  }

  /** A whole number below `bound`. */
  below(bound: number): number {
    let number = this.drawn[this.at];
    if (number === undefined) this.drawn.push((number = this.random.next()));
    this.at++;
    return Math.floor(number * bound);
  }

  giveBack(): void {
    const lists = missed.get(this.random);
    if (lists === undefined) missed.set(this.random, [this.drawn]);
    else lists.push(this.drawn);
  }
}

/** The elements of a set or a sorted set by its members, to be walked over. */
export function walkable(elements: Elements): Walkable {
  return { elements, count: elements.count, walk: (range) => elements.walk(ELEMENT, range) };
}

/** The key of a random element; the caller must not change its bytes. Throws `Miss`. */
export function drawKey(elements: Elements, random: Random): Uint8Array | undefined {
  return drawFromBag(elements, random) ?? pickOne(walkable(elements), random)?.key;
}

/**
 * Draws from the cached keys of the stored elements and from those that are staged as new, until it finds one that is
 * not staged as deleted. Returns undefined if the keys are not cached, or if most of them are deleted.
 */
function drawFromBag(elements: Elements, random: Random): Uint8Array | undefined {
  const { base, count, staged, dropped } = elements;
  if (!(base instanceof CellElements) || dropped.length > 0) return undefined;
  const added: Uint8Array[] = [];
  let deleted = 0;
  for (const { tag, key, value, stored } of staged) {
    if (tag !== ELEMENT) continue;
    if (value === undefined) deleted += Number(stored);
    else if (!stored) added.push(key);
  }
  const bag = deleted < count ? base.bag(count + deleted - added.length) : undefined;
  if (bag === undefined) return undefined;
  for (;;) {
    const number = Math.floor(random.next() * (count + deleted));
    if (number >= bag.count) return added[number - bag.count];
    const key = bag.at(number);
    if (!elements.isStagedDeletion(ELEMENT, key)) return key;
  }
}

/** One element. Returns undefined if the collection is empty. Throws `Miss`. */
export function pickOne(from: Walkable, random: Random): Picked | undefined {
  const draws = new Draws(random);
  try {
    for (let i = 0; i < MAX_VOID_DRAWS && from.count > 0; i++) {
      const picked = drawAnywhere(from, random, draws);
      if (picked !== undefined) return picked;
    }
    const [picked] = sampleOf(1, random, (visit) => eachStep(from.walk({}), visit));
    return picked;
  } catch (thrown) {
    if (thrown instanceof Miss) draws.giveBack();
    throw thrown;
  }
}

/** Up to `count` different elements, in any order: all if there are not more. */
export function* pickDifferent(from: Walkable, count: number, random: Random): Sliced<Picked[]> {
  if (count === 0) return [];
  if (count * DRAW_STEPS >= from.count) return yield* sampleSliced(from, count, random);
  const picked = new Map<string, Picked>();
  for (let i = 0; picked.size < count && i < count * MAX_VOID_DRAWS; i++) {
    const one = yield* pickSliced(from, random);
    if (one === undefined) break;
    picked.set(latin1(one.key), one);
    if (i % SLICE_DRAWS === 0) yield undefined;
  }
  return [...picked.values()];
}

/** `count` elements, each drawn from all of them. */
export function* pickRepeated(from: Walkable, count: number, random: Random): Sliced<Picked[]> {
  const picked: Picked[] = [];
  if (count * DRAW_STEPS >= from.count) {
    const all = yield* sampleSliced(from, Infinity, random);
    for (let i = 0; i < count && all.length > 0; i++) {
      picked.push(all[Math.floor(random.next() * all.length)] as Picked);
      if (i % 100_000 === 99_999) yield undefined;
    }
    return picked;
  }
  for (let i = 0; i < count; i++) {
    const one = yield* pickSliced(from, random);
    if (one === undefined) break;
    picked.push(one);
    if (i % SLICE_DRAWS === 0) yield undefined;
  }
  return picked;
}

function* pickSliced(from: Walkable, random: Random): Sliced<Picked | undefined> {
  for (;;) {
    try {
      return pickOne(from, random);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      yield thrown.load();
    }
  }
}

/** Like `draw`. If another node has the elements, it draws a key instead, since each void draw would cost a round trip. */
function drawAnywhere(from: Walkable, random: Random, draws: Draws): Picked | undefined {
  const key = from.elements?.base instanceof FetchedCells ? drawFromBag(from.elements, random) : undefined;
  return key === undefined ? draw(from, draws) : elementAt(from.walk({ lower: key, upper: keyAfter(key) }), 0);
}

/** One draw. Returns undefined if it was void. Throws `Miss`. */
function draw(from: Walkable, draws: Draws): Picked | undefined {
  const { count } = from;
  if (count <= FEW) return elementAt(from.walk({}), draws.below(count));
  let parts = 2;
  while (parts * SHARE < count && parts < SCATTER_RANGE) parts *= 2;
  const width = SCATTER_RANGE / parts;
  const part = draws.below(parts);
  const number = draws.below(Math.max(BOUND, Math.ceil((3 * count) / parts)));
  const lower = scatterKey(part * width) as Uint8Array;
  const upper = scatterKey((part + 1) * width);
  return elementAt(from.walk(upper === undefined ? { lower } : { lower, upper }), number);
}

/** The element at this index of the walk, which it closes. */
function elementAt(steps: ElementSteps, number: number): Picked | undefined {
  let left = number;
  let picked: Picked | undefined;
  eachStep(steps, (key, value) => {
    if (left-- > 0) return true;
    picked = { key: copyOf(key), value: copyOf(value) };
    return false;
  });
  return picked;
}

function* sampleSliced(from: Walkable, count: number, random: Random): Sliced<Picked[]> {
  const sample = new Sample(count, random);
  yield* eachStepSliced(from.walk({}), (key, value) => sample.take(key, value));
  return sample.picked;
}

function sampleOf(
  count: number,
  random: Random,
  each: (visit: (key: Uint8Array, value: Uint8Array) => void) => void,
): Picked[] {
  const sample = new Sample(count, random);
  each((key, value) => sample.take(key, value));
  return sample.picked;
}

/** Reservoir sampling (Vitter's algorithm R): every subset of the elements added is equally likely. */
class Sample {
  readonly picked: Picked[] = [];
  private readonly size: number;
  private readonly random: Random;
  private seen = 0;

  constructor(size: number, random: Random) {
    this.size = size;
    this.random = random;
  }

  take(key: Uint8Array, value: Uint8Array): void {
    const { picked, size } = this;
    this.seen++;
    if (picked.length < size) {
      picked.push({ key: copyOf(key), value: copyOf(value) });
      return;
    }
    const at = Math.floor(this.random.next() * this.seen);
    if (at < size) picked[at] = { key: copyOf(key), value: copyOf(value) };
  }
}
