/**
 * What `.ci/run` runs besides `npm test`: a fixed set of steps that must pass, deeper steps that only a slow machine has no
 * time for, and other test files while there is time.
 */

import { LAST_RELEASE } from '../released/release.ts';
import { usualSeconds } from './durations.ts';
import type { History } from './history.ts';
import { programStep, type Step, testStep } from './steps.ts';
import { COMPAT_ON_THREE_NODES, COMPAT_UNDER_A_LEASE } from './suites.ts';

/** The simulations of batches, leases, hedging and one failure. */
const PROTOCOLS = [
  ['one-failure', 'batches', 'batch-faults', 'pipelines', 'shared-claims', 'silent-replica'],
  ['journal', 'journal-flush', 'wide-journal', 'lease-opening', 'relay'],
  ['hedging', 'late-node', 'unchosen-deltas'],
].flat();

function inProtocol(comparison: Step, protocol: 2 | 3): Step {
  const env = { ...comparison.env, KVORUM_COMPAT_PROTOCOL: String(protocol) };
  return { ...comparison, name: `${comparison.name}, RESP${protocol}`, env };
}

/** The steps that run on every commit. They must fit a machine that is twice as slow as usual. */
const FIXED: readonly Step[] = [
  testStep('redis-compat-tests/compat.test'),
  inProtocol(COMPAT_ON_THREE_NODES, 2),
  inProtocol(COMPAT_UNDER_A_LEASE, 3),
  testStep('test/access/walk.test'),
  testStep('test/docs/references.test'),
  testStep('test/sim/node/combined.test'),
  testStep('test/sim/effects/same-effects.test'),
  programStep('simulated', 'test/sim/cost/patterns-main'),
  ...PROTOCOLS.map((name) => testStep(`test/sim/node/${name}.test`)),
  testStep('test/nemesis/nemesis.test'),
  programStep('alone', `test/released/main --release ${LAST_RELEASE} --rounds 1 --untimed`, 'git history'),
  programStep('alone', 'test/soak/main --minutes 3 --seed 1 --no-upgrade', 'network namespaces', 'tar'),
];

/** The other protocol of each comparison on three nodes, and the longest simulations. */
const DEEPER: readonly Step[] = [
  inProtocol(COMPAT_ON_THREE_NODES, 3),
  inProtocol(COMPAT_UNDER_A_LEASE, 2),
  programStep('simulated', 'test/sim/cost/main'),
  testStep('test/sim/node/lease-failures.test'),
  testStep('test/sim/node/moving-leases.test'),
  testStep('test/sim/archive/archive.test'),
];

/** Each of these runs as many seeds of the commit as its test file runs from seed 1. */
const SEEDED = [
  'test/sim/main --combined --slots 64 --seeds 10',
  'test/sim/main --combined --one-failure --slots 64 --seeds 6',
  'test/sim/archive/main --seeds 4',
];

/** The seeds of a commit lie above those that the suites and the manual use. */
const LOWEST_COMMIT_SEED = 1_000_000_000;

/** So many successive commits have every test file in their shares. */
export const SHARES = 24;

export function fixedSteps(): Step[] {
  return FIXED.map((step) => ({ ...step, isRequired: true }));
}

/**
 * The seeds are in the names of their steps, so the report shows them. Each commit begins with another step, so that a slow
 * machine does not always leave out the same ones.
 */
export function deeperSteps({ commit, count }: History): Step[] {
  const seed = LOWEST_COMMIT_SEED + Number.parseInt(commit.slice(0, 7), 16);
  const steps = [...DEEPER, ...SEEDED.map((line) => programStep('simulated', `${line} --seed ${seed}`))];
  const first = count % steps.length;
  return [...steps.slice(first), ...steps.slice(0, first)];
}

/**
 * Chooses among test files those that have changed since the last release, newest first, and the commit's share. The two
 * lists take turns, so that many changes do not keep the other files from ever running.
 */
export function changedAndShare(files: readonly Step[], history: History): Step[] {
  const byPath = new Map(files.map((step) => [`${step.name}.ts`, step]));
  const changed = history.changed.flatMap((path) => byPath.get(path) ?? []);
  const share = shareOf(files, history.count);
  const inTurns = changed.flatMap((step, i) => [step, ...share.slice(i, i + 1)]);
  return [...new Set([...inTurns, ...share])];
}

/** Deals the steps out like cards, from the longest down, so that all shares take about the same time. */
function shareOf(steps: readonly Step[], turn: number): Step[] {
  return steps
    .toSorted((a, b) => usualSeconds(b) - usualSeconds(a) || (a.name < b.name ? -1 : 1))
    .filter((_, i) => i % SHARES === turn % SHARES);
}
