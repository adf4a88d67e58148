/** Temporary directories. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const made: string[] = [];
process.once('exit', () => {
  for (const directory of made) rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
});

/** Returns a new directory, which is removed when this process exits. */
export function scratch(): string {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-scratch-'));
  made.push(directory);
  return directory;
}
