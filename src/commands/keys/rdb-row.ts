/** Converts rows to RDB values and back. */

import { copyOf, EMPTY } from '../../util/bytes.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import { fieldsOfHash, membersOfSet, membersOfSortedSet, valuesOfList } from './collection-content.ts';
import { HashFields } from '../collections/hash-fields.ts';
import { List } from '../collections/list-row.ts';
import { memberKey } from '../collections/member-key.ts';
import { restoreDocument } from '../json/json-row.ts';
import type { RdbValue } from '../../rdb/value.ts';
import { SortedSet } from '../sorted-sets/sorted-set-row.ts';
import { fillStream, imageOfStream } from '../streams/stream-image.ts';
import { Stream } from '../streams/stream-row.ts';
import { requireFeature } from '../features.ts';
import { dataTypeOf, dataTypeOfValue } from '../families.ts';

/** The content of a row. Requires: row.live. Throws `Miss`. */
export function valueOfRow(view: View, row: Row): RdbValue {
  switch (row.type) {
    case rowType.LIST:
      return { kind: 'list', values: valuesOfList(view, row) };
    case rowType.SET:
      return { kind: 'set', members: membersOfSet(view, row) };
    case rowType.SORTED_SET:
      return { kind: 'sorted-set', members: membersOfSortedSet(view, row) };
    case rowType.HASH:
      return hashOfRow(view, row);
    case rowType.STREAM:
      return { kind: 'stream', stream: imageOfStream(new Stream(view.elements(row)), view.nowMs) };
    case rowType.JSON:
      return { kind: 'json', text: copyOf(view.string(row)) };
    default:
      return dataTypeOf(row.type)?.read(view, row) ?? { kind: 'string', value: copyOf(view.string(row)) };
  }
}

function hashOfRow(view: View, row: Row): RdbValue {
  const words = fieldsOfHash(view, row);
  const fields = new HashFields(view.elements(row), view.expiryMs);
  const hasDeadlines = fields.elements.meta.length > 0;
  const names = words.filter((_, i) => i % 2 === 0);
  return { kind: 'hash', words, deadlines: hasDeadlines ? names.map((name) => fields.deadline(memberKey(name))) : [] };
}

/**
 * Sets a row to a value, without a deadline, whatever it was. Returns false if the value has duplicate members or
 * fields, or is of a type that is not here. Throws `Miss`, and `CommandError` for a module's value that cannot be stored;
 * the row is then unchanged.
 */
export function fillRow(view: View, row: Row, value: RdbValue): boolean {
  if (value.kind === 'json') {
    restoreDocument(view, row, value.text);
    return true;
  }
  const dataType = dataTypeOfValue(value);
  if (dataType !== undefined) requireFeature(view, dataType.feature);
  if (value.kind === 'encoded') dataType?.admit?.(view, value.body);
  view.remove(row);
  switch (value.kind) {
    case 'string':
      view.setString(row, value.value, 0);
      return true;
    case 'list': {
      const list = new List(view.create(row, rowType.LIST));
      for (const each of value.values) list.push('tail', each);
      return true;
    }
    case 'set': {
      const elements = view.create(row, rowType.SET);
      return value.members.every((member) => elements.set(ELEMENT, memberKey(member), EMPTY));
    }
    case 'hash':
      return fillHash(view, row, value.words, value.deadlines);
    case 'sorted-set': {
      const set = new SortedSet(view.create(row, rowType.SORTED_SET));
      return value.members.every(({ member, score }) => set.put(member, score) === 'added');
    }
    case 'stream':
      return fillStream(new Stream(view.create(row, rowType.STREAM)), value.stream, view.nowMs);
    default:
      return dataType?.fill(view.create(row, dataType.type), value, view.keyspace.features) ?? false;
  }
}

function fillHash(view: View, row: Row, words: readonly Uint8Array[], deadlines: readonly number[]): boolean {
  const fields = new HashFields(view.create(row, rowType.HASH), view.expiryMs);
  for (let i = 0; i < words.length; i += 2) {
    const key = memberKey(words[i] as Uint8Array);
    if (!fields.elements.set(ELEMENT, key, words[i + 1] as Uint8Array)) return false;
    const deadline = deadlines[i / 2] ?? 0;
    if (deadline > 0) fields.setDeadline(key, deadline);
  }
  return true;
}
