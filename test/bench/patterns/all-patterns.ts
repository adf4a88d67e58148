/** The patterns, in the order in which they run. */

import { refuse } from '../../support/command-line.ts';
import { IDIOMS } from './idioms.ts';
import { LIBRARIES } from './libraries.ts';
import type { Pattern } from './pattern.ts';

export const PATTERNS: ReadonlyMap<string, Pattern> = new Map(Object.entries({ ...IDIOMS, ...LIBRARIES }));

/** Returns the patterns that the value of `--only` names, or all without one. */
export function chosenPatterns(only: string | undefined): [string, Pattern][] {
  const names = only?.split(',') ?? [...PATTERNS.keys()];
  for (const name of names) if (!PATTERNS.has(name)) refuse(`there is no pattern ${name}`);
  return [...PATTERNS].filter(([name]) => names.includes(name));
}
