/** Root file systems of Debian 13, which has a Node.js that is new enough. */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../check/steps.ts';

const ROOTS = `${ROOT}dist/debian`;
const SUITE = 'trixie';

/** Returns the folder of a minimal system with these packages. Only the first call in a checkout builds it, and needs Debian's mirror. */
export function debianRoot(packages: readonly string[]): string {
  const target = join(ROOTS, `${SUITE}-${createHash('sha256').update(packages.join()).digest('hex').slice(0, 12)}`);
  if (existsSync(target)) return target;
  console.log(`running debootstrap with ${packages.join(', ')}`);
  mkdirSync(ROOTS, { recursive: true });
  const draft = mkdtempSync(`${target}.new-`);
  try {
    const root = join(draft, 'root');
    // With these namespaces, no mount or process of an interrupted run remains.
    const command = 'unshare --mount --pid --fork --kill-child --mount-proc debootstrap --variant=minbase'.split(' ');
    execFileSync('env', [...command, `--include=${packages.join()}`, SUITE, root], { encoding: 'utf8' });
    rmSync(join(root, 'var/cache/apt/archives'), { recursive: true });
    // debootstrap has copied the name servers of this machine.
    writeFileSync(join(root, 'etc/resolv.conf'), '');
    renameSync(root, target);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return target;
}
