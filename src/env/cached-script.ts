/**
 * Runs the body of a bundle with the bytecode that the build has saved for it (scripts/bundle.js), so that a start need not
 * parse five megabytes. Node.js 20 has no such cache for modules.
 *
 * V8 checks only its own version, its flags and the length of the source. Patch releases of Node.js share these, and crash on
 * each other's bytecode. So the cache file begins with a seal, the SHA-256 of what `sealOf` names, and the bytecode follows.
 */

import { createHash } from 'node:crypto';
import { closeSync, fstatSync, openSync, readFileSync, readSync, writeFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32c } from '@node-rs/crc32';

const SEAL_BYTES = 32;

/** The start of a binary has the sizes of its segments and its build ID, which is the linker's hash of the other 100 MB. */
const BINARY_HEAD_BYTES = 64 * 1024;

export interface CachedScript {
  readonly exports: unknown;
  readonly usesCache: boolean;
}

/** The file holds one function expression, which is called with `imports`. */
export function runCachedScript(file: URL, imports: readonly unknown[]): CachedScript {
  const source = readFileSync(file);
  const script = new Script(source.toString(), { filename: file.href, cachedData: savedBytecode(file, source) });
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
  const source = readFileSync(file);
  setFlagsFromString('--no-lazy');
  const script = new Script(source.toString(), { filename: file.href });
  // V8 accepts bytecode only under the flags with which it was saved.
  setFlagsFromString('--lazy');
  const bytecode = script.createCachedData();
  writeFileSync(cacheOf(file), Buffer.concat([sealOf(source, bytecode), bytecode]));
}

/** Returns the saved bytecode if this binary has made it from this source. */
function savedBytecode(file: URL, source: Buffer): Buffer | undefined {
  try {
    const saved = readFileSync(cacheOf(file));
    const bytecode = saved.subarray(SEAL_BYTES);
    return sealOf(source, bytecode).equals(saved.subarray(0, SEAL_BYTES)) ? bytecode : undefined;
  } catch {
    // There is no cache, or a sandbox hides the binary. Compiling the source is always right.
    return undefined;
  }
}

function sealOf(source: Buffer, bytecode: Buffer): Buffer {
  const hash = createHash('sha256');
  hash.update(JSON.stringify([process.versions, process.config, crc32c(source), crc32c(bytecode)]));
  for (const path of nodeBinaries()) {
    const head = Buffer.alloc(BINARY_HEAD_BYTES);
    const descriptor = openSync(path, 'r');
    try {
      readSync(descriptor, head);
      hash.update(head).update(String(fstatSync(descriptor).size));
    } finally {
      closeSync(descriptor);
    }
  }
  return hash.digest();
}

/** In the packages of Debian and conda-forge, V8 is in a shared library. */
function nodeBinaries(): string[] {
  if (process.platform !== 'linux') return [process.execPath];
  const library = /\/.*\/libnode\.so.*/.exec(readFileSync('/proc/self/maps', 'utf8'));
  return ['/proc/self/exe', ...(library ?? [])];
}

function cacheOf(file: URL): URL {
  return new URL(file.href.replace(/\.js$/, '.cache'));
}
