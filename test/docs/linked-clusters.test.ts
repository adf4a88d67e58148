/** Runs the tables of concurrent commands in docs/data-centres.md on two centres. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { decodeRowState } from '../../src/keyspace/state/row-state.ts';
import { latin1 } from '../../src/util/bytes.ts';
import { advance, exchange, settle, twoCentres } from '../links/crdt/centres.ts';

const page = readFileSync(new URL('../../../docs/data-centres.md', import.meta.url), 'utf8');
const section = page.slice(page.indexOf('## Concurrent commands'), page.indexOf('### Discarded values'));
const rows = section.split('\n').filter((line) => line.startsWith('|') && line.includes('`'));

void test('concurrent commands have the results that the manual gives', async () => {
  assert.ok(rows.length > 30);
  const centres = twoCentres();
  const [a, b] = centres;
  for (const row of rows) {
    const cells = row.split('|').map((cell) => [...cell.matchAll(/`([^`]+)`/g)].map((match) => match[1] as string));
    const [, before = [], [first = ''] = [], [second = ''] = [], [read = '', expected] = [], discarded] = cells;
    for (const line of before) await a.line(line);
    await exchange(centres);
    for (const [centre, line] of [[a, first] as const, [b, second] as const]) {
      advance(centres, 1);
      assert.doesNotMatch(String(await centre.line(line)), /^-[A-Z]/, row);
    }
    await exchange(centres);
    for (const centre of centres) {
      assert.equal([await centre.line(read)].flat().join(' '), expected, row);
      const { ledger } = centre.server;
      assert.deepEqual(
        ledger.entries().map(({ state }) => latin1(decodeRowState(state as Uint8Array).value)),
        discarded,
        row,
      );
      ledger.clear();
    }
    await a.line('DEL k other');
    await settle(centres);
  }
});
