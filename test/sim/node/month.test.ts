/** Nodes with aged counters live for fifty days (month.ts). */

import { AGED_COUNTERS } from './aged-mutants.ts';
import { applyPatches } from './mutant-run.ts';
import { scenario } from './scenario.ts';

applyPatches(AGED_COUNTERS);
// The product is loaded only after it has been patched.
const { Month } = await import('./month.ts');

for (const nodes of [1, 3]) {
  scenario(`everything that is due happens, and nothing else, at each horizon of ${nodes} nodes`, async (seed) => {
    await (await Month.open(nodes, seed)).live();
  });
}
