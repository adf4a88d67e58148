/**
 * Runs the body of a bundle with the bytecode that the build has saved for it (scripts/bundle.js), so that a start need not
 * parse five megabytes. Node.js 20 has no such cache for modules. V8 ignores bytecode of another version.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { Script } from 'node:vm';

export interface CachedScript {
  readonly exports: unknown;
  readonly usesCache: boolean;
  /** Saves the bytecode of all functions that have run so far. */
  saveCache(): void;
}

/** The file holds one function expression, which is called with `imports`. */
export function runCachedScript(file: URL, imports: readonly unknown[]): CachedScript {
  const cache = new URL(file.href.replace(/\.js$/, '.cache'));
  const cached = existsSync(cache) ? { cachedData: readFileSync(cache) } : {};
  const script = new Script(readFileSync(file, 'utf8'), { filename: file.href, ...cached });
  const body = script.runInThisContext() as (imported: readonly unknown[]) => unknown;
  return {
    exports: body(imports),
    usesCache: script.cachedDataRejected === false,
    saveCache: () => writeFileSync(cache, script.createCachedData()),
  };
}
