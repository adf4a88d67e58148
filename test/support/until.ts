/** Waiting, on the real clock, for what a server does in the background. */

import { AssertionError } from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';

/** Only a failing test waits this long, so it allows for a very busy machine. */
const TIMEOUT_MS = 180_000;

/** Polls become rarer during a long wait, so that they do not slow the server down. */
function pause(startMs: number): Promise<void> {
  return sleep(Math.min(250, 20 + (performance.now() - startMs) / 20));
}

/** Polls until the condition holds. An error, such as a refused connection, counts as false, but a failed assertion ends the wait. */
export async function until(
  what: string | (() => string),
  holds: () => boolean | Promise<boolean>,
  timeoutMs = TIMEOUT_MS,
): Promise<void> {
  const startMs = performance.now();
  for (;;) {
    let reason = '';
    try {
      if (await holds()) return;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      reason = `: ${String(error)}`;
    }
    if (performance.now() > startMs + timeoutMs)
      throw new Error(
        `after ${timeoutMs / 1000} s it is not true that ${typeof what === 'string' ? what : what()}${reason}`,
      );
    await pause(startMs);
  }
}

/** Repeats `attempt` until it succeeds. Rejects with its last error after the timeout. */
export async function eventually<T>(attempt: () => Promise<T>, timeoutMs = TIMEOUT_MS): Promise<T> {
  const startMs = performance.now();
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() > startMs + timeoutMs) throw error;
      await pause(startMs);
    }
  }
}
