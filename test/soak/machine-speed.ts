/**
 * The speed of a shared machine can halve for many minutes without any stolen time. Work that never changes shows that, and so
 * tells a slower machine from a slower product.
 */

import { times } from '../bench/patterns/pattern.ts';

/** Like a node's work, parsing this allocates and branches. It takes a few milliseconds, for which the clients wait. */
const DOCUMENT = JSON.stringify(times(2_000, (i) => ({ key: `key:${i}`, fields: [i, i / 7, `value:${i}`] })));

/** Processor time leaves out the waits for a core, which the nodes could cause. */
export function fixedWorkUs(): number {
  const before = process.cpuUsage();
  JSON.parse(DOCUMENT);
  const { user, system } = process.cpuUsage(before);
  return user + system;
}
