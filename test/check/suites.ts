/** The suites of `npm run check` and `npm run suite`. `full` is all of them, so a suite that is added here is never forgotten. */

import { fuzzFiles } from '../fuzz/files.ts';
import { LONG_TESTS } from '../support/long-tests.ts';
import type { Program } from '../support/programs.ts';
import { type Lane, programStep, type Step, testFiles, testStep } from './steps.ts';

export interface Suite {
  readonly about: string;
  /** What `npm run suite` starts, if the suite is one program that takes arguments. */
  readonly command?: Step['command'];
  steps(): Step[];
}

interface ProgramSuite {
  readonly about: string;
  readonly path: string;
  readonly lane: Lane;
  /** The arguments of each run in `full`. There is none if a test file already does the same. */
  readonly runs: readonly string[];
  readonly needs?: readonly Program[];
}

function program({ about, path, lane, runs, needs = [] }: ProgramSuite): Suite {
  return {
    about,
    command: programStep(lane, path).command,
    steps: () => runs.map((words) => programStep(lane, `${path} ${words}`.trimEnd(), ...needs)),
  };
}

/** combined.test.ts has seeds 1 to 10. There are few runs, because each process spends many seconds on optimising the code. */
const COMBINED_RUNS = Array.from({ length: 7 }, (_, i) => `--slots 64 --keep --seed ${11 + 70 * i} --seeds 70`);
const RUN_WITH_SHARDS = '--slots 64 --keep --shards --seeds 30';

function onThreeNodes(file: string, variable: string): Step {
  return { ...testStep(file, { [variable]: '3' }), name: `${file} on three nodes` };
}

/** BGSAVE runs at a low priority, so a second busy cluster can starve it. */
export const COMPAT_ON_THREE_NODES: Step = {
  ...onThreeNodes('redis-compat-tests/compat.test', 'KVORUM_TEST_NODES'),
  lane: 'alone',
};

export const COMPAT_UNDER_A_LEASE: Step = {
  ...testStep('redis-compat-tests/compat.test', { KVORUM_LEASED_NODES: '3' }),
  name: 'redis-compat-tests/compat.test under a lease',
  lane: 'alone',
};

function withIoThreads(file: string, env: Readonly<Record<string, string>> = {}, part = ''): Step {
  const step = testStep(file, { KVORUM_TEST_IO_THREADS: '3', KVORUM_TEST_OVERWRITE_LOANS: '1', ...env });
  return { ...step, name: `${file}${part} with I/O threads` };
}

/** The part of the suite `io-threads` that `npm test` runs. */
export const QUICK_WITH_IO_THREADS: readonly Step[] = [
  withIoThreads('test/resp/protocol-errors.test'),
  withIoThreads('redis-compat-tests/compat.test', { KVORUM_COMPAT_FILES: 'protocol,pubsub-basic' }, ', two files'),
];

/** The other files that concern the clients' connections. */
const SLOW_WITH_IO_THREADS = [
  'redis-compat-tests/compat.test',
  'test/clients/tls.test',
  'test/clients/cluster-tls.test',
  'test/cli/clients.test',
  'test/cli/ports.test',
  'test/cli/signals.test',
  'test/env/descriptors.test',
  'test/migration/psync/shapes.test',
  'test/shards/handover.test',
];

const npm = (script: string): Step => ({ name: `npm run ${script}`, lane: 'real', command: ['npm', 'run', script] });

