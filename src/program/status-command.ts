/** Runs `kvorum status` on the real network. */

import { createNodeEnv } from '../env/node-env.ts';
import { silentLog } from '../env/env.ts';
import { runStatus } from '../tools/status/run-status.ts';

/** Returns the exit code of `kvorum status <argv>`. */
export function runStatusHere(argv: readonly string[]): Promise<number> {
  const { network, timers, clock, disk } = createNodeEnv({ log: silentLog });
  return runStatus(argv, {
    network,
    timers,
    clock,
    disk,
    print: (text) => console.log(text),
    printError: (text) => console.error(text),
    password: process.env['KVORUM_AUTH'],
    isTerminal: process.stdout.isTTY,
  });
}
