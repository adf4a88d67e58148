/** Switches on the mode of src/util/loans.ts, in which lent memory is overwritten. KVORUM_TEST_OVERWRITE_LOANS=0 prevents that. */

import { loans } from '../../src/util/loans.ts';

/** The environment of a server that is to run in this mode. */
export const OVERWRITTEN_LOANS = { KVORUM_TEST_OVERWRITE_LOANS: process.env['KVORUM_TEST_OVERWRITE_LOANS'] ?? '1' };

/** For the product's code in this process. */
export function overwriteLoans(): void {
  loans.areOverwritten = OVERWRITTEN_LOANS.KVORUM_TEST_OVERWRITE_LOANS === '1';
}
