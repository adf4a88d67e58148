/** The input of a long change: copies of its rows that outlast the tick, and a text by which they are recognized later. */

import { copyOf, latin1, pooledCopy } from '../../util/bytes.ts';
import { CellElements } from '../cells/element-cells.ts';
import { PackedElements } from '../cells/element-pack.ts';
import { Elements } from '../cells/elements.ts';
import { Row } from './row.ts';

/** The most that earlier commands of a script or an EXEC may have changed in a row, for its description. */
const MAX_DESCRIBED_BYTES = 256 * 1024;

/**
 * Returns a text that is the same only if the row has the same value, whatever its deadline. Returns undefined if the
 * view has changed too much of it.
 */
export function describeRow(row: Row): string | undefined {
  const { live, type, before, value, elements } = row;
  if (!live) return '';
  const stored = `${type} ${before.stamp} ${before.actor} ${before.generation}`;
  if (!row.replaced) return stored;
  if (value !== undefined) return value.length > MAX_DESCRIBED_BYTES ? undefined : `${type} ${framed(value)}`;
  const { base, count, meta, staged, dropped } = elements as Elements;
  if (!(base instanceof CellElements) && !(base instanceof PackedElements)) return undefined;
  const origin =
    base instanceof CellElements ? `${base.name} ${base.generation}` : String(base === PackedElements.NONE);
  let text = `${stored} ${origin} ${count} ${framed(meta)}`;
  for (const { tag, lower, upper } of dropped) text += `r${tag} ${framed(lower)}${framed(upper)}`;
  for (const change of staged) {
    if (text.length + change.key.length + (change.value?.length ?? 0) > MAX_DESCRIBED_BYTES) return undefined;
    text += `c${change.tag} ${framed(change.key)}${change.value === undefined ? '-' : framed(change.value)}`;
  }
  return text;
}

function framed(bytes: Uint8Array): string {
  return `${bytes.length}:${latin1(bytes)}`;
}

/** Requires: `describeRow` returns a text for the row. */
export function lastingRow(row: Row): Row {
  const copy = new Row(row.headLength);
  const { head, before } = copy;
  Object.assign(copy, row, { head, before, elements: undefined, emptied: undefined, usedBy: 0 });
  head.set(row.head.subarray(0, row.headLength));
  before.copy(row.before);
  before.lock = undefined;
  before.bytes &&= copyOf(before.bytes.subarray(before.valueStart, before.valueEnd));
  before.valueEnd -= before.valueStart;
  before.valueStart = 0;
  copy.value &&= copyOf(copy.value);
  copy.lostFields = copy.affectedFields = undefined;
  if (row.replaced && row.elements !== undefined) copy.elements = lastingElements(copy, row.elements);
  return copy;
}

/** Returns the same elements for this row, without anything that is valid only in this tick. */
export function lastingElements(row: Row, { base, count, meta, staged, dropped }: Elements): Elements {
  const changes = {
    staged: staged.map((each) => ({ ...each, key: pooledCopy(each.key), value: each.value && pooledCopy(each.value) })),
    dropped: dropped.map((each) => ({ ...each, lower: copyOf(each.lower), upper: copyOf(each.upper) })),
  };
  const isPacked = base instanceof PackedElements && base !== PackedElements.NONE;
  const own = base instanceof CellElements ? base.detached() : isPacked ? base.copy() : base;
  return new Elements(row, own, count, copyOf(meta), changes);
}
