/** Checks that the nodes collect all cells that long writes, uploads and copies have left behind. */

import { strayCellsOf } from '../../support/stray-cells.ts';
import { engineOf } from './inside-repair.ts';
import type { SimCluster } from './sim-cluster.ts';

/** A fetched copy is kept for up to a minute. */
const COLLECTED_MS = 90_000;
const STEP_MS = 5_000;

/** Returns a line for each key with `part` in its name that still has such cells. Requires: all nodes serve. */
export async function abandonedCells({ loop, machines }: SimCluster, part = ''): Promise<string[]> {
  for (let waitedMs = 0; ; waitedMs += STEP_MS) {
    const left: string[] = [];
    for (const machine of machines) {
      for (const [row, cells] of await loop.settle(strayCellsOf(engineOf(machine))))
        if (row.includes(part)) left.push(`${machine.name} keeps ${cells} abandoned cells of ${JSON.stringify(row)}`);
    }
    if (left.length === 0 || waitedMs >= COLLECTED_MS) return left;
    await loop.advance(STEP_MS);
  }
}
