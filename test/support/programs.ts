/**
 * The programs that some tests need besides Node.js. A test names them with `needs`, and is skipped if one is missing.
 * With KVORUM_TEST_REQUIRE_PROGRAMS=1, which `.ci/run` sets, a missing program is a failure instead.
 */

import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { RELEASES } from '../../src/schema/releases.ts';

/** Debian's Python, which finds the modules that apt installs. */
export const PYTHON = '/usr/bin/python3';

interface Probe {
  /** A command that exits with 0 if the program is installed. */
  readonly command: readonly [string, ...string[]];
  /** What the command must print. */
  readonly output?: RegExp;
  /** Left out if Debian has none. */
  readonly debianPackage?: string;
  /** Whether only suites of `npm run check` need it. */
  readonly isForSuites?: boolean;
}

const PROBES = {
  /** As a peer, for example as the source of a migration. */
  'redis-server': {
    command: ['redis-server', '--version'],
    output: / v=([7-9]|\d\d)\./,
    debianPackage: 'redis-server',
  },
  /** As the oracle whose replies are compared byte by byte. Other versions word some replies differently. */
  'redis-server 7.0': { command: ['redis-server', '--version'], output: / v=7\.0\./, debianPackage: 'redis-server' },
  'redis-cli': { command: ['redis-cli', '--version'], debianPackage: 'redis-tools' },
  'redis-benchmark': { command: ['redis-benchmark', '--version'], debianPackage: 'redis-tools' },
  'redis-py': { command: [PYTHON, '-c', 'import redis.cluster'], debianPackage: 'python3-redis' },
  promtool: { command: ['promtool', '--version'], debianPackage: 'prometheus' },
  stdbuf: { command: ['stdbuf', '--version'], debianPackage: 'coreutils' },
  tar: { command: ['tar', '--version'], debianPackage: 'tar' },
  /** The releases are built from their commits, which a shallow clone or an exported tree lacks. */
  'git history': {
    command: ['git', '-C', fileURLToPath(new URL('.', import.meta.url)), 'cat-file', '-e', RELEASES[0]],
  },
  chromium: { command: ['chromium', '--version'], debianPackage: 'chromium', isForSuites: true },
  debhelper: { command: ['dpkg', '--status', 'debhelper'], debianPackage: 'debhelper', isForSuites: true },
  systemd: { command: ['systemd-analyze', '--version'], debianPackage: 'systemd', isForSuites: true },
  haproxy: { command: ['haproxy', '-v'], debianPackage: 'haproxy', isForSuites: true },
  iptables: { command: ['iptables', '--version'], debianPackage: 'iptables', isForSuites: true },
  sidekiq: { command: ['sidekiq', '--version'], debianPackage: 'ruby-sidekiq', isForSuites: true },
  celery: {
    command: [PYTHON, '-c', 'import celery, redis'],
    debianPackage: 'python3-celery python3-redis',
    isForSuites: true,
  },
  etcd: { command: ['etcd', '--version'], debianPackage: 'etcd-server', isForSuites: true },
  qemu: { command: ['qemu-system-x86_64', '--version'], debianPackage: 'qemu-system-x86', isForSuites: true },
  debootstrap: { command: ['debootstrap', '--version'], debianPackage: 'debootstrap', isForSuites: true },
  buildah: { command: ['buildah', '--version'], debianPackage: 'buildah', isForSuites: true },
  busybox: { command: ['dpkg', '--status', 'busybox-static'], debianPackage: 'busybox-static', isForSuites: true },
  'cloud kernel': {
    command: ['dpkg', '--status', 'linux-image-cloud-amd64'],
    debianPackage: 'linux-image-cloud-amd64',
    isForSuites: true,
  },
  /** It installs other versions of Node.js from conda-forge. */
  micromamba: { command: ['micromamba', '--version'], isForSuites: true },
  helm: { command: ['helm', 'version'], isForSuites: true },
  /** From conda-forge's packages kubernetes-server, kubernetes-node and coredns. The kubelet runs only in a guest. */
  kubernetes: { command: ['kube-apiserver', '--version'], isForSuites: true },
  kubelet: { command: ['which', 'kubelet'], isForSuites: true },
  coredns: { command: ['coredns', '-version'], isForSuites: true },
  /** Stores that speak S3, from conda-forge's packages rclone and seaweedfs. Debian's rclone cannot serve it. */
  rclone: { command: ['rclone', 'serve', '--help'], output: /^ +s3 /m, isForSuites: true },
  weed: { command: ['weed', 'version'], isForSuites: true },
  /** From conda-forge. Debian 12 has version 1, which cannot read the Compose file. */
  'docker-compose': { command: ['docker-compose', 'version'], output: /^Docker Compose /, isForSuites: true },
  /** They also need root. */
  'network namespaces': {
    command: ['unshare', '--net', 'ip', 'link'],
    debianPackage: 'iproute2',
    isForSuites: true,
  },
} as const satisfies Record<string, Probe>;

export type Program = keyof typeof PROBES;

const OF_TESTS = (Object.keys(PROBES) as Program[]).filter((program) => !('isForSuites' in PROBES[program]));

export const PROGRAMS_ARE_REQUIRED = process.env['KVORUM_TEST_REQUIRE_PROGRAMS'] === '1';

const probed = new Map<Program, boolean>();

export function isInstalled(program: Program): boolean {
  let installed = probed.get(program);
  if (installed === undefined) {
    const { command, output }: Probe = PROBES[program];
    const { status, stdout } = spawnSync(command[0], command.slice(1), { encoding: 'utf8' });
    installed = status === 0 && (output?.test(stdout) ?? true);
    probed.set(program, installed);
  }
  return installed;
}

/** Names the missing ones among `programs` and says how to install them. Returns undefined if none is missing. */
export function describeMissing(programs: readonly Program[] = OF_TESTS): string | undefined {
  const missing = programs.filter((program) => !isInstalled(program));
  if (missing.length === 0) return undefined;
  const packages = new Set(missing.flatMap((program) => (PROBES[program] as Probe).debianPackage ?? []));
  const advice = packages.size === 0 ? '' : ` (on Debian 12: apt-get install ${[...packages].join(' ')})`;
  return missing.join(', ') + advice;
}

/**
 * Options for `test` or `describe` that skip it unless all `programs` are installed. The hooks inside a skipped
 * `describe` do not run, but a `before` at the top of a file does, so it has to look at `skip` itself.
 */
export function needs(...programs: readonly Program[]): { readonly skip: string | false } {
  const missing = describeMissing(programs);
  if (missing === undefined) return { skip: false };
  if (PROGRAMS_ARE_REQUIRED) throw new Error(`this test may not be skipped, and needs ${missing}`);
  return { skip: `needs ${missing}` };
}
