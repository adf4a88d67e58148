/**
 * What a node may ask about a collection that it lacks, and how a node that has the cells answers. The *name* of an
 * element is its tag followed by its key, as latin1 text, so names sort like the elements.
 */

import { bytesOf, copyOf, EMPTY, latin1 } from '../../util/bytes.ts';
import { Row } from '../rows/row.ts';
import type { CellElements } from './element-cells.ts';
import { countIn, startAt } from './element-places.ts';
import type { TagRange } from './element-steps.ts';
import { eachStep, Elements } from './elements.ts';
import type { Start } from './element-ranks.ts';
import { unreachable } from '../../util/assert.ts';
import { EngineError } from '../../engine/engine-error.ts';

export const question = {
  /** The element named `lower`. */
  FIND: 1,
  /** The first elements of [lower, upper): at least one, and then up to `amount` bytes. */
  SCAN: 2,
  /** Like SCAN, but even the first element is left out if it is too long. */
  READ_AHEAD: 3,
  /** How many of the `total` elements of its tag precede `lower`. */
  RANK: 4,
  /** The element at the place `amount` among the `total` elements of the tag `lower`. */
  PLACE: 5,
  /** The packed size of the elements in [lower, upper). */
  SIZE: 6,
} as const;

export interface CellQuestion {
  readonly kind: (typeof question)[keyof typeof question];
  readonly lower: string;
  readonly upper: string;
  readonly reverse: boolean;
  readonly amount: number;
  readonly total: number;
}

export interface NamedElement {
  readonly name: string;
  readonly value: Uint8Array;
}

/** All elements whose names are in [lower, upper), in ascending order. */
export interface CellPage {
  readonly lower: string;
  readonly upper: string;
  readonly elements: readonly NamedElement[];
}

export interface CellAnswer extends CellPage {
  /** The rank or the size. */
  readonly amount: number;
}

/** What an element counts for besides its name and value, so that a limit in bytes also limits their number. */
const ELEMENT_BYTES = 32;

const NOTHING: CellAnswer = { lower: '', upper: '', elements: [], amount: 0 };

export function elementName(tag: number, key?: Uint8Array): string {
  return String.fromCharCode(tag) + (key === undefined ? '' : latin1(key));
}

export function keyOfName(name: string): Uint8Array {
  return bytesOf(name.slice(1));
}

/** Returns the least name above this one. */
export function nameAfter(name: string): string {
  return `${name}\0`;
}

export function elementBytes({ name, value }: NamedElement): number {
  return ELEMENT_BYTES + name.length + value.length;
}

export function pageBytes({ lower, upper, elements }: CellPage): number {
  return elements.reduce((sum, each) => sum + elementBytes(each), ELEMENT_BYTES + lower.length + upper.length);
}

/** Throws `Miss`. */
export function answerQuestion(cells: CellElements, asked: CellQuestion): CellAnswer {
  const { kind, lower, upper, amount, total } = asked;
  const tag = lower.charCodeAt(0);
  const key = keyOfName(lower);
  const ranked = (): Elements => new Elements(new Row(0), cells, total, EMPTY);
  switch (kind) {
    case question.FIND:
      return single(lower, cells.find(tag, key));
    case question.SCAN:
    case question.READ_AHEAD:
      return scan(cells, asked);
    case question.RANK:
      return { ...NOTHING, amount: countIn(ranked(), tag, { upper: key }, total) };
    case question.PLACE:
      return elementAt(cells, tag, startAt(ranked(), tag, { place: amount, total, reverse: false }));
    case question.SIZE:
      return { ...NOTHING, amount: cells.bytesIn({ tag, lower: key, upper: keyOfName(upper) }, []) };
    default:
      return unreachable(kind);
  }
}

function single(name: string, value: Uint8Array | undefined): CellAnswer {
  const elements = value === undefined ? [] : [{ name, value: copyOf(value) }];
  return { lower: name, upper: nameAfter(name), elements, amount: 0 };
}

function elementAt(cells: CellElements, tag: number, { range, skip }: Start): CellAnswer {
  let found = NOTHING;
  let left = skip;
  eachStep(cells.steps(tag, range), (key, value) => {
    if (left === 0) found = single(elementName(tag, key), value);
    return left-- > 0;
  });
  if (found === NOTHING) throw new EngineError('corruption', 'a collection has fewer elements than its head says');
  return found;
}

function scan(cells: CellElements, asked: CellQuestion): CellAnswer {
  const { kind, reverse } = asked;
  let { lower, upper, amount: left } = asked;
  const tag = lower.charCodeAt(0);
  const range: TagRange = {
    lower: keyOfName(lower),
    reverse,
    ...(upper[0] === lower[0] && { upper: keyOfName(upper) }),
  };
  const elements: NamedElement[] = [];
  eachStep(cells.steps(tag, range), (key, value) => {
    const name = elementName(tag, key);
    left -= elementBytes({ name, value });
    const fits = left >= 0 || (kind === question.SCAN && elements.length === 0);
    if (fits) elements.push({ name, value: copyOf(value) });
    else if (reverse) lower = nameAfter(name);
    else upper = name;
    return fits;
  });
  return { lower, upper, elements: reverse ? elements.reverse() : elements, amount: 0 };
}
