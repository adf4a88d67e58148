/** Runs the subcommands of `kvorum` as an operator does. */

import assert from 'node:assert/strict';
import { type Finished, runProgram } from './redis-process.ts';
import { KVORUM_MAIN } from './server-process.ts';

const TIMEOUT_MS = 240_000;

export function kvorum(...words: readonly string[]): Promise<Finished> {
  return runProgram(process.execPath, [KVORUM_MAIN, ...words], { timeoutMs: TIMEOUT_MS });
}

/** Returns the standard output. Fails unless the exit code is 0. */
export async function succeeds(...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await kvorum(...words);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}
