/** In simulations the store overwrites what it has lent, as soon as its contract allows. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Found } from '../../src/engine/store.ts';
import { must } from '../../src/util/assert.ts';
import { bytesOf, latin1 } from '../../src/util/bytes.ts';
import { Stage } from '../sim/node/stage.ts';

const KEY = bytesOf('\xff\xff\xffkey');

test('a found value lasts for its tick or while it is kept, and that of a cursor for one step', async () => {
  const { machines, loop } = await Stage.open({ nodes: 1, seed: 1 });
  const { store } = must(machines[0]?.node, 'it serves').server.keyspace;
  const batch = store.newBatch();
  batch.put(KEY, bytesOf('value'));
  store.write(batch);
  const found = new Found();
  const isIntact = (): boolean => latin1(found.bytes, found.start, found.end) === 'value';

  store.get(KEY, KEY.length, found);
  assert.ok(isIntact());
  await loop.advance(0);
  assert.ok(!isIntact());

  store.get(KEY, KEY.length, found);
  const release = store.keepFound();
  await loop.advance(10);
  assert.ok(isIntact());
  release();
  await loop.advance(0);
  assert.ok(!isIntact());

  const cursor = store.cursor({ lower: KEY });
  cursor.next();
  const { key, value } = cursor;
  assert.deepEqual(
    [key, value],
    [KEY, bytesOf('value')].map((bytes) => Uint8Array.from(bytes)),
  );
  cursor.next();
  assert.ok(latin1(key) !== latin1(KEY) && latin1(value) !== 'value');
  cursor.close();
});
