/** The families of commands that bring their own data types. */

import type { RowType } from '../keyspace/rows/head.ts';
import type { RdbValue } from '../rdb/value.ts';
import { arrays } from './arrays/family.ts';
import type { DataType, Family } from './family.ts';
import { sketches } from './sketches/family.ts';
import { timeSeries } from './time-series/family.ts';
import { vectorSets } from './vector-sets/family.ts';

export const FAMILIES: readonly Family[] = [vectorSets, sketches, timeSeries, arrays];

export const DATA_TYPES: readonly DataType[] = FAMILIES.flatMap(({ types }) => types);

export function dataTypeOf(type: RowType): DataType | undefined {
  return DATA_TYPES.find((each) => each.type === type);
}

export function dataTypeOfValue(value: RdbValue): DataType | undefined {
  return DATA_TYPES.find((each) => each.isValue(value));
}

/** Describes a value that Kvorum cannot store. Returns undefined for any other. */
export function unsupportedValue(value: RdbValue): string | undefined {
  if (value.kind !== 'encoded') return value.kind === 'foreign' ? value.what : undefined;
  return dataTypeOfValue(value) === undefined ? value.what : undefined;
}
