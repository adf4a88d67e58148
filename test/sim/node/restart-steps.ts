/** Steps of the schedules in which nodes are restarted. */

import { must } from '../../../src/util/assert.ts';
import type { Machine } from './machine.ts';
import type { Stage } from './stage.ts';

/** A restarted node coordinates again once the wall clock has passed the ceiling of its previous run. */
const SERVES_WITHIN_MS = 20_000;

export function machineAt(stage: Stage, index: number): Machine {
  return must(stage.machines[index], 'a machine');
}

export async function restart(stage: Stage, indices: readonly number[]): Promise<void> {
  for (const index of indices) machineAt(stage, index).start();
  await stage.until(() => indices.every((index) => machineAt(stage, index).node !== undefined), 'they serve', 1);
}

/** Repeats a command until the reply is no error. Returns the last reply. */
export async function insist(stage: Stage, index: number, ...words: string[]): Promise<string> {
  const untilUs = stage.loop.nowUs + SERVES_WITHIN_MS * 1000;
  for (;;) {
    const reply = (await stage.ask(index, ...words)) ?? '-no answer';
    if (!reply.startsWith('-') || stage.loop.nowUs > untilUs) return reply;
    await stage.loop.advance(100);
  }
}
