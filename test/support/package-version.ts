/** The version of a checkout, or of a program that was built from one. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export function versionOf(folder: string): string {
  return (JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { version: string }).version;
}
