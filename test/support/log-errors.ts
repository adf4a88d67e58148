/**
 * An error in a node's log fails the test file or suite that has started the node, unless it has declared the error. Both
 * harnesses report here.
 */

import type { TestContext } from 'node:test';

/** The messages that a full, failing or damaged disk explains. */
export const DISK_ERRORS =
  /failed to (?:store|read|record|retain|write|flush|copy a large)|compaction failed|is damaged|disk error|disk failed|disk is nearly full|SAVE failed/;

const SHOWN = 10;

const expected: RegExp[] = [];
const unexpected = new Set<string>();

/** Declares errors that this process provokes from now on. A pattern is matched against the message and its fields. */
export function expectLogErrors(...patterns: readonly RegExp[]): void {
  for (const pattern of patterns) expected.push(pattern);
}

/** Like `expectLogErrors`, but only until the test ends. */
export function expectLogErrorDuring(test: Pick<TestContext, 'after'>, pattern: RegExp): void {
  expected.push(pattern);
  test.after(() => void expected.splice(expected.indexOf(pattern), 1));
}

/** Returns false if the error is unexpected. The process then ends with a failure, whatever its tests assert. */
export function noteLogError(line: string): boolean {
  if (expected.some((pattern) => pattern.test(line))) return true;
  if (unexpected.size === 0) process.once('exit', fail);
  if (unexpected.size < SHOWN) unexpected.add(line);
  return false;
}

/** Only the JSON format tells errors from warnings. */
export function isErrorLine(line: string): boolean {
  return line.startsWith('{"level":50,');
}

function fail(): void {
  for (const line of unexpected) console.error(`unexpected error in a node's log: ${line}`);
  process.exitCode = Number(process.exitCode) || 1;
}
