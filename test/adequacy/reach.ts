/** Finds the test files that run given places of the code, from the counts that the suite `coverage` has left. */

import { readdirSync, readFileSync } from 'node:fs';
import type { Profiler } from 'node:inspector';
import { basename } from 'node:path';
import { COUNTS } from './measured.ts';

export interface Place {
  /** Relative to dist/. */
  readonly file: string;
  readonly start: number;
}

export interface Reaching {
  readonly step: string;
  /** How long it took while it was counted. */
  readonly seconds: number;
}

/** A test file that is named after the source is probably about it. */
const NAMESAKE_WEIGHT = 10;

function countAt({ functions }: Profiler.ScriptCoverage, offset: number): number {
  const around = functions
    .flatMap(({ ranges }) => ranges)
    .filter((range) => range.startOffset <= offset && offset < range.endOffset);
  return around.sort((a, b) => b.startOffset - a.startOffset || a.endOffset - b.endOffset)[0]?.count ?? 0;
}

/** Returns the files for each place. Those come first that run it often in a short time. */
export function reachOf(places: readonly Place[]): Reaching[][] {
  const seconds = new Map<string, number>();
  const counted = places.map((place) => ({ ...place, counts: new Map<string, number>() }));
  for (const name of readdirSync(COUNTS)) {
    const run = JSON.parse(readFileSync(COUNTS + name, 'utf8')) as Reaching & { result: Profiler.ScriptCoverage[] };
    seconds.set(run.step, Math.max(seconds.get(run.step) ?? 0, run.seconds));
    for (const { file, start, counts } of run.step === '' ? [] : counted) {
      const script = run.result.find(({ url }) => url.endsWith(`/dist/${file}`));
      const count = script === undefined ? 0 : countAt(script, start);
      if (count > 0) counts.set(run.step, (counts.get(run.step) ?? 0) + count);
    }
  }
  return counted.map(({ file, counts }) => {
    const steps = [...counts].map(([step, count]) => ({ step, count, seconds: seconds.get(step) as number }));
    const promise = (each: (typeof steps)[number]): number =>
      (Math.log(1 + each.count) ** 2 * (each.step.includes(basename(file, '.js')) ? NAMESAKE_WEIGHT : 1)) /
      each.seconds;
    return steps.sort((a, b) => promise(b) - promise(a));
  });
}
