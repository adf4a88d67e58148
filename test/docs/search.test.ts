/** The example of docs/search.md gets exactly the replies that it shows. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { splitWords } from '../../src/config/config-file.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { startKvorum } from '../support/server-process.ts';

const page = readFileSync(new URL('../../../docs/search.md', import.meta.url), 'utf8');

/** The lines that redis-cli prints for a reply. */
function linesOf(reply: RespValue): string[] {
  if (reply instanceof RespSimple) return [reply.text];
  if (reply instanceof RespError) return [`(error) ${reply.message}`];
  if (typeof reply === 'number') return [`(integer) ${reply}`];
  if (!Array.isArray(reply)) return [JSON.stringify(reply)];
  return reply.flatMap((item, i) => linesOf(item).map((line, n) => (n === 0 ? `${i + 1}) ` : '   ') + line));
}

test('the example of the search manual', async (context) => {
  const server = await startKvorum();
  context.after(() => server.stop());
  const client = await RawClient.connect({ port: server.port });
  const blocks = [...page.matchAll(/^```console\n(.*?)^```/gms)].map((match) => match[1] ?? '');
  const steps = blocks.flatMap((block) => block.split(/^> /m).slice(1));
  assert.ok(steps.length > 10);
  for (const step of steps) {
    const [command = '', ...shown] = step.trimEnd().split('\n');
    assert.deepEqual(
      linesOf(await client.call(...(splitWords(command) ?? []).map((word) => Buffer.from(word, 'latin1')))),
      shown,
      command,
    );
  }
  await client.close();
});
