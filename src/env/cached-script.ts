/**
 * Runs the body of a bundle with the bytecode that the build has saved for it (scripts/bundle.js), so that a start need not
 * parse five megabytes. Node.js 20 has no such cache for modules. V8 ignores bytecode of another version.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';

export interface CachedScript {
  readonly exports: unknown;
  readonly usesCache: boolean;
}

/** The file holds one function expression, which is called with `imports`. */
export function runCachedScript(file: URL, imports: readonly unknown[]): CachedScript {
  const cache = cacheOf(file);
  const cached = existsSync(cache) ? { cachedData: readFileSync(cache) } : {};
  const script = new Script(readFileSync(file, 'utf8'), { filename: file.href, ...cached });
  const body = script.runInThisContext() as (imported: readonly unknown[]) => unknown;
  return {
    exports: body(imports),
    usesCache: script.cachedDataRejected === false,
  };
}

/**
 * Saves the bytecode of all functions in the file. V8 would compile each at its first call, so a node would be at its slowest
 * during its first transaction or failover.
 */
export function saveBytecode(file: URL): void {
  setFlagsFromString('--no-lazy');
  const script = new Script(readFileSync(file, 'utf8'), { filename: file.href });
  // V8 accepts bytecode only under the flags with which it was saved.
  setFlagsFromString('--lazy');
  writeFileSync(cacheOf(file), script.createCachedData());
}

function cacheOf(file: URL): URL {
  return new URL(file.href.replace(/\.js$/, '.cache'));
}
