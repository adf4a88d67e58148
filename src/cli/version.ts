import { fileURLToPath } from 'node:url';
import type { Disk } from '../env/env.ts';

/** The location of package.json, relative to the compiled module dist/src/cli/version.js. */
const PACKAGE = new URL('../../../package.json', import.meta.url);

/** The version in package.json. */
export function readVersion(disk: Disk): string {
  const file = disk.open(fileURLToPath(PACKAGE), 'read');
  try {
    const bytes = Buffer.alloc(file.size());
    file.readSync(bytes, 0);
    const { version } = JSON.parse(bytes.toString('utf8')) as { version?: unknown };
    return typeof version === 'string' ? version : 'unknown';
  } finally {
    file.close();
  }
}
