import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InFlight } from '../../../src/repl/register/in-flight.ts';

void test('entries outlast all that come and go, and a walk leaves out what is deleted during it', () => {
  const map = new InFlight<number, string>();
  for (const [key, value] of ['a', 'b', 'c'].entries()) map.set(key, value);
  const seen: string[] = [];
  for (const value of map.values()) {
    seen.push(value);
    for (let key = 10; key < 10_000; key++) {
      map.set(key, 'passing');
      map.delete(key);
    }
    map.delete(1);
  }
  assert.deepEqual(seen, ['a', 'c']);
  assert.deepEqual([map.size, map.get(0), map.has(1), map.get(2)], [2, 'a', false, 'c']);
});
