/** Runs `kvorum status`, `kvorum events`, `kvorum prefixes` and `kvorum cluster` on the real network. */

import { createNodeEnv } from '../env/node-env.ts';
import { silentLog } from '../env/env.ts';
import { runCluster } from '../tools/cluster/run-cluster.ts';
import { runEvents } from '../tools/run-events.ts';
import { runPrefixes } from '../tools/run-prefixes.ts';
import { runStatus, type StatusParts } from '../tools/status/run-status.ts';

/** Returns the exit code of `kvorum status <argv>`. */
export function runStatusHere(argv: readonly string[]): Promise<number> {
  return runStatus(argv, realParts());
}

/** Returns the exit code of `kvorum cluster <argv>`. */
export function runClusterHere(argv: readonly string[]): Promise<number> {
  return runCluster(argv, realParts());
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
