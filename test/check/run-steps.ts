/** Runs steps side by side, as their lanes allow, and counts their tests. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, closeSync, openSync, readFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { killTree } from '../support/process-tree.ts';
import { describeMissing } from '../support/programs.ts';
import { usualSeconds } from './durations.ts';
import { ROOT, type Step } from './steps.ts';

/** Steps that run at a time, with real clocks and with simulated ones. More would overrun a machine with two cores. */
const AT_ONCE = 2;

/** A step that takes longer than this counts as hanging. Simulations may wait long for the processor. */
const timeoutMsOf = ({ lane }: Step): number => (lane === 'simulated' ? 80 : 20) * 60_000;

/**
 * A step that the deadline stops after this long has failed, so that the deadline does not hide a hanging test. The margin
 * allows for a slow machine, and for a test that must first build a release.
 */
const overdueMsOf = (step: Step): number =>
  step.lane === 'simulated' ? Infinity : 300_000 + 5_000 * usualSeconds(step);

export interface Outcome {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  readonly seconds: number;
}

export interface StepRunner {
  /** At this `performance.now()`, running steps are stopped. They and later ones count only if they are required. */
  readonly deadlineMs: number;
  logOf(step: Step): string;
  ended(step: Step, outcome: Outcome): void;
}

export async function runSteps(steps: readonly Step[], runner: StepRunner): Promise<void> {
  const drain = async (lane: Step['lane'], workers: number): Promise<void> => {
    const waiting = steps.filter((step) => step.lane === lane);
    const work = async (): Promise<void> => {
      for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) {
        const outcome = await runStep(step, runner.logOf(step), runner.deadlineMs - performance.now());
        if (step.isRequired === true && (outcome === undefined || outcome.passed + outcome.failed === 0)) {
          appendFileSync(runner.logOf(step), '\nThe step is required, but it was skipped or ran out of time.\n');
          runner.ended(step, { passed: 0, skipped: 0, seconds: 0, ...outcome, failed: 1 });
        } else if (outcome !== undefined) runner.ended(step, outcome);
      }
    };
    await Promise.all(Array.from({ length: workers }, work));
  };
  await Promise.all([drain('real', AT_ONCE).then(() => drain('alone', 1)), drain('simulated', AT_ONCE)]);
  await drain('idle', 1);
}

/** Returns undefined if the step does not fit into the time that is left, and none of its tests has failed by then. */
async function runStep(step: Step, logPath: string, leftMs: number): Promise<Outcome | undefined> {
  const { command, env, lane, needs = [] } = step;
  if (leftMs <= 0) return undefined;
  if (describeMissing(needs) !== undefined) return { passed: 0, failed: 0, skipped: 1, seconds: 0 };
  const startMs = performance.now();
  const log = openSync(logPath, 'w');
  const [program, ...words] = command;
  const child = spawn(program, words, {
    cwd: ROOT,
    env: { ...process.env, ...env },
    stdio: ['ignore', log, log],
  });
  closeSync(log);
  if (lane === 'simulated' && child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_LOW);
  let isStopped = false;
  const stop = (): void => {
    isStopped = true;
    appendFileSync(logPath, '\nThe step ran out of time, and was killed.\n');
    if (child.pid !== undefined) killTree(child.pid);
  };
  const timer = setTimeout(stop, Math.min(leftMs, timeoutMsOf(step)));
  const [status] = (await once(child, 'exit')) as [number | null];
  clearTimeout(timer);
  const output = readFileSync(logPath, 'utf8');
  const isCutShort = isStopped && leftMs < Math.min(timeoutMsOf(step), overdueMsOf(step));
  if (isCutShort && !/^ *✖ /mu.test(output)) return undefined;
  return { ...countsIn(output, status === 0), seconds: (performance.now() - startMs) / 1000 };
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

/** Returns the commands with which a simulation says that its failed seeds can be replayed. */
export function replaysIn(output: string): string[] {
  return [...new Set(output.match(/replay: npm run [\w :.-]+/g))];
}
