/** Runs `kvorum status`, `kvorum events`, `kvorum prefixes` and `kvorum cluster` on the real network. */

import { createNodeEnv } from '../env/node-env.ts';
import { silentLog } from '../env/env.ts';
import { abortOnStopSignals } from '../env/stop-signals.ts';
import { runCluster } from '../tools/cluster/run-cluster.ts';
import { runEvents } from '../tools/run-events.ts';
import { runPrefixes } from '../tools/run-prefixes.ts';
import { runStatus, type StatusParts } from '../tools/status/run-status.ts';

const INTERRUPTED =
  '\nkvorum cluster: interrupted. Moves that have been ordered go on. Repeat the command to wait for them and to finish ' +
  'a removal, or run KV.REBALANCE CANCEL.';

/** What a shell reports for a process that SIGINT has ended. */
const EXIT_BY_SIGINT = 130;

/** Returns the exit code of `kvorum status <argv>`. */
export function runStatusHere(argv: readonly string[]): Promise<number> {
  return runStatus(argv, realParts());
}

/** Returns the exit code of `kvorum cluster <argv>`. */
export function runClusterHere(argv: readonly string[]): Promise<number> {
  const parts = realParts();
  const interrupt = new AbortController();
  abortOnStopSignals(['SIGINT'], interrupt);
  interrupt.signal.addEventListener('abort', () => {
    parts.printError(INTERRUPTED);
    process.exit(EXIT_BY_SIGINT);
  });
  return runCluster(argv, parts);
}

/** Returns the exit code of `kvorum events <argv>`. */
export function runEventsHere(argv: readonly string[]): Promise<number> {
  return runEvents(argv, realParts());
}

/** Returns the exit code of `kvorum prefixes <argv>`. */
export function runPrefixesHere(argv: readonly string[]): Promise<number> {
  return runPrefixes(argv, realParts());
}

function realParts(): StatusParts {
  const { network, timers, clock, disk } = createNodeEnv({ log: silentLog });
  return {
    network,
    timers,
    clock,
    disk,
    print: (text) => console.log(text),
    printError: (text) => console.error(text),
    password: process.env['KVORUM_AUTH'],
    isTerminal: process.stdout.isTTY,
  };
}
