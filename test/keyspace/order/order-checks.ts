/** Compares the entries of ordered prefixes with the rows from which they are derived. */

import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { rangeOfPrefix } from '../../../src/keyspace/order/key-range.ts';
import { ENTRIES, PREFIXES } from '../../../src/keyspace/order/order-keys.ts';
import { Head, isAbsentType, readHead } from '../../../src/keyspace/rows/head.ts';
import type { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import {
  databaseOfHead,
  databaseStart,
  headEnd,
  keyOfHead,
  slotOfHead,
  SYSTEM_DATABASE,
} from '../../../src/keyspace/rows/row-key.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { bytesOf, latin1 } from '../../../src/util/bytes.ts';
import { recordsIn } from '../../search/index/index-checks.ts';

/** Returns the names of the rows that have entries. */
export async function entriesOf({ store }: Keyspace): Promise<string[]> {
  return (await recordsIn(store, ENTRIES, PREFIXES)).map(([entry, slot]) => slot + entry.slice(2));
}

export function isOrderIdle({ order }: Keyspace): boolean {
  return order.nextUnbuilt() === undefined && order.stale.count === 0;
}

/** Describes the violations of the invariants in key-order.ts. They hold at any moment, also during a backfill. */
export async function wrongEntries(keyspace: Keyspace): Promise<string[]> {
  const { store, order, linkedKeys } = keyspace;
  const prefixes = linkedKeys.policies.filter(({ ordered }) => ordered).map(({ prefix }) => prefix);
  const built = prefixes.filter((prefix) => order.isBuilt(rangeOfPrefix(prefix)));
  const stale = order.stale.copy();
  const rowsEnd = databaseStart(prefixes.length === 0 ? 0 : SLOT_COUNT, 0);
  const [entries, records] = await Promise.all([entriesOf(keyspace), recordsIn(store, databaseStart(0, 0), rowsEnd)]);
  const unmatched = new Set(entries);
  const wrong: string[] = [];
  const head = new Head();
  for (const [name, value] of records) {
    const physical = bytesOf(name);
    const database = databaseOfHead(physical);
    if (headEnd(physical) !== physical.length || database === SYSTEM_DATABASE) continue;
    readHead(head, bytesOf(value), 0, value.length);
    if (isAbsentType(head.type) || keyspace.isFlushed(database, slotOfHead(physical), head.stamp, head.actor)) continue;
    const key = latin1(keyOfHead(physical));
    if (!prefixes.some((prefix) => key.startsWith(prefix)) || unmatched.delete(name)) continue;
    if (built.some((prefix) => key.startsWith(prefix)))
      wrong.push(`the ordered key ${JSON.stringify(name)} has no entry`);
  }
  for (const name of unmatched) {
    if ((stale?.[slotOfRow(name)] ?? 0) === 0) wrong.push(`the entry of ${JSON.stringify(name)} has no ordered key`);
  }
  return wrong;
}

/** Runs `work` while the node's commands take no notice of its order, and so go slot by slot. */
export async function withoutOrder<T>({ order }: Keyspace, work: () => Promise<T>): Promise<T> {
  order.isBuilt = () => false;
  try {
    return await work();
  } finally {
    Reflect.deleteProperty(order, 'isBuilt');
  }
}
