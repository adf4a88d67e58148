/** Reads what FT.SEARCH shows of a key. Everything here may throw `Miss`, and returns copies. */

import { HashFields } from '../../commands/collections/hash-fields.ts';
import { memberOf } from '../../commands/collections/member-key.ts';
import { compilePath, type JsonPath } from '../../json/path.ts';
import { select } from '../../json/select.ts';
import { serializeJson } from '../../json/serialize.ts';
import { isNumber, type Json } from '../../json/value.ts';
import { eachStep } from '../../keyspace/cells/elements.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { type ByteText, decodeText } from '../../util/byte-text.ts';
import { attributeNamed, type IndexDefinition } from '../query/definition.ts';
import { type DocumentSource, textOfField } from '../query/read-document.ts';
import type { Returned } from '../query/request-parser.ts';
import { latin1 } from '../../util/bytes.ts';
import { type DocumentTask, sourceOf } from '../index/document-job.ts';
import { budget, work } from '../../util/budget.ts';

/** The value is null where a JSON document has null. */
export interface Content extends Returned {
  readonly value: ByteText | null;
}

/** From this dialect on, a JSON path yields an array of all its matches, instead of the first one. */
const ARRAY_DIALECT = 3;

const ROOT = '$';

/** The work to read one field of a hash and to put it in its place. */
const FIELD_COST = 500;

interface ReturnedSettings {
  readonly dialect: number;
  readonly returned: readonly Returned[];
}

/** Reads the attributes, hash fields or JSON paths that RETURN names. Omits what the key does not have. */
export function returnedTask(definition: IndexDefinition, settings: ReturnedSettings): DocumentTask<Content[]> {
  const { on, attributes } = definition;
  const showsArrays = settings.dialect >= ARRAY_DIALECT;
  const wanted = settings.returned.flatMap(({ source, name }) => {
    const attribute = attributes[attributeNamed(definition, source)];
    if (on === 'json' && attribute === undefined && !source.startsWith(ROOT)) return [];
    return [{ source, name, identifier: attribute?.identifier ?? source, path: undefined as JsonPath | undefined }];
  });
  const valueAt = (document: DocumentSource, each: (typeof wanted)[number]): ByteText | null | undefined => {
    if (document.on === 'hash') {
      const bytes = document.field(each.identifier);
      return bytes && textOfField(bytes);
    }
    const values = select(document.root, (each.path ??= compilePath(decodeText(each.identifier))));
    const [first] = values;
    if (first === undefined) return undefined;
    return showsArrays ? ownText(serializeJson(values)) : textOfJson(first);
  };
  return {
    definition,
    name: 'returned',
    settings,
    ...(on === 'hash' && { fields: wanted.map(({ identifier }) => identifier) }),
    run(stored) {
      const contents: Content[] = [];
      let document: DocumentSource | undefined;
      for (const each of wanted) {
        const isRoot = on === 'json' && each.identifier === ROOT;
        const value = isRoot
          ? rootText(stored.text(), showsArrays)
          : valueAt((document ??= sourceOf(definition, stored)), each);
        if (value !== undefined) contents.push({ source: each.source, name: each.name, value });
      }
      return contents;
    },
  };
}

/** Reads whole keys for one query. */
export class ContentReader {
  private readonly definition: IndexDefinition;
  private readonly showsArrays: boolean;
  private readonly places: ReadonlyMap<ByteText, number>;

  constructor(definition: IndexDefinition, dialect: number) {
    this.places = new Map(definition.attributes.map(({ identifier }, place) => [identifier, place]));
    this.definition = definition;
    this.showsArrays = dialect >= ARRAY_DIALECT;
  }

  /** A JSON document, or the fields of a hash. As in Redis, those that hold its score, language and payload are hidden. */
  whole(view: View, row: Row): Content[] {
    if (this.definition.on === 'json')
      return [{ source: ROOT, name: ROOT, value: rootText(view.string(row), this.showsArrays) }];
    return budget.within(work.REQUEST, row, () => this.fieldsOf(view, row));
  }

  private fieldsOf(view: View, row: Row): Content[] {
    const { attributes, scoreField, languageField, payloadField } = this.definition;
    const contents: Content[] = [];
    eachStep(new HashFields(view.elements(row), view.expiryMs).walk({}), (key, value) => {
      const name = latin1(memberOf(key));
      if (name === scoreField || name === languageField || name === payloadField) return;
      contents.push({ source: name, name, value: textOfField(value) });
      budget.spend(FIELD_COST);
    });
    // A hash does not remember the order in which its fields were written, but applications mostly use that of the schema.
    const placeOf = ({ name }: Content): number => this.places.get(name) ?? attributes.length;
    return contents.sort((a, b) => placeOf(a) - placeOf(b));
  }
}

/** A document is stored as compact JSON text, so it need not be parsed. */
function rootText(stored: Uint8Array, showsArrays: boolean): ByteText {
  const text = textOfField(stored);
  return showsArrays ? `[${text}]` : text;
}

/** The copy keeps a short string from holding on to the text of its whole document. */
function ownText(text: string): ByteText {
  return textOfField(Buffer.from(text));
}

function textOfJson(value: Json): ByteText | null {
  if (value === null) return null;
  if (typeof value === 'boolean') return value ? '1' : '0';
  return ownText(typeof value === 'string' || isNumber(value) ? String(value) : serializeJson(value));
}
