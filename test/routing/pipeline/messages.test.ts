/** The wire formats of CHAIN and BATCH_EVENTS. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteReader, ByteWriter, DamagedError } from '../../../src/util/byte-cursor.ts';
import { Args } from '../../../src/commands/args.ts';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import type { AnyCommand } from '../../../src/dispatch/client.ts';
import { plainEvents, readEvents, writeEvents } from '../../../src/routing/pipeline/batch-events.ts';
import {
  ChainItem,
  cutOf,
  decodeChain,
  encodeChain,
  encodeCut,
  encodeParts,
  type ItemResolver,
  nextMember,
  takeResults,
  withResults,
} from '../../../src/routing/pipeline/chain-message.ts';
import { Run } from '../../../src/dispatch/effects/run.ts';
import { EMPTY } from '../../../src/util/bytes.ts';

const command = { access: 'update' } as AnyCommand;
const resolver: ItemResolver = {
  commandOf: (args) => (args.text(0) === 'incr' ? command : undefined),
  rowAt: (database, args, i) => rowNameOf(database, args.at(i), 0, args.length(i)),
};
const terms = { id: 2 ** 50, expiry: 2 ** 50 + 9, isResp3: true, isCompact: true, cut: 256 };

/** With a `keyAt` of 0, the item fetches a state. */
function item(position: number, keyAt = 1, name = 'incr'): ChainItem {
  const args = Args.of(name, `key\0${position}`);
  return new ChainItem(
    position,
    resolver.rowAt(3, args, 1),
    keyAt === 0 ? undefined : { command, args, database: 3 },
    keyAt,
  );
}

function requestOf(...items: ChainItem[]): Uint8Array {
  return encodeChain({ ...terms, rest: encodeParts([{ member: 1, items }], true) }, terms.cut);
}

for (const isCompact of [true, false]) {
  void test(`each node of a chain gets its items, and the results before the cut come back; compact: ${isCompact}`, () => {
    const parts = [
      { member: 7, items: [item(0), item(2, 0), item(255)] },
      { member: 4, items: [item(1), item(2, 0), item(3)] },
    ];
    const first = { ...terms, isCompact, rest: encodeParts(parts, isCompact) };
    const [near, second] = decodeChain(encodeChain(first, 256), resolver);
    const [far, last] = decodeChain(encodeChain(second, 200), resolver);
    assert.deepEqual([first, second, last].map(nextMember), [7, 4, undefined]);
    assert.deepEqual({ ...last, rest: 0 }, { ...terms, isCompact, cut: 200, rest: 0 });
    const ran = [...near, ...far];
    for (const [i, each] of ran.entries()) {
      if (each.position >= 3) continue;
      each.modified = { stamp: i, actor: 1 };
      each.run = Object.assign(new Run([i, null]), { workUs: i, wasElsewhere: true });
      each.run[each.writes ? 'changes' : i > 1 ? 'hits' : 'misses'] = 1;
    }
    const answer = withResults(withResults(encodeCut(3), far, isCompact), near, isCompact);
    const take = (end: number): void =>
      takeResults(new ByteReader(answer, 0, end).compact(isCompact), parts, { named: () => undefined });
    take(answer.length);
    const shown = (each: ChainItem): unknown => Object.assign({}, each, { call: each.call?.args.text(1) });
    assert.deepEqual(
      parts.flatMap(({ items }) => items.map(shown)),
      ran.map(shown),
    );
    assert.deepEqual([answer, encodeCut(256), withResults(EMPTY, near, isCompact)].map(cutOf), [3, 256, undefined]);
    for (let end = 0; end < answer.length; end++) assert.throws(() => take(end), DamagedError);
  });
}

void test('a malformed CHAIN is refused', () => {
  const whole = requestOf(item(0), item(1, 0));
  const truncated = Array.from(whole, (_, end) => whole.subarray(0, end));
  const invalid = [item(0, 2), item(0, 1, 'other'), new ChainItem(0, '', undefined, 0)].map((each) => requestOf(each));
  for (const bytes of [...truncated, ...invalid]) assert.throws(() => decodeChain(bytes, resolver), DamagedError);
});

void test('keyspace events are decoded as they were encoded', () => {
  const events = [{ letter: 'l', event: 'rpush', database: 15, key: Uint8Array.of(0, 255) }] as const;
  const bytes = writeEvents(new ByteWriter(), events).finish();
  assert.deepEqual(readEvents(new ByteReader(bytes)), events);
  assert.throws(() => readEvents(new ByteReader(bytes.with(4, 0))), /unknown class/);
});

void test('events keep their fields, except for a node that cannot read them', () => {
  const hset = { letter: 'h', event: 'hset', database: 0, key: Uint8Array.of(1) } as const;
  const events = [
    { ...hset, fields: [Uint8Array.of(0, 255), Uint8Array.of()] },
    { ...hset, letter: 'o', event: 'overwritten' },
    { ...hset, letter: 'c', event: 'type_changed' },
  ] as const;
  assert.deepEqual(readEvents(new ByteReader(writeEvents(new ByteWriter(), events).finish())), events);
  assert.deepEqual(plainEvents(events), [hset]);
});
