import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../../src/util/byte-cursor.ts';
import { addDecimals, parseDecimal, subtractDecimals } from '../../../src/links/crdt/decimal.ts';
import {
  addToEntries,
  type Entries,
  joinEntries,
  NO_ENTRIES,
  removeEntries,
  writeEntry,
} from '../../../src/links/crdt/entries.ts';
import { shownValue } from '../../../src/links/crdt/kinds.ts';
import { readEntries, writeEntries } from '../../../src/links/crdt/record.ts';
import { elementKind } from '../../../src/keyspace/linked/link-header.ts';
import { latin1 } from '../../../src/util/bytes.ts';
import { fuzzOptions } from '../../support/fuzz-options.ts';

const step = fc.record({
  action: fc.constantFrom('write', 'remove', 'add', 'add', 'merge', 'merge'),
  centre: fc.integer({ min: 0, max: 2 }),
  amount: fc.integer({ min: -9, max: 99 }),
  /** Selects any earlier state of any centre, for a merge. */
  from: fc.nat(),
});
const history = fc.array(step, { minLength: 1, maxLength: 30, size: 'max' });
type History = typeof history extends fc.Arbitrary<infer T> ? T : never;

/** The entries of a centre, and the indexes of the steps that it has seen. */
interface State {
  readonly entries: Entries;
  readonly seen: ReadonlySet<number>;
}

/** Returns the state after each step. Step i has the stamp i + 1. */
function statesOf(steps: History): State[] {
  const states: State[] = [];
  const current = [0, 1, 2].map((): State => ({ entries: NO_ENTRIES, seen: new Set() }));
  for (const [i, { action, centre, amount, from }] of steps.entries()) {
    const own = current[centre] as State;
    const other = action === 'merge' ? (states[from % Math.max(1, i)] ?? own) : own;
    const entries = {
      write: () => writeEntry(own.entries, centre + 1, i + 1, new TextEncoder().encode(String(amount))),
      remove: () => removeEntries(own.entries, i + 1),
      add: () => addToEntries(own.entries, centre + 1, i + 1, String(amount)),
      merge: () => joinEntries(own.entries, other.entries),
    }[action]();
    states.push((current[centre] = { entries, seen: new Set([...own.seen, ...other.seen, i]) }));
  }
  return states;
}

void test('the merge is commutative, associative and idempotent', () => {
  fc.assert(
    fc.property(history, fc.tuple(fc.nat(), fc.nat(), fc.nat()), (steps, picks) => {
      const states = statesOf(steps);
      const [a, b, c] = picks.map((pick) => states[pick % states.length]?.entries) as [Entries, Entries, Entries];
      assert.deepEqual(joinEntries(a, b), joinEntries(b, a));
      assert.deepEqual(joinEntries(joinEntries(a, b), c), joinEntries(a, joinEntries(b, c)));
      const joined = joinEntries(a, b);
      for (const part of [a, b, joined]) assert.equal(joinEntries(joined, part), joined);
    }),
    fuzzOptions(500),
  );
});

void test('every state shows the newest write plus the additions, among those that no write or removal has seen', () => {
  fc.assert(
    fc.property(history, (steps) => {
      const states = statesOf(steps);
      const has = (i: number, ...actions: string[]): boolean => actions.includes(steps[i]?.action as string);
      for (const { entries, seen } of states) {
        const cutting = [...seen].filter((i) => has(i, 'write', 'remove'));
        const isCancelled = (i: number): boolean => cutting.some((by) => by !== i && states[by]?.seen.has(i));
        const left = [...seen].filter((i) => has(i, 'write', 'add') && !isCancelled(i)).sort((x, y) => x - y);
        const counted = [...left.filter((i) => has(i, 'write')).slice(-1), ...left.filter((i) => has(i, 'add'))];
        const total = counted.reduce((sum, i) => sum + (steps[i]?.amount as number), 0);
        const shown = shownValue(elementKind.STRING, entries);
        assert.equal(shown && latin1(shown), left.length === 0 ? undefined : String(total));
      }
    }),
    fuzzOptions(300),
  );
});

void test('entries are read back as they were written, with and without their visible value', () => {
  fc.assert(
    fc.property(history, fc.boolean(), (steps, omitsShown) => {
      const { entries } = statesOf(steps).at(-1) as State;
      const shown = omitsShown ? shownValue(elementKind.STRING, entries) : undefined;
      const out = new ByteWriter();
      writeEntries(out, entries, shown);
      assert.deepEqual(readEntries(new ByteReader(out.finish()), shown), entries);
    }),
    fuzzOptions(200),
  );
});

void test('decimals add up exactly, in any order', () => {
  assert.deepEqual(['1e3', '-0.50', '+.5', '007', '-0', '1e-2'].map(parseDecimal), [
    '1000',
    '-0.5',
    '0.5',
    '7',
    '0',
    '0.01',
  ]);
  for (const text of ['', '.', 'inf', 'Infinity', '0x10', '1 ', '1e9999'])
    assert.equal(parseDecimal(text), undefined, text);
  assert.equal(addDecimals('9223372036854775807', '1'), '9223372036854775808');
  const decimal = fc
    .double({ noNaN: true, noDefaultInfinity: true })
    .map((number) => parseDecimal(String(number)) as string);
  fc.assert(
    fc.property(decimal, decimal, decimal, (a, b, c) => {
      assert.equal(addDecimals(addDecimals(a, b), c), addDecimals(a, addDecimals(c, b)));
      assert.equal(subtractDecimals(addDecimals(a, b), b), a);
    }),
    fuzzOptions(100),
  );
});
