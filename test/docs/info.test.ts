/** The reference of INFO has every field of Kvorum's own sections, and no field that INFO lacks. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RawClient } from '../support/raw-client.ts';
import { startKvorum } from '../support/server-process.ts';
import { firstColumnTerms } from './tables.ts';

const namesIn = (info: string): string[] => [...info.matchAll(/^(\w+):/gm)].map(([, name = '']) => name);

const matches = (term: string, name: string): boolean => new RegExp(`^${term.replaceAll('*', '.*')}$`).test(name);

void test('the reference of INFO agrees with a node', async (context) => {
  const server = await startKvorum({ flags: ['--cluster-enabled', 'yes'] });
  context.after(() => server.stop());
  const client = await RawClient.connect({ port: server.port });
  const info = String(await client.call('INFO', 'everything', 'health'));
  await client.close();

  const terms = firstColumnTerms('info', 'field');
  const [all, own] = [namesIn(info), namesIn(info.slice(info.indexOf('# Kvorum')))];
  assert.ok(own.length > 150);
  assert.deepEqual(
    own.filter((name) => !terms.some((term) => matches(term, name))),
    [],
  );
  assert.deepEqual(
    terms.filter((term) => !all.some((name) => matches(term, name))),
    [],
  );
});
