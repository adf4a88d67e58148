/** Visits every state of the model of claims, and judges the runs that end. */

import { firstState, normalised, type Operation, type Setup, type State, stepsOf } from './claims-model.ts';

export interface Searched {
  readonly states: number;
  /** The number of final states in which no operation at `quorum` has failed. */
  readonly successes: number;
  readonly violation?: string;
}

/** An operation with the value that it has returned, or null if it may take effect at any time or never. */
interface Answered extends Operation {
  readonly result: string | null;
}

export function search(setup: Setup): Searched {
  const steps = stepsOf(setup);
  const seen = new Set([JSON.stringify(firstState(setup))]);
  let successes = 0;
  for (const text of seen) {
    let state = JSON.parse(text) as State;
    let isFinal = true;
    for (const step of steps) {
      if (!step(state)) continue;
      isFinal = false;
      seen.add(JSON.stringify(normalised(setup, state)));
      state = JSON.parse(text) as State;
    }
    if (!isFinal) continue;
    const violation = violationIn(setup, state);
    if (violation !== undefined) return { states: seen.size, successes, violation: `${violation}: ${text}` };
    if (state.actors.every(({ results }, i) => setup.actors[i]?.style === 'eventual' || !results.includes(null)))
      successes++;
  }
  return { states: seen.size, successes };
}

function violationIn({ actors }: Setup, state: State): string | undefined {
  if (state.actors.some(({ phase }) => phase !== 'done')) return 'deadlock';
  const lines = actors.flatMap(({ operations }, id) => {
    const all = operations.map((each, i) => ({ ...each, result: state.actors[id]?.results[i] ?? null }));
    const failed = all.filter(({ result, writes }) => result === null && writes !== undefined);
    return [all.filter(({ result }) => result !== null), ...failed.map((each) => [each])];
  });
  return hasOrder(lines, ['', '']) ? lostWrite(actors, state) : 'no order explains the replies';
}

/** Whether the lines can be merged into one sequence in which each operation returns the latest value. */
function hasOrder(lines: readonly (readonly Answered[])[], values: readonly string[]): boolean {
  if (lines.every(({ length }) => length === 0)) return true;
  return lines.some(([next, ...rest], i) => {
    if (next === undefined || (next.result !== null && next.result !== values[next.key])) return false;
    return hasOrder(lines.with(i, rest), values.with(next.key, next.writes ?? (values[next.key] as string)));
  });
}

/** A later proposer adopts the highest version. So a version above an acknowledged write must be built on that write. */
function lostWrite(actors: Setup['actors'], { cells, actors: progress }: State): string | undefined {
  const isLost = ({ key, writes }: Operation, id: number): boolean =>
    writes !== undefined &&
    cells.some((copies) => {
      const { version = 0, builtOn } = copies[key] ?? {};
      return version > id + 1 && builtOn !== undefined && builtOn < id + 1;
    });
  const hasLost = actors.some(({ operations }, id) =>
    operations.some((each, i) => progress[id]?.results[i] !== null && isLost(each, id)),
  );
  return hasLost ? 'an acknowledged write is lost' : undefined;
}
