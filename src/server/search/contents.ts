/** Reads what FT.SEARCH shows of a key. Everything here may throw `Miss`, and returns copies. */

import { HashFields } from '../../commands/collections/hash-fields.ts';
import { memberKey, memberOf } from '../../commands/collections/member-key.ts';
import { parseJson } from '../../json/parse.ts';
import { compilePath, type JsonPath } from '../../json/path.ts';
import { select } from '../../json/select.ts';
import { serializeJson } from '../../json/serialize.ts';
import { isNumber, type Json } from '../../json/value.ts';
import { eachStep } from '../../keyspace/cells/elements.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { type ByteText, decodeText, encodeText } from '../../search/byte-text.ts';
import { attributeNamed, type IndexDefinition } from '../../search/definition.ts';
import type { DocumentSource } from '../../search/read-document.ts';
import type { Returned } from '../../search/request-parser.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';

/** The value is null where a JSON document has null. */
export interface Content extends Returned {
  readonly value: ByteText | null;
}

/** From this dialect on, a JSON path yields an array of all its matches, instead of the first one. */
const ARRAY_DIALECT = 3;

const ROOT = '$';

/** The reader of one query. */
export class ContentReader {
  private readonly definition: IndexDefinition;
  private readonly showsArrays: boolean;
  private readonly paths = new Map<ByteText, JsonPath>();
  private readonly places: ReadonlyMap<ByteText, number>;

  constructor(definition: IndexDefinition, dialect: number) {
    this.places = new Map(definition.attributes.map(({ identifier }, place) => [identifier, place]));
    this.definition = definition;
    this.showsArrays = dialect >= ARRAY_DIALECT;
  }

  sourceOf(view: View, row: Row): DocumentSource {
    if (this.definition.on === 'json') return { on: 'json', root: parseJson(view.string(row)) };
    const fields = new HashFields(view.elements(row), view.expiryMs);
    return { on: 'hash', field: (name) => fields.get(memberKey(bytesOf(name))) };
  }

  /** A JSON document, or the fields of a hash. As in Redis, those that hold its score, language and payload are hidden. */
  whole(view: View, row: Row): Content[] {
    const { on, attributes, scoreField, languageField, payloadField } = this.definition;
    if (on === 'json') return [{ source: ROOT, name: ROOT, value: this.rootText(view, row) }];
    const contents: Content[] = [];
    eachStep(new HashFields(view.elements(row), view.expiryMs).walk({}), (key, value) => {
      const name = latin1(memberOf(key));
      if (name === scoreField || name === languageField || name === payloadField) return;
      contents.push({ source: name, name, value: latin1(value) });
    });
    // A hash does not remember the order in which its fields were written, but applications mostly use that of the schema.
    const placeOf = ({ name }: Content): number => this.places.get(name) ?? attributes.length;
    return contents.sort((a, b) => placeOf(a) - placeOf(b));
  }

  /** Omits what the key does not have. */
  some(view: View, row: Row, returned: readonly Returned[]): Content[] {
    const { on, attributes } = this.definition;
    const contents: Content[] = [];
    let document: DocumentSource | undefined;
    for (const { source, name } of returned) {
      const attribute = attributes[attributeNamed(this.definition, source)];
      const identifier = attribute?.identifier ?? source;
      if (on === 'json' && attribute === undefined && !source.startsWith(ROOT)) continue;
      const isRoot = on === 'json' && identifier === ROOT;
      const value = isRoot ? this.rootText(view, row) : this.at((document ??= this.sourceOf(view, row)), identifier);
      if (value !== undefined) contents.push({ source, name, value });
    }
    return contents;
  }

  /** The value of a hash field, or at a JSON path. */
  at(document: DocumentSource, identifier: ByteText): ByteText | null | undefined {
    if (document.on === 'hash') {
      const bytes = document.field(identifier);
      return bytes && latin1(bytes);
    }
    let path = this.paths.get(identifier);
    if (path === undefined) this.paths.set(identifier, (path = compilePath(decodeText(identifier))));
    const values = select(document.root, path);
    const [first] = values;
    if (first === undefined) return undefined;
    return this.showsArrays ? encodeText(serializeJson(values)) : textOfJson(first);
  }

  /** A document is stored as compact JSON text, so it need not be parsed. */
  private rootText(view: View, row: Row): ByteText {
    const text = latin1(view.string(row));
    return this.showsArrays ? `[${text}]` : text;
  }
}

function textOfJson(value: Json): ByteText | null {
  if (value === null) return null;
  if (typeof value === 'boolean') return value ? '1' : '0';
  return encodeText(typeof value === 'string' || isNumber(value) ? String(value) : serializeJson(value));
}
