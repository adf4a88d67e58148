/** Runs `kvorum changes` on the real network and disk. */

import { silentLog } from '../env/env.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { abortOnStopSignals } from '../env/stop-signals.ts';
import { runChanges } from '../tools/run-changes.ts';

/** Returns the exit code of `kvorum changes <argv>`. */
export function runChangesHere(argv: readonly string[]): Promise<number> {
  const { network, timers, disk } = createNodeEnv({ log: silentLog });
  const interrupt = new AbortController();
  abortOnStopSignals(['SIGINT', 'SIGTERM'], interrupt);
  // The callback of the write reports a closed pipe.
  process.stdout.on('error', () => undefined);
  return runChanges(argv, {
    network,
    timers,
    disk,
    signal: interrupt.signal,
    password: process.env['KVORUM_AUTH'],
    write: (text) =>
      new Promise((resolve, reject) => process.stdout.write(text, (error) => (error ? reject(error) : resolve()))),
    printError: (text) => console.error(text),
  });
}
