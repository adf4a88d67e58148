/** About how many members an intersection, union or difference visits, given the sizes of its sets or sorted sets. */

import { minOf, sum } from '../../util/arrays.ts';

export const VISITS = {
  inter: minOf,
  union: sum,
  diff: ([first = 0]: readonly number[]): number => first,
} as const;
