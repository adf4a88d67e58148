/** The rows that an index covers, in the terms of the keyspace: their type, head keys and fields. */

import type { Bytes } from '../../util/bytes.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { fieldsRead } from '../query/read-document.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { fieldKey } from '../../keyspace/cells/scattered-key.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import { escapedPrefix, hasPrefix } from '../../keyspace/rows/row-key.ts';
import { outermost } from '../../keyspace/order/key-range.ts';

export class CoveredRows {
  readonly definition: IndexDefinition;
  readonly type: RowType;
  /** The tag of the elements that are fields. */
  readonly tag: number;
  /** Escaped as in head keys, and ascending. None begins with another. */
  readonly prefixes: readonly Uint8Array[];
  /** The element key of each hash field on which a document depends. */
  readonly fields: ReadonlyMap<ByteText, Uint8Array>;

  constructor(definition: IndexDefinition) {
    this.definition = definition;
    this.type = (definition.builtIn?.type ?? (definition.on === 'hash' ? rowType.HASH : rowType.JSON)) as RowType;
    this.tag = definition.builtIn?.tag ?? ELEMENT;
    this.prefixes = outermost(definition.prefixes).map(escapedPrefix);
    this.fields = new Map(definition.on === 'hash' ? fieldsRead(definition).map((name) => [name, fieldKey(name)]) : []);
  }

  /** Whether the key of the row head[0, length) has one of the prefixes. */
  covers(head: Bytes, length: number): boolean {
    for (const prefix of this.prefixes) if (hasPrefix(head, length, prefix)) return true;
    return false;
  }
}

const known = new WeakMap<IndexDefinition, CoveredRows>();

export function coveredRowsOf(definition: IndexDefinition): CoveredRows {
  let rows = known.get(definition);
  if (rows === undefined) known.set(definition, (rows = new CoveredRows(definition)));
  return rows;
}
