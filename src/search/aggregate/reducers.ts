/** The reducers of GROUPBY. Each group has one accumulator for each reducer. */

import { badArguments, type ArgumentReader } from '../query/argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { MAX_SAMPLE_SIZE } from './limits.ts';
import { ENTRY_BYTES, sizeOfValue } from './memory-budget.ts';
import { compareInDirection, identityOf, isList, numberOf, type ReadRow, type Value } from './value.ts';
import { budget } from '../../util/budget.ts';
import { cost } from '../query/limits.ts';

export interface Accumulator {
  /** Returns by how many bytes its memory has grown. `random` returns an integer from 0 up to, but not including, its argument. */
  add(row: ReadRow, random: (bound: number) => number): number;
  result(): Value;
}

/** The arguments of one REDUCE. */
export interface ReducerArguments {
  readonly name: string;
  readonly reader: ArgumentReader;
  /** Reads the name of a property, and makes sure that the rows have it. */
  readonly property: () => ByteText;
}

/** Reads the reducer's arguments, and returns the function that makes its accumulators. Throws `SearchError`. */
type Reducer = (args: ReducerArguments) => () => Accumulator;

export const REDUCERS: ReadonlyMap<string, Reducer> = new Map(
  Object.entries<Reducer>({
    COUNT: () => count,
    COUNT_DISTINCT: ofProperty(countDistinct),
    COUNT_DISTINCTISH: ofProperty(estimateDistinct),
    SUM: ofProperty((property) => total(property, (sum, n) => (n === 0 ? NaN : sum))),
    AVG: ofProperty((property) => total(property, (sum, n) => sum / n)),
    STDDEV: ofProperty(deviation),
    MIN: ofProperty((property) => extreme(property, false)),
    MAX: ofProperty((property) => extreme(property, true)),
    TOLIST: ofProperty(toList),
    QUANTILE: ({ name, reader, property }) => {
      const of = property();
      const fraction = reader.number(name);
      if (fraction < 0 || fraction > 1) throw badArguments(name, 'Percentage must be between 0.0 and 1.0');
      return () => quantile(of, fraction);
    },
    FIRST_VALUE: ({ reader, property }) => {
      const of = property();
      const by = reader.take('BY') ? property() : undefined;
      const isDescending = by !== undefined && !reader.take('ASC') && reader.take('DESC');
      return () => firstValue(of, by, isDescending);
    },
    RANDOM_SAMPLE: ({ name, reader, property }) => {
      const of = property();
      const size = reader.integer(name);
      if (size > MAX_SAMPLE_SIZE) throw badArguments(name, `Sample size too large: at most ${MAX_SAMPLE_SIZE}`);
      return () => randomSample(of, size);
    },
  }),
);

function ofProperty(start: (property: ByteText) => Accumulator): Reducer {
  return ({ property }) => {
    const of = property();
    return () => start(of);
  };
}

/** An accumulator that sees only the rows in which the property is not null. */
function ofValues(
  property: ByteText,
  add: (value: NonNullable<Value>, random: (bound: number) => number) => number,
  result: () => Value,
): Accumulator {
  return {
    add: ({ fields }, random) => {
      const value = fields.get(property) ?? null;
      return value === null ? 0 : add(value, random);
    },
    result,
  };
}

function count(): Accumulator {
  let rows = 0;
  return {
    add: () => {
      rows++;
      return 0;
    },
    result: () => rows,
  };
}

function countDistinct(property: ByteText): Accumulator {
  const seen = new Set<string>();
  const add = (value: Value): number => {
    const identity = identityOf(value);
    if (seen.has(identity)) return 0;
    seen.add(identity);
    return sizeOfValue(identity);
  };
  return ofValues(property, add, () => seen.size);
}

/** Up to this many values are counted by their hashes. Beyond it the standard error is about 2%. */
const SAMPLED_HASHES = 4096;

/** Adaptive sampling (Flajolet 1990): keeps the hashes that are multiples of `stride`, and doubles that when full. */
function estimateDistinct(property: ByteText): Accumulator {
  const hashes = new Set<number>();
  let stride = 1;
  const add = (value: Value): number => {
    const before = hashes.size;
    const hash = hashOf(identityOf(value));
    if (hash % stride === 0) hashes.add(hash);
    if (hashes.size > SAMPLED_HASHES) {
      stride *= 2;
      for (const each of hashes) if (each % stride !== 0) hashes.delete(each);
    }
    return (hashes.size - before) * ENTRY_BYTES;
  };
  return ofValues(property, add, () => hashes.size * stride);
}

