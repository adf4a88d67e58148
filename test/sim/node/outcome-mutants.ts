/** Wrong ways to find the outcome of a forwarded write, each with a seed of outcome-scene.ts that catches it. */

import type { Patch } from './mutant-loader.ts';

export const outcomeMutants = {
  retriesWhatWasApplied: {
    why: 'the origin sends a write again although the lineage has its receipt',
    file: 'repl/forwarding/outcome-finder.js',
    find: 'return { result: walked.found };',
    replace: "return 'not-applied';",
    seed: 1,
  },
  runsExpiredRequests: {
    why: 'a coordinator that returns runs a write that its origin has made elsewhere in the meantime',
    file: 'repl/forwarding/tracked-request.js',
    find: 'return id < stamp && stamp <= expiry;',
    replace: 'return id < stamp;',
    seed: 13,
  },
  commitsUnannounced: {
    why: 'a forwarded transaction commits with locks, and its origin does not know the lane',
    file: 'repl/transactions/transaction.js',
    find: 'known.mayCommit !== undefined &&',
    replace: 'false &&',
    seed: 1,
  },
} as const satisfies Readonly<Record<string, Patch & { readonly why: string; readonly seed: number }>>;
