/** The values of one property for some matches. Equal texts share a code, so they are stored, hashed and looked up once. */

import type { Scalar } from './projection.ts';

/** Among plain numbers, NaN stands for an absent value. */
export type Column = Float64Array | CodedColumn;

export interface CodedColumn {
  /** For each match, the place of its value. */
  readonly codes: Uint16Array;
  /** They need not be distinct, and some may belong to no match. */
  readonly values: readonly Scalar[];
}

/** Gives each value a code of its own. Requires: there are at most 65,536. */
export function columnOf(values: readonly Scalar[]): CodedColumn {
  const codes = new Uint16Array(values.length);
  for (let place = 0; place < codes.length; place++) codes[place] = place;
  return { codes, values };
}

export function valueAt(column: Column, place: number): Scalar {
  if (!(column instanceof Float64Array)) return column.values[column.codes[place] as number];
  return Number.isNaN(column[place]) ? undefined : column[place];
}

export function valuesOf(column: Column): Scalar[] {
  const { length } = column instanceof Float64Array ? column : column.codes;
  const values: Scalar[] = [];
  for (let place = 0; place < length; place++) values.push(valueAt(column, place));
  return values;
}

/** An element of an array; a string besides its characters. */
const ELEMENT_BYTES = 9;
const STRING_BYTES = 16;

/** An estimate of the memory of these values, which is also at least their size in a message. */
export function bytesOfValues(values: readonly Scalar[]): number {
  let bytes = values.length * ELEMENT_BYTES;
  for (let i = 0; i < values.length; i++) {
    const value = values[i];
    if (typeof value === 'string') bytes += STRING_BYTES + value.length;
  }
  return bytes;
}

export function bytesOfColumns(columns: readonly Column[]): number {
  let bytes = 0;
  for (const column of columns)
    bytes +=
      column instanceof Float64Array ? column.byteLength : column.codes.byteLength + bytesOfValues(column.values);
  return bytes;
}
