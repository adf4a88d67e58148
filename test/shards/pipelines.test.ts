/** Pipelines of a plain client, on a machine whose chains are longer than those between separate nodes. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../support/long-tests.ts';
import { RawClient } from '../support/raw-client.ts';
import { call, machineFor, untilSettled } from './support.ts';

void test('a chain through four shards answers as the commands do alone', long(), async (context) => {
  const machine = await machineFor(context, 4);
  await untilSettled(machine, 4);
  const forms = ['ZADD z# 1.5 a 2 b', 'ZPOPMIN z#', 'ZRANGE z# 0 -1 WITHSCORES', 'INCR n#', 'MGET n# n0 n9'];
  const commands = Array.from({ length: 20 }, (_, i) =>
    forms.map((form) => form.replaceAll('#', `${i}`).split(' ')),
  ).flat();
  const client = await RawClient.connect({ port: machine.port });
  const chains = async (): Promise<number> =>
    Number(/chained_batches:(\d+)/.exec(String(await call(machine.port, 'INFO', 'everything')))?.[1]);
  for (const protocol of [2, 3]) {
    await client.pipeline([
      ['HELLO', protocol],
      ['SELECT', protocol],
    ]);
    const alone = [];
    for (const command of commands) alone.push(await client.call(...command));
    await client.call('SELECT', protocol + 2);
    const before = await chains();
    assert.deepEqual(await client.pipeline(commands), alone);
    assert.ok((await chains()) > before);
  }
  await client.close();
});
