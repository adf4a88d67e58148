/** Gives a suite a network, mounts and processes of its own, so that none of them outlives it, however it ends. This needs root. */

import { execFileSync, spawnSync } from 'node:child_process';
import { refuse } from './command-line.ts';
import { describeMissing, type Program } from './programs.ts';
import { scratch } from './scratch.ts';

const IS_INSIDE = 'KVORUM_TEST_IS_IN_NAMESPACES';

/** Ends the process unless it can enter namespaces and has these programs. */
export function requirePrograms(...programs: readonly Program[]): void {
  const missing = describeMissing(['network namespaces', ...programs]);
  if (missing !== undefined) refuse(`this suite needs root and ${missing}`);
}

/** Starts this program again in new namespaces, and returns only there. Its temporary directory is then its own too. */
export function enterNamespaces(...programs: readonly Program[]): void {
  if (process.env[IS_INSIDE] === undefined) {
    requirePrograms(...programs);
    const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
    const env = { ...process.env, [IS_INSIDE]: '1', TMPDIR: scratch() };
    process.exit(spawnSync('unshare', [...namespaces, ...process.argv], { stdio: 'inherit', env }).status ?? 1);
  }
  // The first process of a namespace ignores the signals for which it has no handler.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/run']);
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
}
