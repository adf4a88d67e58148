/** V8 itself accepts all the bytecode that is refused here. test/packages/node-versions.ts uses real releases of Node.js. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { scratch } from '../support/scratch.ts';

const MODULE = new URL('../../src/env/cached-script.js', import.meta.url).href;

class SavedScript {
  readonly source = join(scratch(), 'body.js');
  readonly cache = this.source.replace(/js$/, 'cache');

  constructor() {
    writeFileSync(this.source, '(function () { return 1; })');
    this.evaluate('saveBytecode(file)');
  }

  run(prelude = ''): unknown {
    return JSON.parse(this.evaluate(`${prelude}; console.log(JSON.stringify(runCachedScript(file, [])))`));
  }

  /** Each call has a process of its own, because V8 remembers what it has compiled. */
  private evaluate(code: string): string {
    const program = `import { runCachedScript, saveBytecode } from '${MODULE}';
      const file = new URL('${pathToFileURL(this.source).href}'); ${code}`;
    return execFileSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' });
  }
}

test('bytecode is used by the Node.js that saved it, and by no other patch release', () => {
  const script = new SavedScript();
  assert.deepEqual(script.run(), { exports: 1, usesCache: true });
  const update = "Object.defineProperty(process.versions, 'node', { value: process.versions.node + 1 })";
  assert.deepEqual(script.run(update), { exports: 1, usesCache: false });
});

test('the bytecode of another source of the same length is not used', () => {
  const script = new SavedScript();
  writeFileSync(script.source, '(function () { return 2; })');
  assert.deepEqual(script.run(), { exports: 2, usesCache: false });
});

test('a script runs without its bytecode if that is changed or missing', () => {
  const script = new SavedScript();
  appendFileSync(script.cache, Buffer.alloc(8));
  assert.deepEqual(script.run(), { exports: 1, usesCache: false });
  rmSync(script.cache);
  assert.deepEqual(script.run(), { exports: 1, usesCache: false });
});