export const SUITES: Readonly<Record<string, Suite>> = {
  lint: { about: 'types, the linter and the format', steps: () => [npm('typecheck'), npm('lint')] },
  tests: {
    about: 'all test files, with their long tests, scenarios and mutants',
    steps: () => [
      // The suite `upgrade` makes the same upgrades as that file, and then goes back.
      ...testFiles()
        .filter((file) => file !== 'test/released/upgrade.test')
        .map((file) => testStep(file, { [LONG_TESTS]: '1' })),
      COMPAT_ON_THREE_NODES,
      COMPAT_UNDER_A_LEASE,
      {
        ...testStep('redis-compat-tests/compat.test', { KVORUM_EMULATING_NODES: '3' }),
        name: 'redis-compat-tests/compat.test as one server',
        lane: 'alone',
      },
      onThreeNodes('test/search/aggregate.test', 'KVORUM_AGGREGATE_NODES'),
      onThreeNodes('test/search/commands.test', 'KVORUM_SEARCH_NODES'),
      onThreeNodes('test/keyspace/cells/used-collections.test', 'KVORUM_TEST_NODES'),
      onThreeNodes('test/clients/node-redis-search.test', 'KVORUM_SEARCH_NODES'),
    ],
  },
  'io-threads': {
    about: 'the tests of the protocol, of TLS and of the ports, and the comparison with Redis, with io-threads 3',
    steps: () => [...QUICK_WITH_IO_THREADS, ...SLOW_WITH_IO_THREADS.map((file) => withIoThreads(file))],
  },
  sim: program({
    about: 'the engine, transactions and whole nodes under simulated faults',
    path: 'test/sim/main',
    lane: 'simulated',
    runs: [
      '--seeds 100',
      '--transactions --seeds 100',
      '--nodes 5 --slots 256 --seeds 20',
      '--nodes 4 --slots 256 --purges --seeds 10',
      '--nodes 3 --slots 256 --one-copy --seeds 60',
    ],
  }),
  combined: program({
    about: 'simulated runs in which features and faults meet',
    path: 'test/sim/main --combined',
    lane: 'simulated',
    runs: [...COMBINED_RUNS, RUN_WITH_SHARDS],
  }),
  'one-failure': program({
    about: 'simulated runs in which one node fails, and the clients of the others must not notice',
    path: 'test/sim/main --combined --one-failure',
    lane: 'simulated',
    runs: [7, 104].map((seed) => `--slots 64 --keep --seed ${seed} --seeds 97`),
  }),
  'sim:cluster': program({
    about: 'registers, moves and hints as state machines',
    path: 'test/sim/cluster/main',
    lane: 'simulated',
    runs: ['--seeds 100 --moves on'],
  }),
  'sim:queries': program({
    about: 'queries while simulated nodes fail and slots move',
    path: 'test/sim/node/query-main',
    lane: 'simulated',
    runs: ['--seeds 10'],
  }),
  'sim:siblings': program({
    about: 'siblings on both sides of a simulated partition',
    path: 'test/sim/node/sibling-main',
    lane: 'simulated',
    runs: ['--seeds 5'],
  }),
  'sim:outcomes': program({
    about: 'forwarded writes whose simulated coordinator fails',
    path: 'test/sim/node/outcome-main',
    lane: 'simulated',
    runs: ['--seeds 5'],
  }),
  ticks: program({
    about: 'the cells and bytes that each simulated node handles in one tick, for every heavy command',
    path: 'test/sim/ticks/main',
    lane: 'simulated',
    runs: [''],
  }),
  'sim:effects': program({
    about: 'what clients observe on every path of a write, against a standalone node',
    path: 'test/sim/effects/main',
    lane: 'simulated',
    runs: ['--seed 3 --seeds 6'],
  }),
  'sim:archive': program({
    about: 'the archive on a simulated store that delays, and loses replies and files',
    path: 'test/sim/archive/main',
    lane: 'simulated',
    runs: ['--seed 5 --seeds 40'],
  }),
  'sim:links': program({
    about: 'simulated linked centres',
    path: 'test/sim/link/main',
    lane: 'simulated',
    runs: [],
  }),
  'sim:scale': program({
    about: 'the traffic of up to 100 simulated nodes and 1,000 members',
    path: 'test/sim/scale/main',
    lane: 'simulated',
    runs: [''],
  }),
  cost: program({
    about: 'the round trips, bytes and records of every command, on simulated nodes',
    path: 'test/sim/cost/main',
    lane: 'simulated',
    runs: [''],
  }),
  'cost:patterns': program({
    about: 'the same counts for everyday patterns, compared with a table',
    path: 'test/sim/cost/patterns-main',
    lane: 'simulated',
    runs: [''],
  }),
  compat: program({
    about: 'the table of replies that are compared with redis-server',
    path: 'redis-compat-tests/table',
    lane: 'real',
    runs: [],
  }),
  fuzz: program({
    about: 'random bytes, JSON paths and queries',
    path: 'test/fuzz/main',
    lane: 'simulated',
    runs: fuzzFiles().map((file) => `--file ${file}`),
  }),
  'random-commands': program({
    about: 'random commands, beside redis-server',
    path: 'redis-compat-tests/random-commands',
    lane: 'real',
    runs: ['--commands 4000 --seed 1'],
    needs: ['redis-server 7.0'],
  }),
  'random-strings': program({
    about: 'random changes of large strings, beside redis-server',
    path: 'redis-compat-tests/random-strings',
    lane: 'real',
    runs: ['--seed 1'],
    needs: ['redis-server 7.0'],
  }),
  'random-lists': program({
    about: 'random commands on large lists, beside redis-server',
    path: 'redis-compat-tests/random-lists',
    lane: 'real',
    runs: ['--seed 1 --steps 1500', '--seed 2 --steps 600 --nodes 5'],
    needs: ['redis-server 7.0'],
  }),
  'random-lua': program({
    about: 'random Lua programs, beside redis-server',
    path: 'redis-compat-tests/random-lua',
    lane: 'real',
    runs: ['--programs 5000 --seed 1'],
    needs: ['redis-server 7.0'],
  }),
  sweep: program({
    about: 'every command with very many arguments or elements',
    path: 'test/sweep/main',
    lane: 'alone',
    runs: ['--nodes 1 --size 130000'],
  }),
  'large-values': program({
    about: 'very large values in a cluster',
    path: 'test/routing/large-values-main',
    lane: 'alone',
    runs: ['--nodes 3 --megabytes 40'],
  }),
  budget: program({
    about: 'expensive JSON paths, queries and aggregations at a heap of 256 MiB',
    path: 'test/budget/main',
    lane: 'idle',
    runs: ['--seed 1 --seeds 60'],
  }),
  crash: program({
    about: 'a server that is killed',
    path: 'test/crash/main',
    lane: 'real',
    runs: ['--kills 10'],
  }),
  damage: program({
    about: 'a server whose files are damaged',
    path: 'test/crash/damage-main',
    lane: 'real',
    runs: ['--trials 10'],
  }),
  nemesis: program({
    about: 'a real cluster whose nodes are killed, paused and cut off',
    path: 'test/nemesis/main',
    lane: 'alone',
    runs: ['--seconds 20 --faults kill,stop,cut'],
  }),
  soak: program({
    about: 'a real cluster under everyday load, an operator and faults',
    path: 'test/soak/main',
    lane: 'alone',
    runs: ['--minutes 10 --seed 1 --reshaping 0.8', '--minutes 3 --seed 2 --no-upgrade --io-threads 3'],
    needs: ['network namespaces', 'tar', 'git history', 'redis-server'],
  }),
  coverage: program({
    about: 'the branches of the core that a check runs',
    path: 'test/adequacy/coverage-main',
    lane: 'alone',
    runs: [],
  }),
  mutants: program({
    about: 'how many mechanical faults in the core the test files catch',
    path: 'test/adequacy/mutants-main',
    lane: 'alone',
    runs: [],
  }),
  'full-disks': program({
    about: 'three real nodes on small file systems are filled and emptied three times',
    path: 'test/full-disks/main',
    lane: 'alone',
    runs: ['', '--shards 2 --archive --memtable 32 --disk 130', '--no-blobs --disk 900 --rounds 1'],
    needs: ['network namespaces'],
  }),
  power: program({
    about: 'power cuts of a node on ext4, in an emulated machine',
    path: 'test/power/main',
    lane: 'alone',
    runs: ['--cuts 1'],
    needs: ['network namespaces', 'qemu', 'busybox', 'cloud kernel'],
  }),
  systemd: program({
    about: "the manual's commands for the Debian package, under systemd in an emulated machine and under load",
    path: 'test/systemd/main',
    lane: 'alone',
    runs: [''],
    needs: ['network namespaces', 'qemu', 'debootstrap', 'debhelper', 'git history'],
  }),
  kubernetes: program({
    about: "the manual's commands for the Helm chart, on a real control plane and under load",
    path: 'test/kubernetes/main',
    lane: 'alone',
    runs: ['', '--only upgrade --release c29f7863'],
    needs: ['network namespaces', 'iptables', 'kubernetes', 'helm', 'etcd', 'coredns', 'git history'],
  }),
  kubelet: program({
    about: 'the image and the Helm chart under a real kubelet and containerd, in an emulated machine',
    path: 'test/kubernetes/kubelet-main',
    lane: 'alone',
    runs: [''],
    needs: [
      'network namespaces',
      'iptables',
      'kubernetes',
      'kubelet',
      'helm',
      'etcd',
      'coredns',
      'qemu',
      'debootstrap',
      'buildah',
      'busybox',
    ],
  }),
  absence: program({
    about: 'a node that was down catches up',
    path: 'test/nemesis/absence',
    lane: 'alone',
    runs: ['--seconds 15 --rate 500 --keys 5000'],
  }),
  replace: program({
    about: 'a new node replaces a lost one',
    path: 'test/nemesis/replace',
    lane: 'alone',
    runs: ['--times 1 --keys 5000 --rate 300'],
  }),
  rebalance: program({
    about: 'nodes and the replication factor change under load',
    path: 'test/nemesis/rebalance',
    lane: 'alone',
    runs: ['--keys 10000 --rest 1 --untimed'],
  }),
  queues: program({
    about: 'job queues while nodes are killed',
    path: 'test/nemesis/queues',
    lane: 'alone',
    runs: ['--seconds 10 --libraries bullmq'],
  }),
  applications: program({
    about: 'Sidekiq, Celery and BullMQ through HAProxy and Sentinel, while nodes fail and restart',
    path: 'test/nemesis/applications',
    lane: 'alone',
    runs: ['--healthy 5 --failures 6 --restarts 3'],
    needs: ['haproxy', 'redis-server', 'sidekiq', 'celery', 'network namespaces', 'iptables'],
  }),
  disaster: program({
    about: 'a cluster is lost under load, and restored',
    path: 'test/nemesis/disaster',
    lane: 'alone',
    runs: ['--nodes 3 --into 3 --keys 5000'],
  }),
  'point-in-time': program({
    about: 'random moments of a bank are restored from an archive',
    path: 'test/nemesis/point-in-time',
    lane: 'alone',
    runs: ['--target directory', '--target bucket --seed 2'],
  }),
  move: program({
    about: 'an application moves from redis-server to a cluster',
    path: 'test/migration/move-main',
    lane: 'alone',
    runs: ['--keys 20000 --rate 500'],
    needs: ['redis-server'],
  }),
  'round-trip': program({
    about: 'Sidekiq and BullMQ move from redis-server to a cluster, and back',
    path: 'test/migration/round-trip-main',
    lane: 'alone',
    runs: ['--keys 20000'],
    needs: ['redis-server', 'sidekiq'],
  }),
  follow: program({
    about: 'Kvorum follows redis-server under random commands and faults',
    path: 'test/migration/differential/main',
    lane: 'real',
    runs: ['--seed 1 --phases 3 --commands 500'],
    needs: ['redis-server'],
  }),
  followers: program({
    about: 'redis-server follows Kvorum under random commands and faults',
    path: 'test/migration/psync/main',
    lane: 'alone',
    runs: ['--seed 1 --commands 1000'],
    needs: ['redis-server'],
  }),
  upgrade: program({
    about: 'rolling upgrades from each release',
    path: 'test/released/main',
    lane: 'alone',
    runs: ['--rounds 1'],
    needs: ['git history'],
  }),
  centres: program({
    about: 'data centres in network namespaces',
    path: 'test/centres/main',
    lane: 'alone',
    runs: ['--seconds 10'],
    needs: ['network namespaces'],
  }),
  console: program({
    about: 'the web console in a browser',
    path: 'test/console/browser-main',
    lane: 'alone',
    runs: [''],
    needs: ['chromium'],
  }),
  restore: {
    about: 'restores between standalone servers, shards and clusters',
    steps: () => [programStep('alone', 'test/nemesis/restore'), programStep('real', 'test/nemesis/restore-pairings')],
  },
  shards: { about: 'machines with shards', steps: () => [programStep('alone', 'test/shards/suite', 'git history')] },
  stores: {
    about: 'backups in rclone and SeaweedFS',
    steps: () => [{ ...testStep('test/stores/stores'), needs: ['rclone', 'weed'] }],
  },
  'search-clients': {
    about: 'libraries that need JSON and search, on three nodes; it installs them',
    steps: () => [
      {
        name: 'test/search-clients/libraries',
        lane: 'real',
        command: [
          'sh',
          '-c',
          'npm ci --prefix test/search-clients && node --test test/search-clients/libraries.test.js',
        ],
        env: { KVORUM_SEARCH_NODES: '3' },
      },
    ],
  },
  packages: {
    about: 'the npm and Debian packages, each supported Node.js, the image and the Helm chart',
    steps: () => [
      programStep('alone', 'test/packages/npm-package'),
      programStep('alone', 'test/packages/node-versions', 'micromamba', 'tar'),
      programStep('alone', 'test/packages/debian', 'network namespaces', 'debhelper', 'systemd', 'git history'),
      programStep('alone', 'test/packages/containers', 'network namespaces', 'docker-compose'),
      programStep('alone', 'test/packages/chart', 'helm', 'promtool', 'git history'),
    ],
  },
};

/** Returns a line of help for each chosen suite. */
export function describeSuites(isChosen: (suite: Suite) => boolean): string {
  const chosen = Object.entries(SUITES).filter(([, suite]) => isChosen(suite));
  return chosen.map(([name, { about }]) => `  ${name.padEnd(18)}${about}`).join('\n');
}
