/** Is loaded into the veteran. On SIGWINCH it collects the garbage, and stores the size of the heap in the file that its URL names. */

import { renameSync, writeFileSync } from 'node:fs';
import { getHeapCodeStatistics, getHeapStatistics } from 'node:v8';
import { isMainThread } from 'node:worker_threads';

const path = new URL(import.meta.url).searchParams.get('file');

function measure(file: string): void {
  globalThis.gc?.();
  // V8 compiles and discards code for hours, as rare paths come and go.
  const code = getHeapCodeStatistics();
  const bytes = getHeapStatistics().used_heap_size - code.code_and_metadata_size - code.bytecode_and_metadata_size;
  writeFileSync(`${file}.new`, String(bytes));
  renameSync(`${file}.new`, file);
}

if (isMainThread && path !== null) process.on('SIGWINCH', () => measure(path));
