/**
 * How long the steps of `full` usually take on two cores. The durations order the steps, and keep slow files out of
 * `npm test`. They only need to be roughly right, and `npm run check -- … --save-durations` updates them.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { ROOT, type Step } from './steps.ts';

const FILE = `${ROOT}test/check/durations.json`;

/** Shorter steps are not listed, and count as taking no time. So does a new step. */
const MIN_LISTED_SECONDS = 3;

/** If a step of this length started last, the other core would be idle for long. */
const LONG_SECONDS = 60;

const durations = JSON.parse(readFileSync(FILE, 'utf8')) as Readonly<Record<string, number>>;

export function usualSeconds({ name }: Step): number {
  return durations[name] ?? 0;
}

/** Short steps come first, so that failures show early. The long ones follow from the longest down, so that they end together. */
export function inRunningOrder(steps: readonly Step[]): Step[] {
  const sorted = steps.toSorted((a, b) => usualSeconds(a) - usualSeconds(b));
  const isLong = (step: Step): boolean => usualSeconds(step) >= LONG_SECONDS;
  return [...sorted.filter((step) => !isLong(step)), ...sorted.filter(isLong).reverse()];
}

/** Steps without a measurement keep their duration, and steps that are not among `all` are dropped. */
export function saveDurations(all: readonly Step[], measured: (step: Step) => number | undefined): void {
  const entries = [...new Map(all.map((step) => [step.name, Math.round(measured(step) ?? usualSeconds(step))]))]
    .filter(([, seconds]) => seconds >= MIN_LISTED_SECONDS)
    .sort(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(FILE, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}
