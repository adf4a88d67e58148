/** Where a compaction cuts its tables, and how many file numbers it may need. */

import { bytesWithValues } from '../table/format.ts';
import { compactionNumbers, type CompactJob } from './compaction.ts';
import { FLUSH_TABLE_BYTES } from './flush.ts';
import { type Choice, type PickerOptions, tableBytesOf } from './picker.ts';
import { BLOB_FILE_BYTES } from './table-output.ts';

/** A table is closed before it overlaps more than so many tables two levels down. */
const GRANDPARENT_TABLES = 10;

export function outputSizesOf(
  choice: Choice,
  picker: PickerOptions,
): Pick<CompactJob, 'tableBytes' | 'grandparentBytes' | 'numbers'> {
  const inputBytes = choice.runs.flat().reduce((sum, table) => sum + table.bytes, 0);
  // A full table that is rewritten alone may grow a little, and would then leave a tiny second one.
  const slack = choice.reason === 'blob-files' ? 2 : 1;
  const tableBytes = choice.outputLevel === 0 ? FLUSH_TABLE_BYTES : slack * tableBytesOf(choice.outputLevel, picker);
  const valueBytes = choice.runs.flat().reduce((sum, table) => sum + bytesWithValues(table), 0);
  const numbers =
    compactionNumbers(inputBytes, tableBytes, choice.grandparents.length) + Math.floor(valueBytes / BLOB_FILE_BYTES);
  return { tableBytes, grandparentBytes: GRANDPARENT_TABLES * tableBytesOf(choice.outputLevel, picker), numbers };
}
