/** Waiting, on the real clock, for what a server does in the background. */

import { setTimeout as sleep } from 'node:timers/promises';

/** Only a failing test waits this long, so it allows for a very busy machine. */
const TIMEOUT_MS = 120_000;
const POLL_MS = 50;

/** Polls until the condition holds. Rejects after the timeout, or if the condition throws. */
export async function until(
  what: string | (() => string),
  holds: () => boolean | Promise<boolean>,
  timeoutMs = TIMEOUT_MS,
): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  while (!(await holds())) {
    if (performance.now() > deadlineMs)
      throw new Error(`after ${timeoutMs / 1000} s it is not true that ${typeof what === 'string' ? what : what()}`);
    await sleep(POLL_MS);
  }
}

/** Repeats `attempt` until it succeeds. Rejects with its last error after the timeout. */
export async function eventually<T>(attempt: () => Promise<T>, timeoutMs = TIMEOUT_MS): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
      await sleep(POLL_MS);
    }
  }
}
