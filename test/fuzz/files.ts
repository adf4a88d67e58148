/** Which test files the suite `fuzz` runs. */

import { readFileSync } from 'node:fs';
import { ROOT, testFiles } from '../check/steps.ts';

/** Returns the tests of parsers that take their number of runs from KVORUM_FUZZ_RUNS, as paths without an extension. */
export function fuzzFiles(): string[] {
  return testFiles()
    .filter((file) => /^test\/(?:fuzz|resp|json|search)\/[^/]+$/.test(file))
    .filter((file) => /fuzz-options|damage\.ts|KVORUM_FUZZ_RUNS/.test(readFileSync(`${ROOT}${file}.ts`, 'utf8')));
}
