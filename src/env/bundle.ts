/** The program in one piece, which scripts/bundle.js makes after the compiler. */

import { statSync } from 'node:fs';

/** Returns the bundle's URL, or undefined if it was not built or the compiler has run since. */
export function currentBundle(): string | undefined {
  const bundle = new URL('../../bundle/program.js', import.meta.url);
  const madeMs = changedMs(bundle);
  // A package has no notes of the compiler.
  const isCurrent = madeMs !== undefined && madeMs >= (changedMs(new URL('../../.tsbuildinfo', import.meta.url)) ?? 0);
  return isCurrent ? bundle.href : undefined;
}

function changedMs(file: URL): number | undefined {
  return statSync(file, { throwIfNoEntry: false })?.mtimeMs;
}
