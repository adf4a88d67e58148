/**
 * The labels of a series, and the filters on them. They are stored as one TAG field, `name__value,…`, so that an
 * ordinary secondary index finds them. Every byte but a letter or digit is written as `_` and two hexadecimal digits.
 */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { fieldKey } from '../../keyspace/cells/scattered-key.ts';
import { groupBy } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';
import { bytesOf, EMPTY, latin1 } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { seriesError } from './arguments.ts';
import { LABELS } from './layout.ts';

/** Each character is one byte. */
export type Label = readonly [name: string, value: string];

export const LABELS_FIELD = 'labels';
export const LABELS_KEY = fieldKey(LABELS_FIELD);

/** Labels and filters are parsed within one tick, which this keeps short. */
const MAX_LABEL_BYTES = 256 * 1024;

/** `ts-compaction-policy` adds two short labels. */
export const MAX_STORED_LABEL_BYTES = MAX_LABEL_BYTES + 64;

/** The work of decoding a label or checking a condition. */
const LABEL_COST = 500;

/** With no values, it asks whether the label is absent. */
export interface Condition {
  readonly name: string;
  readonly values: ReadonlySet<string>;
  readonly isNegated: boolean;
}

export function tagOf(label: Label): string {
  return label.map(escaped).join('__');
}

function escaped(text: string): string {
  return text.replace(/[^A-Za-z0-9]/g, (byte) => `_${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

function unescaped(text: string): string {
  return text.replace(/_(..)/g, (_all, hex: string) => String.fromCharCode(parseInt(hex, 16)));
}

export function encodeLabels(labels: readonly Label[]): Uint8Array {
  return bytesOf(labels.map(tagOf).join(','));
}

export function decodeLabels(field: string): Label[] {
  if (field === '') return [];
  return field.split(',').map((tag) => {
    const at = tag.indexOf('__');
    return [unescaped(tag.slice(0, at)), unescaped(tag.slice(at + 2))];
  });
}

/** Throws `Miss`. */
export function setLabels(elements: Elements, labels: readonly Label[]): void {
  if (labels.length === 0) elements.delete(LABELS, LABELS_KEY);
  else elements.set(LABELS, LABELS_KEY, encodeLabels(labels));
}

/** Throws `Miss`. */
export function labelsOf(elements: Elements): Label[] {
  return decodeLabels(latin1(elements.get(LABELS, LABELS_KEY) ?? EMPTY));
}

/** Parses the pairs from argument `first` on. */
export function labelsAt(args: Args, first: number): Label[] {
  checkLength(args, first);
  const labels: Label[] = [];
  for (let i = first; i + 1 < args.count; i += 2) {
    const [name, value] = [args.text(i), args.text(i + 1)];
    if (name === '' || !/^[^(),]+$/.test(value)) throw seriesError("Couldn't parse LABELS");
    labels.push([name, value]);
  }
  return labels;
}

/** Parses the arguments [first, end). */
export function filterAt(args: Args, first: number, end = args.count): Condition[] {
  checkLength(args, first);
  const filter = Array.from({ length: end - first }, (_, i) => conditionOf(args.text(first + i)));
  if (!filter.some(isMatcher)) throw seriesError('please provide at least one matcher');
  return filter;
}

function checkLength(args: Args, first: number): void {
  if (args.from(first).byteLength > MAX_LABEL_BYTES)
    throw seriesError(`labels and filters may have at most ${MAX_LABEL_BYTES} bytes`);
}

function conditionOf(text: string): Condition {
  const isNegated = text.includes('!=');
  const at = text.indexOf(isNegated ? '!=' : '=');
  const operand = text.slice(at + (isNegated ? 2 : 1));
  const isList = operand.startsWith('(');
  const values = isList ? operand.slice(1, -1).split(',') : [operand];
  const hasGap = values.length > 1 && values.includes('');
  if (at <= 0 || hasGap || (isList && !operand.endsWith(')'))) throw seriesError('failed parsing labels');
  return { name: text.slice(0, at), values: new Set(operand === '' ? [] : values), isNegated };
}

/** Whether only series with one of the condition's values satisfy it. */
export function isMatcher({ values, isNegated }: Condition): boolean {
  return values.size > 0 && !isNegated;
}

export function satisfies(labels: readonly Label[], filter: readonly Condition[]): boolean {
  const byName = groupBy(labels, ([name]) => name);
  budget.spend(LABEL_COST * (1 + labels.length + filter.length));
  return filter.every(({ name, values, isNegated }) => {
    const own = byName.get(name) ?? [];
    return isNegated !== (values.size === 0 ? own.length === 0 : own.some(([, value]) => values.has(value)));
  });
}
