/** The suites of `npm run check`. `full` is all of them, so a suite that is added here is never forgotten. */

import { LONG_TESTS } from '../support/long-tests.ts';
import type { Program } from '../support/programs.ts';
import { programStep, type Step, testFiles, testStep } from './steps.ts';

export interface Suite {
  readonly about: string;
  steps(): Step[];
}

const LONG = { [LONG_TESTS]: '1' };

const simulated = (line: string): Step => programStep('simulated', line);
const alone = (line: string, ...needs: readonly Program[]): Step => programStep('alone', line, ...needs);
const npm = (script: string): Step => ({ name: `npm run ${script}`, lane: 'real', command: ['npm', 'run', script] });

/** Splits seeds from 1 on into steps, so that both cores are used and an interrupted run loses little. */
function seeds(line: string, steps: number, each: number): Step[] {
  return Array.from({ length: steps }, (_, i) => simulated(`${line} --seed ${1 + i * each} --seeds ${each}`));
}

function onThreeNodes(file: string, variable: string): Step {
  return { ...testStep(file, { [variable]: '3' }), name: `${file} on three nodes` };
}

export const SUITES: Readonly<Record<string, Suite>> = {
  lint: { about: 'types, the linter and the format', steps: () => [npm('typecheck'), npm('lint')] },
  tests: {
    about: 'all test files, with their long tests, scenarios and mutants',
    steps: () => [
      ...testFiles().map((file) => testStep(file, LONG)),
      onThreeNodes('test/search/aggregate.test', 'KVORUM_AGGREGATE_NODES'),
      onThreeNodes('test/search/commands.test', 'KVORUM_SEARCH_NODES'),
      onThreeNodes('test/keyspace/cells/used-collections.test', 'KVORUM_TEST_NODES'),
    ],
  },
  combined: {
    about: '500 simulated runs in which features and faults meet',
    steps: () => seeds('test/sim/main --combined --slots 64 --keep', 20, 25),
  },
  simulations: {
    about: 'more seeds of every other simulation',
    steps: () => [
      simulated('test/sim/main --seeds 100'),
      simulated('test/sim/main --transactions --seeds 100'),
      simulated('test/sim/main --nodes 5 --slots 256 --seeds 20'),
      simulated('test/sim/main --nodes 4 --slots 256 --purges --seeds 10'),
      simulated('test/sim/main --nodes 3 --slots 256 --one-copy --seeds 20'),
      simulated('test/sim/cluster/main --seeds 100 --moves on'),
      simulated('test/sim/node/query-main --seeds 10'),
      simulated('test/sim/node/sibling-main --seeds 5'),
      simulated('test/sim/node/outcome-main --seeds 5'),
      simulated('test/sim/scale/main'),
    ],
  },
  fuzz: {
    about: 'random requests, commands and Lua programs, beside redis-server',
    steps: () => [
      simulated('test/fuzz/main'),
      programStep('real', 'redis-compat-tests/random-commands --commands 4000 --seed 1', 'redis-server 7.0'),
      programStep('real', 'redis-compat-tests/random-strings --seed 1', 'redis-server 7.0'),
      programStep('real', 'redis-compat-tests/random-lua --programs 5000 --seed 1', 'redis-server 7.0'),
    ],
  },
  large: {
    about: 'very large requests and values',
    steps: () => [
      alone('test/sweep/main --nodes 1 --size 130000'),
      alone('test/run/large-values-main --nodes 3 --megabytes 40'),
    ],
  },
  budget: {
    about: 'expensive JSON paths, queries and aggregations at a heap of 256 MiB',
    steps: () => [alone('test/budget/main --seed 1 --seeds 60')],
  },
  crash: {
    about: 'a server that is killed, and files that are damaged',
    steps: () => [
      programStep('real', 'test/crash/main --kills 10'),
      programStep('real', 'test/crash/damage-main --trials 10'),
    ],
  },
  nemesis: {
    about: 'real clusters whose nodes are killed, paused, absent and replaced',
    steps: () => [
      alone('test/nemesis/main --seconds 20 --faults kill,stop,cut'),
      alone('test/nemesis/absence --seconds 15 --rate 500 --keys 5000'),
      alone('test/nemesis/replace --times 1 --keys 5000 --rate 300'),
      alone('test/nemesis/rebalance --keys 10000 --rest 1 --untimed'),
      alone('test/nemesis/queues --seconds 10 --libraries bullmq'),
    ],
  },
  backups: {
    about: 'backups and restores of real clusters',
    steps: () => [
      alone('test/nemesis/restore'),
      alone('test/nemesis/restore-pairings'),
      alone('test/nemesis/disaster --nodes 3 --into 3 --keys 5000'),
    ],
  },
  shards: { about: 'machines with shards', steps: () => [alone('test/shards/suite')] },
  migration: {
    about: 'moving from redis-server, and following it',
    steps: () => [
      alone('test/transfer/move-main --keys 20000 --rate 500', 'redis-server'),
      alone('test/transfer/differential/main --seed 1 --phases 3 --commands 500', 'redis-server'),
    ],
  },
  upgrade: { about: 'rolling upgrades from each release', steps: () => [alone('test/released/main --rounds 1')] },
  centres: {
    about: 'data centres in network namespaces',
    steps: () => [alone('test/centres/main --seconds 10', 'network namespaces')],
  },
  console: { about: 'the web console in a browser', steps: () => [alone('test/console/browser-main', 'chromium')] },
  'search-clients': {
    about: 'libraries that need JSON and search; it installs them',
    steps: () => [{ ...npm('search-clients'), lane: 'alone' }],
  },
  packages: {
    about: 'the npm and Debian packages, the image and the Helm chart',
    steps: () => [
      alone('test/packages/npm-package'),
      alone('test/packages/debian', 'network namespaces', 'debhelper', 'systemd'),
      alone('test/packages/containers', 'network namespaces', 'helm', 'docker-compose'),
    ],
  },
};

/** What `npm test` runs: the test files whose path contains one of `parts`, without their long tests. */
export function shortTests(parts: readonly string[]): Step[] {
  const files = testFiles().filter((file) => parts.length === 0 || parts.some((part) => `${file}.ts`.includes(part)));
  return files.map((file) => testStep(file));
}

/** Returns the steps of `quick`, `full` or a suite. Any other name chooses the steps whose names contain it. */
export function stepsOf(name: string): Step[] {
  if (name === 'quick') return [...stepsOf('lint'), ...shortTests([])];
  const suite = SUITES[name];
  if (suite !== undefined) return suite.steps();
  const all = Object.values(SUITES).flatMap((each) => each.steps());
  return name === 'full' ? all : all.filter((step) => step.name.includes(name));
}
