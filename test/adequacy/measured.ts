/** The code whose tests are measured, and where the measurements are kept. */

import { fileURLToPath } from 'node:url';

export const MEASURED = ['engine', 'repl', 'cluster', 'tools/backup', 'tools/archive'] as const;

export const REPORTS = fileURLToPath(new URL('../../../.check/coverage/', import.meta.url));
/** V8's counts, in one file for each process. */
export const COUNTS = `${REPORTS}counts/`;

/** A process without this variable at its end records nothing. Its value is the test file that has started the process. */
export const STEP_VARIABLE = 'KVORUM_COVERED_STEP';
