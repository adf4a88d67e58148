/**
 * The encoding that Redis 7.0 would use for a value with the configured limits (`hash-max-listpack-entries`, …); here a
 * value has only one form. It assumes that the value was created as it is: Redis keeps a collection that was once large,
 * or a string that grew, in its larger encoding.
 */

import type { Config } from '../../config/config.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { SCATTER_BYTES } from '../../keyspace/cells/scattered-key.ts';
import { memberOf } from '../collections/member-key.ts';
import { parseInt64 } from '../number.ts';
import { memberOfOrder, ORDER } from '../sorted-sets/sorted-set-row.ts';

/** Longest text of an integer, and longest string that Redis stores together with its object (embstr). */
const INTEGER_TEXT_MAX = 20;
const EMBEDDED_MAX = 44;

export type Encoding =
  | 'int'
  | 'embstr'
  | 'raw'
  | 'quicklist'
  | 'intset'
  | 'hashtable'
  | 'listpack'
  | 'skiplist'
  | 'sliced-array'
  | 'stream';

/** One of Redis's limits, which change nothing else here. */
function limitOf(config: Config, name: string): number {
  return Number(config.matching([name])[0]?.[1]);
}

/** Requires: row.live. Throws `Miss`. */
export function encodingOf(view: View, row: Row, config: Config): Encoding {
  switch (row.type) {
    case rowType.LIST:
      return 'quicklist';
    case rowType.SET:
      return isIntset(view, row, limitOf(config, 'set-max-intset-entries')) ? 'intset' : 'hashtable';
    case rowType.HASH:
      return isSmallHash(view, row, config) ? 'listpack' : 'hashtable';
    case rowType.SORTED_SET:
      return isSmallSortedSet(
        view.elements(row),
        limitOf(config, 'zset-max-listpack-entries'),
        limitOf(config, 'zset-max-listpack-value'),
      )
        ? 'listpack'
        : 'skiplist';
    case rowType.ARRAY:
      return 'sliced-array';
    case rowType.STREAM:
      return 'stream';
    case rowType.STRING:
      return stringEncoding(view, row);
    default:
      return 'raw';
  }
}

function stringEncoding(view: View, row: Row): Encoding {
  const length = view.stringLength(row);
  if (length <= INTEGER_TEXT_MAX && parseInt64(view.string(row), 0, length) !== undefined) return 'int';
  return length <= EMBEDDED_MAX ? 'embstr' : 'raw';
}

function isIntset(view: View, row: Row, most: number): boolean {
  const elements = view.elements(row);
  let allIntegers = elements.count <= most;
  if (!allIntegers) return false;
  elements.each(ELEMENT, {}, (key) => {
    const member = memberOf(key);
    return (allIntegers = parseInt64(member, 0, member.length) !== undefined);
  });
  return allIntegers;
}

function isSmallHash(view: View, row: Row, config: Config): boolean {
  const bytes = limitOf(config, 'hash-max-listpack-value');
  const elements = view.elements(row);
  let allShort = elements.count <= limitOf(config, 'hash-max-listpack-entries');
  if (!allShort) return false;
  elements.each(ELEMENT, {}, (key, value) => {
    return (allShort = key.length - SCATTER_BYTES <= bytes && value.length <= bytes);
  });
  return allShort;
}

/** By default with Redis's own limits. Throws `Miss`. */
export function isSmallSortedSet(elements: Elements, most = 128, mostBytes = 64): boolean {
  let allShort = elements.count <= most;
  if (!allShort) return false;
  elements.each(ORDER, {}, (key) => {
    return (allShort = memberOfOrder(key).length <= mostBytes);
  });
  return allShort;
}
