/** Reads the document of a row as a view sees it, with the view's staged changes. */

import { parseJson } from '../../json/parse.ts';
import type { IndexDefinition } from '../../search/definition.ts';
import { type Document, IndexingFailure } from '../../search/document.ts';
import { readDocument } from '../../search/read-document.ts';
import { ELEMENT } from '../cells/elements.ts';
import { earliestDeadline, fieldDeadline } from '../rows/field-deadlines.ts';
import type { Row } from '../rows/row.ts';
import type { View } from '../rows/view.ts';
import { coveredRowsOf, keyText } from './covered-rows.ts';

/** Returns undefined if the row is not in the index, for whatever reason. Throws `Miss`. */
export function documentOf(view: View, row: Row, definition: IndexDefinition): Document | undefined {
  const rows = coveredRowsOf(definition);
  if (!row.live || row.type !== rows.type || !rows.covers(row.head, row.headLength)) return undefined;
  const field = (name: string): Uint8Array | undefined => {
    const elements = view.elements(row);
    const key = rows.fields.get(name) as Uint8Array;
    const deadlineMs = earliestDeadline(elements.meta) === 0 ? 0 : fieldDeadline(elements, key);
    return deadlineMs !== 0 && deadlineMs <= view.expiryMs ? undefined : elements.get(ELEMENT, key);
  };
  const key = (): string => keyText(row.head, row.headLength);
  const read = readDocument(
    definition,
    definition.on === 'hash' ? { on: 'hash', field, key } : { on: 'json', root: parseJson(view.string(row)), key },
  );
  return read instanceof IndexingFailure ? undefined : read;
}
