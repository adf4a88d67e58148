/**
 * `kvorum cutover` closes Redis and Kvorum alike with `CLIENT PAUSE 315360000000 WRITE`: ten years, since a pause needs an
 * end. A node recognises a cut-over by this number, also that of an earlier release, so it never changes.
 */
export const CLOSING_PAUSE_MS = 10 * 365 * 24 * 3_600_000;
