/** What `.ci/run` must pass besides `npm test`: a fixed set of steps, and one share of the other test files. */

import { LAST_RELEASE } from '../released/release.ts';
import { usualSeconds } from './durations.ts';
import { programStep, type Step, testStep } from './steps.ts';
import { COMPAT_ON_THREE_NODES } from './suites.ts';

/** The simulations of batches, leases, hedging and one failure. */
const PROTOCOLS = [
  ['batches', 'batch-faults', 'pipelines', 'shared-claims', 'silent-replica'],
  ['journal', 'journal-flush', 'wide-journal', 'lease-failures', 'lease-opening', 'moving-leases', 'relay'],
  ['hedging', 'late-node', 'one-failure', 'unchosen-deltas'],
].flat();

/** The steps that run on every commit. */
const FIXED: readonly Step[] = [
  testStep('redis-compat-tests/compat.test'),
  COMPAT_ON_THREE_NODES,
  testStep('test/access/walk.test'),
  testStep('test/docs/references.test'),
  testStep('test/sim/node/combined.test'),
  ...PROTOCOLS.map((name) => testStep(`test/sim/node/${name}.test`)),
  testStep('test/sim/archive/archive.test'),
  programStep('simulated', 'test/sim/cost/main'),
  programStep('simulated', 'test/sim/cost/patterns-main'),
  testStep('test/nemesis/nemesis.test'),
  programStep('alone', `test/released/main --release ${LAST_RELEASE} --rounds 1 --untimed`, 'git history'),
  programStep('alone', 'test/soak/main --minutes 3 --seed 1 --no-upgrade', 'network namespaces', 'tar'),
];

/** Every test file runs at least once in so many successive commits. */
export const SHARES = 24;

export function fixedSteps(): Step[] {
  return FIXED.map((step) => ({ ...step, isRequired: true }));
}

/** Deals the steps out like cards, from the longest down, so that all shares take about the same time. */
export function shareOf(steps: readonly Step[], turn: number): Step[] {
  return steps
    .toSorted((a, b) => usualSeconds(b) - usualSeconds(a) || (a.name < b.name ? -1 : 1))
    .filter((_, i) => i % SHARES === turn % SHARES);
}
