/** Runs steps side by side, as their lanes allow, and counts their tests. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { describeMissing } from '../support/programs.ts';
import { ROOT, type Step } from './steps.ts';

/** Steps that run at a time, with real clocks and with simulated ones. More would overrun a machine with two cores. */
const AT_ONCE = 2;

/** A step that takes longer than this counts as hanging. Simulations may wait long for the processor. */
const TIMEOUT_MS = { alone: 20 * 60_000, real: 20 * 60_000, simulated: 80 * 60_000 } as const;

export interface Outcome {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  readonly seconds: number;
}

export interface StepRunner {
  logOf(step: Step): string;
  ended(step: Step, outcome: Outcome): void;
}

export async function runSteps(steps: readonly Step[], runner: StepRunner): Promise<void> {
  const drain = async (lane: Step['lane'], workers: number): Promise<void> => {
    const waiting = steps.filter((step) => step.lane === lane);
    const work = async (): Promise<void> => {
      for (let step = waiting.shift(); step !== undefined; step = waiting.shift())
        runner.ended(step, await runStep(step, runner.logOf(step)));
    };
    await Promise.all(Array.from({ length: workers }, work));
  };
  await Promise.all([drain('real', AT_ONCE).then(() => drain('alone', 1)), drain('simulated', AT_ONCE)]);
}

async function runStep({ command, env, lane, needs = [] }: Step, logPath: string): Promise<Outcome> {
  if (describeMissing(needs) !== undefined) return { passed: 0, failed: 0, skipped: 1, seconds: 0 };
  const startMs = performance.now();
  const log = openSync(logPath, 'w');
  const [program, ...words] = command;
  const child = spawn(program, words, {
    cwd: ROOT,
    env: { ...process.env, ...env },
    stdio: ['ignore', log, log],
    timeout: TIMEOUT_MS[lane],
  });
  closeSync(log);
  if (lane === 'simulated' && child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  const [status] = (await once(child, 'exit')) as [number | null];
  return { ...countsIn(readFileSync(logPath, 'utf8'), status === 0), seconds: (performance.now() - startMs) / 1000 };
}

/** Reads the totals of Node's test runner. A step without them counts as one test, and its exit code always counts. */
export function countsIn(output: string, hasSucceeded: boolean): Omit<Outcome, 'seconds'> {
  const total = (name: string): number =>
    [...output.matchAll(new RegExp(`^[ℹ#] ${name} (\\d+)$`, 'gmu'))].reduce((sum, match) => sum + Number(match[1]), 0);
  // The runner does not count a suite that is skipped as a whole.
  const skipped = Math.max(total('skipped'), output.match(/^ *﹣ /gmu)?.length ?? 0);
  const failed = Math.max(total('fail') + total('cancelled'), Number(!hasSucceeded));
  return { passed: total('pass') || Number(failed + skipped === 0), failed, skipped };
}
