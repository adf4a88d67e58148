/** The kernel drops the signals that the first process of a container does not handle. Any other process would end. */

import { constants } from 'node:os';

/** The exit code of a process that a signal has ended is this plus the number of the signal, as in a shell. */
const SIGNALLED = 128;

/** Makes process 1 end on these signals whenever no other part of the program listens for them. */
export function endOnUnhandledSignals(): void {
  if (process.pid !== 1) return;
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(SIGNALLED + constants.signals[signal]);
    });
  }
}
