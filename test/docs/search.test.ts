/** The examples in the pages on search, aggregations and JSON get exactly the replies that they show. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { splitWords } from '../../src/config/config-file.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { startKvorum } from '../support/server-process.ts';

const pages = ['search', 'aggregate', 'json'].map((name) =>
  readFileSync(new URL(`../../../docs/${name}.md`, import.meta.url), 'utf8'),
);

/** The lines that redis-cli prints for a reply. */
function linesOf(reply: RespValue): string[] {
  if (reply instanceof RespSimple) return [reply.text];
  if (reply instanceof RespError) return [`(error) ${reply.message}`];
  if (typeof reply === 'number') return [`(integer) ${reply}`];
  if (!Array.isArray(reply)) return [JSON.stringify(reply)];
  return reply.flatMap((item, i) => linesOf(item).map((line, n) => (n === 0 ? `${i + 1}) ` : '   ') + line));
}

test('the examples of the manual', async (context) => {
  const server = await startKvorum();
  context.after(() => server.stop());
  const client = await RawClient.connect({ port: server.port });
  for (const page of pages) {
    await client.call('FLUSHALL');
    const blocks = [...page.matchAll(/^```console\n(.*?)^```/gms)].map((match) => match[1] ?? '');
    const steps = blocks.flatMap((block) => block.split(/^> /m).slice(1));
    assert.ok(steps.length >= (page === pages[0] ? 11 : 5));
    for (const step of steps) {
      const [command = '', ...shown] = step.trimEnd().split('\n');
      assert.deepEqual(
        linesOf(await client.call(...(splitWords(command) ?? []).map((word) => Buffer.from(word, 'latin1')))),
        shown,
        command,
      );
    }
  }
  await client.close();
});
