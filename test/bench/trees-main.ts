/**
 * The program, with a stopwatch around the upkeep of its hash trees, and another around nothing: what a stopwatch costs itself.
 * Each SIGUSR2 prints `trees: WRITES MICROSECONDS` since the last one.
 */

import { HashTrees } from '../../src/repl/replica/hash-trees.ts';

/** What takes longer was interrupted by another process. */
const MAX_MS = 0.1;

const { prototype } = HashTrees;
const keep = Object.getOwnPropertyDescriptor(prototype, 'wrote')?.value as HashTrees['wrote'];
const sum = { writes: 0, ms: 0 };

prototype.wrote = function (key, start, end, before, after): void {
  // The first reading finds the clock's own code cold.
  performance.now();
  const emptyMs = performance.now();
  const startMs = performance.now();
  keep.call(this, key, start, end, before, after);
  const endMs = performance.now();
  if (endMs - emptyMs > MAX_MS) return;
  sum.writes++;
  sum.ms += endMs - startMs - (startMs - emptyMs);
};

process.on('SIGUSR2', () => {
  console.error(`trees: ${sum.writes} ${sum.ms * 1000}`);
  sum.writes = sum.ms = 0;
});

await import('../../src/cli/program.ts');
