/** Compares vector sets. Two servers that run the same VADD may round differently, so vectors need only be very close. */

import { numbersIn, Space } from '../commands/vector-sets/space.ts';
import type { Quantized, VectorSetValue } from '../commands/vector-sets/rdb-form.ts';
import { EMPTY, equalBytes, latin1 } from '../util/bytes.ts';

/** The error of a long sum of 32-bit floats, relative to the vector's length. */
const ROUNDING = 1e-5;

export function areSameVectorSets(a: VectorSetValue, b: VectorSetValue): boolean {
  const { quantization, dimensions, m } = a.header.shape;
  const { shape, projection } = b.header;
  if (shape.quantization !== quantization || shape.dimensions !== dimensions || shape.m !== m) return false;
  if (a.elements.length !== b.elements.length || !equalBytes(a.header.projection, projection)) return false;
  const space = new Space(quantization, dimensions);
  const others = new Map(b.elements.map((element) => [latin1(element.name), element]));
  return a.elements.every((element) => {
    const other = others.get(latin1(element.name));
    return (
      other !== undefined &&
      equalBytes(element.attributes ?? EMPTY, other.attributes ?? EMPTY) &&
      areClose(space, element, other)
    );
  });
}

function areClose(space: Space, a: Quantized, b: Quantized): boolean {
  if (Math.abs(a.norm - b.norm) > ROUNDING * Math.min(a.norm, b.norm)) return false;
  // A value halfway between two int8 codes may get either.
  const slack = ROUNDING + (a.range / 127 || 0);
  const other = space.direction(numbersIn(space.pack(b)));
  return space.direction(numbersIn(space.pack(a))).every((value, i) => Math.abs(value - (other[i] as number)) <= slack);
}
