/** The options of a fast-check property: `KVORUM_FUZZ_RUNS` overrides its number of runs, and `KVORUM_FUZZ_SEED` its seed. */
export function fuzzOptions(runs: number): { numRuns: number; seed?: number } {
  const { KVORUM_FUZZ_RUNS: numRuns = runs, KVORUM_FUZZ_SEED: seed } = process.env;
  return { numRuns: Number(numRuns), ...(seed === undefined ? {} : { seed: Number(seed) }) };
}
