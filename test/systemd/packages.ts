/** Builds Debian packages by the command of the manual. */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../check/steps.ts';
import { manualCommands } from '../support/manual-commands.ts';
import { versionOf } from '../support/package-version.ts';
import { scratch } from '../support/scratch.ts';

export function fileNameOf(version: string): string {
  return `kvorum_${version}_amd64.deb`;
}

/** Returns the path of the package, which is in the checkout. */
export function buildPackage(checkout: string): string {
  console.log(`building the package of ${versionOf(checkout)}`);
  execFileSync('sh', ['-ec', manualCommands('Debian and Ubuntu')], { cwd: checkout, stdio: 'pipe' });
  return join(checkout, fileNameOf(versionOf(checkout)));
}

/** Returns the path of a release's package. Only the first call in a checkout builds it. */
export function releasedPackage(commit: string): string {
  const target = `${ROOT}dist/released/kvorum-${commit}.deb`;
  if (existsSync(target)) return target;
  const checkout = scratch();
  execFileSync('sh', ['-ec', 'git archive "$1" | tar -x --no-same-owner -C "$2"', 'sh', commit, checkout], {
    cwd: ROOT,
  });
  mkdirSync(`${ROOT}dist/released`, { recursive: true });
  cpSync(buildPackage(checkout), `${target}.new`);
  renameSync(`${target}.new`, target);
  return target;
}
