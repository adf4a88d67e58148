/** Reads the document of a row as a view sees it, with the view's staged changes. */

import type { ByteText } from '../../util/byte-text.ts';
import { fieldKey } from '../../keyspace/cells/scattered-key.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { earliestDeadline, fieldDeadline } from '../../keyspace/rows/field-deadlines.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { coveredRowsOf } from './covered-rows.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import { type DocumentTask, runTask } from './document-job.ts';

/** Runs a task on the row's value. Returns undefined if the index does not cover the row. Throws as `runTask` does. */
export function inspectRow<T>(view: View, row: Row, task: DocumentTask<T>): T | undefined {
  const rows = coveredRowsOf(task.definition);
  if (!row.live || row.type !== rows.type || !rows.covers(row.head, row.headLength)) return undefined;
  return runTask(task, {
    stamp: row.dirty ? undefined : row.before.modifiedStamp,
    key: () => keyText(row.head, row.headLength),
    text: () => view.string(row),
    field(name: ByteText) {
      const elements = view.elements(row);
      const key = rows.fields.get(name) ?? fieldKey(name);
      const deadlineMs =
        rows.type !== rowType.HASH || earliestDeadline(elements.meta) === 0 ? 0 : fieldDeadline(elements, key);
      return deadlineMs !== 0 && deadlineMs <= view.expiryMs ? undefined : elements.get(rows.tag, key);
    },
  });
}

/** When the key was last written. A staged write is later than all others. */
export function stampOf(row: Row): number {
  return row.dirty ? Number.MAX_SAFE_INTEGER : row.before.modifiedStamp;
}
