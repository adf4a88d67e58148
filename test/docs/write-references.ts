/** Writes the generated pages of the manual. */

import { writeFileSync } from 'node:fs';
import { references, ROOT } from './references.ts';

for (const [path, generate] of Object.entries(references)) {
  writeFileSync(new URL(path, ROOT), generate());
  console.log(`wrote ${path}`);
}
