/** The versions of the AWS SDK that an installation has. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export const isOfSdk = ([name]: readonly [string, string]): boolean => /^@(?:aws|smithy)/.test(name);

/** Returns the name and version of each of the SDK's packages in the lock file of this folder. */
export function sdkIn(folder: string): (readonly [string, string])[] {
  const text = readFileSync(join(folder, 'package-lock.json'), 'utf8');
  const { packages } = JSON.parse(text) as { packages: Record<string, { version: string }> };
  return Object.entries(packages)
    .map(([path, { version }]) => [path.replace(/.*node_modules\//, ''), version] as const)
    .filter(isOfSdk);
}
