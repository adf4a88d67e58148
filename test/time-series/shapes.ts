/** Runs a scenario on simulated nodes of each shape. Nodes with one replica of each key work as shards do. */

import { scenario } from '../sim/node/scenario.ts';
import { Stage } from '../sim/node/stage.ts';

const SHAPES = [
  { name: 'one node', nodes: 1, replicas: 1 },
  { name: 'three nodes', nodes: 3, replicas: 3 },
  { name: 'three nodes with one replica', nodes: 3, replicas: 1 },
];

/** Sends the commands to the first node on one connection, and returns the last reply. */
export type Say = (...lines: readonly (string | string[])[]) => Promise<string>;

export function inEveryShape(title: string, run: (say: Say, stage: Stage) => Promise<void>): void {
  for (const { name, ...shape } of SHAPES) {
    scenario(`${title}, on ${name}`, async (seed) => {
      const stage = (await Stage.open({ ...shape, seed })).withFastDisks();
      const say: Say = async (...lines) =>
        String(
          await stage.askAll(
            0,
            lines.map((line) => (typeof line === 'string' ? line.split(' ') : line)),
          ),
        );
      await run(say, stage);
    });
  }
}
