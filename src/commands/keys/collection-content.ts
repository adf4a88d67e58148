/** The full content of a collection, copied, in the order in which Redis shows it if there is one. */

import { copyOf } from '../../util/bytes.ts';
import { ELEMENT, eachStep } from '../../keyspace/cells/elements.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { HashFields } from '../collections/hash-fields.ts';
import { List } from '../collections/list-row.ts';
import { memberCopy } from '../collections/member-key.ts';
import { type Scored, SortedSet } from '../sorted-sets/sorted-set-row.ts';

/** The elements of a list. All functions here require a live row of the type. Throws `Miss`. */
export function valuesOfList(view: View, row: Row): Uint8Array[] {
  const list = new List(view.elements(row));
  return list.copy(0, list.length);
}

export function membersOfSet(view: View, row: Row): Uint8Array[] {
  const members: Uint8Array[] = [];
  view.elements(row).each(ELEMENT, {}, (key) => {
    members.push(memberCopy(key));
  });
  return members;
}

/** By score, then by member. */
export function membersOfSortedSet(view: View, row: Row): Scored[] {
  return new SortedSet(view.elements(row)).list({});
}

/** Fields and values, alternating, without expired fields. */
export function fieldsOfHash(view: View, row: Row): Uint8Array[] {
  const words: Uint8Array[] = [];
  const fields = new HashFields(view.elements(row), view.expiryMs);
  eachStep(fields.walk({}), (key, value) => {
    words.push(memberCopy(key), copyOf(value));
  });
  return words;
}
