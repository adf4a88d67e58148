/**
 * The package as an application gets it: installed outside the checkout, from `npm pack` and from a git URL. The test
 * uses the Node.js that is first on PATH. The git URL has only what is committed.
 */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { freePort } from '../support/free-port.ts';
import { startServer } from '../support/server-process.ts';
import { sdkIn } from './aws-sdk.ts';
import { CHECKOUT, eventually, run } from './sandbox.ts';

const scratch = mkdtempSync(join(tmpdir(), 'kvorum-install-'));
after(() => rmSync(scratch, { recursive: true, force: true }));

const SOURCES: Record<string, () => Promise<string>> = {
  'npm pack': async () => {
    const output = await run('npm', ['pack', '--silent', '--pack-destination', scratch], { cwd: CHECKOUT });
    return join(scratch, output.split('\n').at(-1) ?? '');
  },
  'a git URL': async () => `git+file://${CHECKOUT}#${await run('git', ['rev-parse', 'HEAD'], { cwd: CHECKOUT })}`,
};

/** It compiles only if the package has its type declarations. */
const APPLICATION = `
  import { Redis } from 'ioredis';
  import { withKvorum } from 'kvorum/client';
  const redis = withKvorum(new Redis(Number(process.argv[2])));
  await redis.kv.compareAndSet('greeting', null, 'hello');
  const value: string | null = await redis.kv.at('one').get('greeting');
  console.log(value);
  await redis.quit();`;

for (const [name, specifier] of Object.entries(SOURCES)) {
  void test(`installed from ${name}, the server, the console and the client module work`, async () => {
    const cwd = join(scratch, name);
    mkdirSync(cwd);
    writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }');
    writeFileSync(join(cwd, 'application.ts'), APPLICATION);
    const others = ['ioredis@6', 'typescript@7', '@types/node@20'];
    await run('npm', ['install', '--no-audit', '--no-fund', await specifier(), ...others], { cwd });
    await run('npx', ['tsc', '--strict', '--module', 'nodenext', '--types', 'node', 'application.ts'], { cwd });
    assert.match(readFileSync(join(cwd, 'node_modules/kvorum/packaging/kvorum.conf'), 'utf8'), /^dir /m);

    assert.deepEqual(sdkIn(cwd), sdkIn(CHECKOUT));

    const consolePort = await freePort();
    const flags = ['--console-port', String(consolePort)];
    const server = await startServer(join(cwd, 'node_modules/.bin/kvorum'), [], { flags });
    try {
      assert.equal(await run('node', ['application.js', String(server.port)], { cwd }), 'hello');
      assert.equal(await run('node', ['--print', "typeof require('kvorum/client').withKvorum"], { cwd }), 'function');
      const address = `http://127.0.0.1:${consolePort}/`;
      const page = await eventually(async () => (await fetch(address)).text());
      const files = [...page.matchAll(/(?:src|href)="([^"#:]+)"/g)].map((match) => match[1] ?? '');
      assert.ok(files.some((file) => file.includes('.js')));
      for (const file of files) assert.equal((await fetch(new URL(file, address))).status, 200, file);
    } finally {
      await server.stop();
    }
  });
}
