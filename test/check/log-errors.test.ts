/** A process fails if one of its nodes logs an error that it has not declared. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runProgram } from '../support/redis-process.ts';

const from = (path: string): string => JSON.stringify(new URL(path, import.meta.url));

const PROGRAMS = {
  real: `const { startKvorum } = await import(${from('../support/server-process.js')});
    const { RawClient } = await import(${from('../support/raw-client.js')});
    const server = await startKvorum({ flags: ['--checkpoint-dir', '/dev/null/none'] });
    await (await RawClient.connect(server)).call('SAVE');
    await server.stop();`,
  simulated: `const { Stage } = await import(${from('../sim/node/stage.js')});
    const stage = await Stage.open({ nodes: 1, seed: 1 });
    stage.machines[0].node.server.env.log.error('SAVE failed');`,
};

const DECLARATION = `(await import(${from('../support/log-errors.js')})).expectLogErrors(/SAVE failed/);`;

for (const [harness, program] of Object.entries(PROGRAMS)) {
  void test(`an error of a ${harness} node fails the process unless it is declared`, async () => {
    const run = (source: string) => runProgram(process.execPath, ['--input-type=module', '--eval', source]);
    const undeclared = await run(program);
    assert.match(undeclared.stderr, /unexpected error in a node's log: .*SAVE failed/);
    assert.equal(undeclared.code, 1);
    assert.equal((await run(DECLARATION + program)).code, 0);
  });
}
