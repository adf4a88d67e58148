/** One view for many commands, as the dispatcher has it: what it keeps of a row is what a new view finds. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { type End, List, listToFill } from '../../../src/commands/collections/list-row.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import type { View } from '../../../src/keyspace/rows/view.ts';
import { SeededRandom } from '../../crash/seeded-random.ts';
import { CommandRunner } from '../../support/command-runner.ts';

/** The second is how the first stands in its head's key: a zero byte is escaped. */
const KEYS = ['a\0b', 'a\0\xffb', 'list', 'tsil'].map((key) => Buffer.from(key, 'latin1'));

/** More than a head has room for. */
const FILL = 200;

function itemsOf(view: View, key: Uint8Array): string[] {
  const row = view.row(key);
  if (!row.live) return [];
  assert.equal(row.type, rowType.LIST);
  const list = new List(view.elements(row));
  return list.copy(0, list.length).map((item) => Buffer.from(item).toString());
}

for (let seed = 1; seed <= 20; seed++) {
  test(`pushes and pops through one view, other changes in between: seed ${seed}`, () => {
    const random = new SeededRandom(seed);
    const runner = new CommandRunner();
    const { keyspace } = runner;
    const view = keyspace.newView();
    const model = KEYS.map((): string[] => []);
    let at = 0;
    const push = (on: View, end: End, times: number): void => {
      const items = model[at] as string[];
      on.begin(0, runner.nowMs);
      const list = listToFill(on, on.row(KEYS[at] as Uint8Array));
      for (let i = 0; i < times; i++) {
        const item = `item ${random.below(1e9)}`;
        list.push(end, Buffer.from(item));
        if (end === 'head') items.unshift(item);
        else items.push(item);
      }
      keyspace.commit(on);
    };
    const pop = (end: End): void => {
      const items = model[at] as string[];
      view.begin(0, runner.nowMs);
      const row = view.row(KEYS[at] as Uint8Array);
      assert.equal(row.live, items.length > 0);
      if (!row.live) return;
      const value = Buffer.from(new List(view.elements(row)).pop(end)).toString();
      assert.equal(value, end === 'head' ? items.shift() : items.pop());
      view.removeIfEmpty(row);
      keyspace.commit(view);
    };
    for (let step = 0; step < 2000; step++) {
      if (random.below(10) === 0) at = random.below(KEYS.length);
      const end = random.below(2) === 0 ? 'head' : 'tail';
      const what = random.below(100);
      if (what < 45) push(view, end, 1);
      else if (what < 90) pop(end);
      else if (what < 92) push(view, end, FILL);
      else if (what < 94) push(keyspace.newView(), end, 1);
      else if (what < 95) {
        view.begin(0, runner.nowMs);
        if (random.below(2) === 0) view.remove(view.row(KEYS[at] as Uint8Array));
        else view.flush(0);
        if (view.flushes.size > 0) for (const items of model) items.length = 0;
        (model[at] as string[]).length = 0;
        keyspace.commit(view);
      } else if (what < 97) {
        // The value stays as it stands in the head.
        view.begin(0, runner.nowMs);
        const row = view.row(KEYS[at] as Uint8Array);
        if (row.live) view.setExpiry(row, random.below(2) === 0 ? 0 : runner.nowMs + 1e6);
        keyspace.commit(view);
      } else {
        // Changed and not committed, as by a command that ends with an error.
        view.begin(0, runner.nowMs);
        listToFill(view, view.row(KEYS[at] as Uint8Array)).push(end, Buffer.from('lost'));
      }
      if (step % 20 > 0) continue;
      view.begin(0, runner.nowMs);
      assert.deepEqual(itemsOf(view, KEYS[at] as Uint8Array), model[at]);
      KEYS.forEach((key, i) => assert.deepEqual(itemsOf(keyspace.newView(), key), model[i]));
    }
  });
}
