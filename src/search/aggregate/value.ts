/** The values and rows that flow through a pipeline. */

import { parseNumber } from '../query/argument-reader.ts';
import { type ByteText, compareText } from '../../util/byte-text.ts';
import { budget } from '../../util/budget.ts';
import { SearchError } from '../query/search-error.ts';
import { cost } from '../query/limits.ts';

export type Value = null | number | ByteText | readonly Value[];

export interface ResultRow {
  /** In the order in which the reply shows them. A field that the document lacks is absent. */
  readonly fields: Map<ByteText, Value>;
  /** When the document was last written. Redis returns documents in this order, so it breaks ties. */
  readonly stamp: number;
}

/** What a reducer needs of a row. It is valid only during the call. */
export interface ReadRow {
  readonly fields: Pick<ResultRow['fields'], 'get'>;
  readonly stamp: number;
}

export function isList(value: Value | undefined): value is readonly Value[] {
  return Array.isArray(value);
}

/** A string counts as the number that it spells. Returns undefined for any other value that is not a number. */
export function numberOf(value: Value | undefined): number | undefined {
  if (typeof value !== 'string') return typeof value === 'number' ? value : undefined;
  budget.spend(cost.VALUE + value.length * cost.READ_BYTE);
  return parseNumber(value);
}

export function isTrue(value: Value | undefined): boolean {
  if (value === undefined || value === null) return false;
  return typeof value === 'number' ? value !== 0 : value.length > 0;
}

const SIGNIFICANT_DIGITS = 12;

/** As in Redis, an integer of up to 64 bits is written in full, and any other number with C's `%.12g`. */
export function numberText(value: number): ByteText {
  budget.spend(cost.TERM);
  if (Number.isNaN(value)) return 'nan';
  if (!Number.isFinite(value)) return value > 0 ? 'inf' : '-inf';
  if (Number.isInteger(value) && Math.abs(value) < 2 ** 63) return BigInt(value).toString();
  const rounded = Number(value.toPrecision(SIGNIFICANT_DIGITS));
  const magnitude = Math.abs(rounded);
  if (magnitude >= 1e-4 && magnitude < 10 ** SIGNIFICANT_DIGITS) return String(rounded);
  return rounded.toExponential().replace(/e([+-])(\d)$/, 'e$10$2');
}

/** The text of a string or number. Returns undefined for any other value. */
export function scalarText(value: Value | undefined): ByteText | undefined {
  if (typeof value === 'number') return numberText(value);
  return typeof value === 'string' ? value : undefined;
}

/** A total order: numbers, NaN, strings, lists, null. */
export function compareValues(a: Value, b: Value): number {
  budget.spend(cost.CLAUSE + (typeof a === 'string' && typeof b === 'string' ? Math.min(a.length, b.length) >> 1 : 0));
  const order = rankOf(a) - rankOf(b);
  if (order !== 0) return order;
  if (typeof a === 'number' && typeof b === 'number') return a < b ? -1 : Number(a > b);
  if (typeof a === 'string' && typeof b === 'string') return compareText(a, b);
  if (!isList(a) || !isList(b)) return 0;
  for (let i = 0; i < a.length && i < b.length; i++) {
    const ofItems = compareValues(a[i] as Value, b[i] as Value);
    if (ofItems !== 0) return ofItems;
  }
  return a.length - b.length;
}

function rankOf(value: Value): number {
  if (typeof value === 'number') return Number.isNaN(value) ? 1 : 0;
  if (typeof value === 'string') return 2;
  return value === null ? 4 : 3;
}

/** The order of SORTBY and FIRST_VALUE, in which null comes last in both directions. */
export function compareInDirection(a: Value, b: Value, isDescending: boolean): number {
  return isDescending && a !== null && b !== null ? compareValues(b, a) : compareValues(a, b);
}

/** A text that two values share if and only if they are equal. It ends unambiguously, so such texts can be joined. */
export function identityOf(value: Value): string {
  budget.spend(cost.WORD + (typeof value === 'string' ? value.length * cost.READ_BYTE : 0));
  if (typeof value === 'string') return `${value.length}"${value}`;
  return isList(value) ? `[${value.map(identityOf).join('')}]` : `${value};`;
}

/** An operand of an expression is missing or has the wrong type. */
export class OperandError extends SearchError {}

/** Like `numberOf`, but as in Redis's arithmetic the empty string is 0. */
export function operandOf(value: Value | undefined): number | undefined {
  return value === '' ? 0 : numberOf(value);
}
