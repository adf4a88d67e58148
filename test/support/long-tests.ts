/** Tests that take too long for `npm test`. They show as skipped there, and `npm run check` runs them. */

export const LONG_TESTS = 'KVORUM_LONG_TESTS';

export const RUNS_LONG_TESTS = process.env[LONG_TESTS] === '1';

/** Options for `test` or `describe` that skip it in `npm test`, unless it `isShort`. */
export function long(isShort = false): { readonly skip: string | false } {
  return { skip: isShort || RUNS_LONG_TESTS ? false : 'it is long: use npm run check' };
}