/** FNV-1a, followed by the finalizer of MurmurHash3 so that the low bits depend on all others. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/** `result` gets the sum of the numbers, and how many there are. */
function total(property: ByteText, result: (sum: number, n: number) => number): Accumulator {
  const state = { n: 0, sum: 0 };
  const add = (value: Value): number => {
    const number = numberOf(value);
    if (number === undefined) return 0;
    state.sum += number;
    state.n++;
    return 0;
  };
  return ofValues(property, add, () => result(state.sum, state.n));
}

/** Uses Welford's method, which stays accurate when the deviation is small beside the mean. */
function deviation(property: ByteText): Accumulator {
  // `squares` is the sum of the squared distances from the mean.
  const state = { n: 0, mean: 0, squares: 0 };
  const add = (value: Value): number => {
    const number = numberOf(value);
    if (number === undefined) return 0;
    const distance = number - state.mean;
    state.mean += distance / ++state.n;
    state.squares += distance * (number - state.mean);
    return 0;
  };
  return ofValues(property, add, () => (state.n < 2 ? 0 : Math.sqrt(state.squares / (state.n - 1))));
}

function extreme(property: ByteText, isMaximum: boolean): Accumulator {
  let best: Value = null;
  const add = (value: Value): number => {
    const before = best;
    const candidate = numberOf(value) ?? value;
    if (compareInDirection(candidate, best, isMaximum) < 0) best = candidate;
    return sizeOfValue(best) - sizeOfValue(before);
  };
  return ofValues(property, add, () => best ?? (isMaximum ? -Infinity : Infinity));
}

/** The elements of a list count as values of their own. */
function toList(property: ByteText): Accumulator {
  const distinct = new Map<string, Value>();
  const add = (value: Value): number => {
    if (isList(value)) return value.reduce<number>((bytes, item) => bytes + add(item), 0);
    const identity = identityOf(value);
    if (distinct.has(identity)) return 0;
    distinct.set(identity, value);
    return 2 * sizeOfValue(value);
  };
  return ofValues(property, add, () => [...distinct.values()]);
}

/** A number in an array, with the room that the array keeps for growing. */
const NUMBER_BYTES = 16;

/** The exact quantile by the nearest rank. */
function quantile(property: ByteText, fraction: number): Accumulator {
  const numbers: number[] = [];
  const add = (value: Value): number => {
    const number = numberOf(value);
    if (number === undefined || Number.isNaN(number)) return 0;
    numbers.push(number);
    return NUMBER_BYTES;
  };
  return ofValues(property, add, () => nthSmallest(numbers, Math.max(Math.ceil(fraction * numbers.length) - 1, 0)));
}

/** Hoare's selection, which reorders the numbers. Sorting millions of them would block the node for too long. */
function nthSmallest(numbers: number[], n: number): number {
  budget.spend(numbers.length * cost.POSITION);
  const at = (i: number): number => numbers[i] ?? NaN;
  for (let low = 0, high = numbers.length - 1; low < high;) {
    // A pivot at a scrambled position keeps ordered and periodic input from taking quadratic time.
    const pivot = at(low + (hashOf(`${low} ${high}`) % (high - low + 1)));
    let [i, j] = [low, high];
    while (i <= j) {
      while (at(i) < pivot) i++;
      while (at(j) > pivot) j--;
      if (i > j) break;
      const swapped = at(i);
      numbers[i++] = at(j);
      numbers[j--] = swapped;
    }
    if (j < n) low = i;
    if (n < i) high = j;
  }
  return at(n);
}

/** Without `by`, or among equal values of it, the document that was written first wins. */
function firstValue(property: ByteText, by: ByteText | undefined, isDescending: boolean): Accumulator {
  let first = { value: null as Value, rank: null as Value, stamp: Infinity, bytes: 0 };
  return {
    add: ({ fields, stamp }) => {
      const rank = by === undefined ? null : (fields.get(by) ?? null);
      if ((compareInDirection(rank, first.rank, isDescending) || stamp - first.stamp) >= 0) return 0;
      const before = first.bytes;
      const value = fields.get(property) ?? null;
      first = { value, rank, stamp, bytes: sizeOfValue(value) + sizeOfValue(rank) };
      return first.bytes - before;
    },
    result: () => first.value,
  };
}

/** Reservoir sampling. */
function randomSample(property: ByteText, size: number): Accumulator {
  const sample: Value[] = [];
  let seen = 0;
  const add = (value: Value, random: (bound: number) => number): number => {
    const place = ++seen <= size ? sample.length : random(seen);
    if (place >= size) return 0;
    const replaced = sample[place];
    sample[place] = value;
    return sizeOfValue(value) - (replaced === undefined ? 0 : sizeOfValue(replaced));
  };
  return ofValues(property, add, () => sample);
}
