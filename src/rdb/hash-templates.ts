/**
 * Hashes that share their field names through a template, since Redis 8.10. They are read as ordinary hashes.
 *
 * ```
 * opcode 242   a template, before the keys of a file: length id | length count | strings
 * 30           string: listpack of the template's id and the values
 * 32           length id of the template | a string for each value
 * 29, 31       in payloads: the fields, then as 30, or a string for each value
 * fields       length 0 | string: listpack      or      length 1 | length count | strings
 * ```
 */

import { DamagedError } from '../util/byte-cursor.ts';
import { copyOf, latin1 } from '../util/bytes.ts';
import { readListpack } from './listpack.ts';
import type { RdbReader } from './reader.ts';

export const TEMPLATE_OPCODE = 242;

const PACKED = 29;
const PACKED_BY_ID = 30;
const STRINGS = 31;
const STRINGS_BY_ID = 32;

const PACKED_FIELDS = 0;
const STRING_FIELDS = 1;

/** The field names of each template of a file, by its id. */
export type HashTemplates = Map<number, readonly Uint8Array[]>;

export function isTemplateForm(form: number): boolean {
  return form >= PACKED && form <= STRINGS_BY_ID;
}

/** Reads what follows the opcode. Throws `DamagedError`. */
export function readTemplate(from: RdbReader, templates: HashTemplates): void {
  const id = from.length();
  const fields = checked(strings(from, from.count())).map((field) => copyOf(field));
  if (templates.has(id)) throw new DamagedError(`the hash template ${id} is defined twice`);
  templates.set(id, fields);
}

/** Returns the fields and values, alternating. Requires: `isTemplateForm(form)`. Throws `DamagedError`. */
export function readTemplateHash(form: number, from: RdbReader, templates: HashTemplates | undefined): Uint8Array[] {
  const fieldsOf = (id: number): readonly Uint8Array[] => {
    const fields = templates?.get(id);
    if (fields === undefined) throw new DamagedError(`a hash refers to the unknown template ${id}`);
    return fields;
  };
  if (form === STRINGS || form === STRINGS_BY_ID) {
    const fields = form === STRINGS ? ownFields(from) : fieldsOf(from.length());
    return paired(fields, strings(from, fields.length));
  }
  const own = form === PACKED_BY_ID ? undefined : ownFields(from);
  const items = readListpack(from.string());
  const [id] = items;
  if (id === undefined) throw new DamagedError('a hash lacks the id of its template');
  return paired(own ?? fieldsOf(Number(latin1(id))), items.slice(1));
}

function ownFields(from: RdbReader): Uint8Array[] {
  const encoding = from.length();
  if (encoding === PACKED_FIELDS) return checked(readListpack(from.string()));
  if (encoding !== STRING_FIELDS) throw new DamagedError('the fields of a hash have an unknown encoding');
  return checked(strings(from, from.count()));
}

/** Redis rejects such templates too. Their hashes would be skipped as empty, or would lose a value. */
function checked(fields: Uint8Array[]): Uint8Array[] {
  if (fields.length === 0) throw new DamagedError('a hash template has no fields');
  if (new Set(fields.map((field) => latin1(field))).size < fields.length) {
    throw new DamagedError('a hash template has the same field twice');
  }
  return fields;
}

function strings(from: RdbReader, length: number): Uint8Array[] {
  return Array.from({ length }, () => from.string());
}

function paired(fields: readonly Uint8Array[], values: readonly Uint8Array[]): Uint8Array[] {
  if (fields.length !== values.length) throw new DamagedError('a hash does not have the fields of its template');
  return fields.flatMap((field, i) => [field, values[i] as Uint8Array]);
}
