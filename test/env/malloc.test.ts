/** A node's malloc gives back what a burst has left at the end of an arena. */

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { linux } from '../../src/env/linux.ts';

const MIB = 2 ** 20;
const BURST_MIB = 40;

type Call = (...args: number[]) => number;

const report = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
const skip = (linux() === undefined || report.header.glibcVersionRuntime === undefined) && 'it needs glibc and koffi';

test('the memory of a burst returns without a trim, also after a large block was freed', { skip }, () => {
  const koffi = createRequire(import.meta.url)('koffi') as { load(path: null): { func(prototype: string): Call } };
  const libc = koffi.load(null);
  const malloc = libc.func('intptr_t malloc(size_t)');
  const memset = libc.func('void memset(intptr_t, int, size_t)');
  const free = libc.func('void free(intptr_t)');
  // This raises glibc's own limit to 60 MiB.
  free(malloc(30 * MIB));
  linux()?.limitArenaSlack();

  const blocks = Array.from({ length: BURST_MIB }, () => malloc(MIB));
  for (const block of blocks) memset(block, 1, MIB);
  const peakBytes = process.memoryUsage.rss();
  for (const block of blocks) free(block);
  const returnedMib = (peakBytes - process.memoryUsage.rss()) / MIB;
  assert.ok(returnedMib > BURST_MIB / 2, `only ${returnedMib} MiB have returned`);
});
