/**
 * Is loaded into the veteran. On SIGWINCH it takes a census of the heap. Its URL names two files: `file` gets the bytes of
 * the program's objects, and `types` a line with the bytes of each type.
 */

import { appendFileSync, renameSync, writeFileSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { takeCensus } from './heap-census.ts';

const { file, types } = Object.fromEntries(new URL(import.meta.url).searchParams);

async function measure(totalPath: string, typesPath: string): Promise<void> {
  const startMs = performance.now();
  const { programBytes, bytesByType } = await takeCensus();
  const tookMs = Math.round(performance.now() - startMs);
  writeFileSync(`${totalPath}.new`, String(programBytes));
  renameSync(`${totalPath}.new`, totalPath);
  const line = { at: new Date(), tookMs, ...process.memoryUsage(), ...bytesByType };
  appendFileSync(typesPath, `${JSON.stringify(line)}\n`);
}

if (isMainThread && file !== undefined && types !== undefined) process.on('SIGWINCH', () => void measure(file, types));
