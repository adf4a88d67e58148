/** Visits every state of the model of claims, and judges the runs that end. */

import { copyOf, firstState, nameOf, type Operation, type Setup, type State, stepsOf } from './claims-model.ts';
import { hasOrder } from './order.ts';

export interface Searched {
  readonly states: number;
  /** The number of final states in which no operation at `quorum` has failed. */
  readonly successes: number;
  readonly violation?: string;
}

export function search(setup: Setup): Searched {
  const steps = stepsOf(setup);
  const waiting = [firstState(setup)];
  const seen = new Set(waiting.map((state) => nameOf(setup, state)));
  let successes = 0;
  for (let before = waiting.pop(); before !== undefined; before = waiting.pop()) {
    let state = copyOf(before);
    let isFinal = true;
    for (const step of steps) {
      if (!step(state)) continue;
      isFinal = false;
      const { size } = seen;
      if (seen.add(nameOf(setup, state)).size > size) waiting.push(state);
      state = copyOf(before);
    }
    if (!isFinal) continue;
    const violation = violationIn(setup, state);
    if (violation !== undefined)
      return { states: seen.size, successes, violation: `${violation}: ${JSON.stringify(state)}` };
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
