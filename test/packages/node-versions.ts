/** One package and one data directory go through the supported versions of Node.js, which come from conda-forge. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { RawClient } from '../support/raw-client.ts';
import { RespSimple } from '../support/resp-decoder.ts';
import { scratch } from '../support/scratch.ts';
import { startServer } from '../support/server-process.ts';
import { CHECKOUT, run } from './sandbox.ts';

/** V8 takes the bytecode of one of these for that of another. */
const PATCHES = ['20.19.6', '20.20.1', '20.20.2'];
const VERSIONS = [...PATCHES, '22', '24', '26'];

const [installed, directory, prefixes] = [scratch(), scratch(), scratch()];
const nodeOf = (version: string): string => join(prefixes, version, 'bin/node');
const urlOf = (path: string): string => JSON.stringify(pathToFileURL(join(installed, 'dist', path)));
const evaluate = (version: string, code: string): Promise<string> =>
  run(nodeOf(version), ['--input-type=module', '--eval', code]);

await run('sh', [join(CHECKOUT, 'packaging/stage.sh'), installed]);
for (const version of VERSIONS)
  await run('micromamba', ['create', '-yq', '-p', join(prefixes, version), '-c', 'conda-forge', `nodejs=${version}`]);

let starts = 0;

/** SAVE also uses the worker threads, the native modules and a second process. */
async function assertServes(version: string): Promise<void> {
  const server = await startServer(nodeOf(version), [join(installed, 'dist/src/main.js')], { directory });
  try {
    const client = await RawClient.connect(server);
    assert.equal(await client.call('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'starts'), ++starts);
    assert.deepEqual(await client.call('SAVE'), new RespSimple('OK'));
    await client.close();
  } finally {
    assert.deepEqual(await server.stop(), { code: 0, signal: null });
  }
}

for (const version of VERSIONS) void test(`the package serves under Node.js ${version}`, () => assertServes(version));

for (const maker of PATCHES) {
  void test(`only ${maker} uses the bytecode that it has saved, and the other patch versions serve too`, async () => {
    await evaluate(
      maker,
      `(await import(${urlOf('src/env/cached-script.js')})).saveBytecode(new URL(${urlOf('bundle/serve.body.js')}))`,
    );
    for (const version of PATCHES) {
      const uses = await evaluate(version, `console.log((await import(${urlOf('bundle/serve.js')})).script.usesCache)`);
      assert.equal(uses, String(version === maker), version);
      await assertServes(version);
    }
  });
}
