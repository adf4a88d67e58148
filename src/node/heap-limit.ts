/** How much the heap of this process can hold. */

import { YOUNG_BYTES } from '../util/budget.ts';

/**
 * V8's limit includes the young generation, which is four times as large in Node.js 24 as in 20, and does not shrink with
 * `--max-old-space-size`. The result includes only as much of it as the budget subtracts. `options` are those of Node.js,
 * of which the last one wins.
 */
export function heapLimitOf(v8LimitBytes: number, options: readonly string[]): number {
  const given = [...options.join(' ').matchAll(/--max[-_]old[-_]space[-_]size[= ]"?(\d+)/g)].at(-1);
  const oldBytes = Number(given?.[1] ?? 0) * 2 ** 20;
  return oldBytes === 0 ? v8LimitBytes : Math.min(v8LimitBytes, oldBytes + YOUNG_BYTES);
}
