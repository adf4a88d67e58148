/** Which steps the words of a command line choose. */

import { LAST_RELEASE } from '../released/release.ts';
import { changedAndShare, deeperSteps, fixedSteps } from './ci.ts';
import { inRunningOrder, usualSeconds } from './durations.ts';
import { type History, readHistory } from './history.ts';
import { ROOT, type Step, testFiles, testStep } from './steps.ts';
import { QUICK_WITH_IO_THREADS, SUITES } from './suites.ts';

/** `npm test` runs these files although they are slow. They start first, and the fast files run beside them. */
const ALWAYS_QUICK = [
  'test/tour/tour.test',
  'test/house-rules.test',
  'test/house-rules-wiring.test',
  'test/call-spreads.test',
  'test/check/names.test',
  'test/docs/commands.test',
  'test/engine/engine.test',
  'test/cluster/bus.test',
  'test/env/accepted.test',
  'test/cli/io-threads.test',
  'test/sim/sim.test',
  'test/sim/node/one-member.test',
  'test/sim/node/older-copy.test',
];

/** What `npm test` runs. A file of simulated nodes is slow even if it has no duration yet. */
export function quickTests(): Step[] {
  const isFast = (step: Step): boolean =>
    usualSeconds(step) === 0 && step.lane !== 'simulated' && !ALWAYS_QUICK.includes(step.name);
  return [...ALWAYS_QUICK.map((file) => testStep(file)), ...QUICK_WITH_IO_THREADS, ...shortTests('').filter(isFast)];
}

/** The test files whose path contains `text`, without their long tests. */
export function shortTests(text: string): Step[] {
  const files = testFiles().filter((file) => `${file}.ts`.includes(text));
  return inRunningOrder(files.map((file) => testStep(file)));
}

/** The changed files and the commit's share, among those that no earlier part of `.ci/run` has. */
function changedSteps(history: History): Step[] {
  const taken = new Set([...quickTests(), ...fixedSteps(), ...deeperSteps(history)].map(({ name }) => name));
  const others = shortTests('').filter(({ name }) => !taken.has(name));
  return changedAndShare(others, history);
}

/** Returns the steps of a set that the help names, or of a suite. Any other name chooses the steps whose names contain it. */
export function stepsOf(name: string, history = (): History => readHistory(ROOT, LAST_RELEASE)): Step[] {
  if (name === 'ci') return fixedSteps();
  if (name === 'deeper') return deeperSteps(history());
  if (name === 'changed') return changedSteps(history());
  if (name === 'quick') return [...stepsOf('lint'), ...quickTests()];
  if (name === 'short') return shortTests('');
  const suite = SUITES[name];
  if (suite !== undefined) return inRunningOrder(suite.steps());
  const all = inRunningOrder(Object.values(SUITES).flatMap((each) => each.steps()));
  return name === 'full' ? all : all.filter((step) => step.name.includes(name));
}
