import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PART_ELEMENTS } from '../../../src/links/crdt/parts.ts';
import { whyRefused } from '../../../src/commands/linked-refusals.ts';
import { MAX_LINKED_BYTES } from '../../../src/keyspace/linked/linked-keys.ts';
import { isLinkedType, rowType, type RowType } from '../../../src/keyspace/rows/head.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { packCollection } from '../../../src/keyspace/cells/element-pack.ts';
import { LinkHeader } from '../../../src/keyspace/linked/link-header.ts';
import { encodeRowState } from '../../../src/keyspace/state/row-state.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { RecentStates } from '../../../src/repl/transactions/recent-states.ts';
import { RowGuesses } from '../../../src/repl/transactions/row-guesses.ts';
import { EMPTY } from '../../../src/util/bytes.ts';
import { Prng } from '../../sim/prng.ts';
import { commandsOfNode } from '../../support/node-commands.ts';
import { advance, exchange, makeCentres, rowOf, settle, type TestCentre, twoCentres } from './centres.ts';
import { KEYS, randomCommand, withPrefix } from './random-commands.ts';

const FIRST_SEED = Number(process.env['KVORUM_SEED'] ?? 1);
const SEEDS = Number(process.env['KVORUM_SEEDS'] ?? 2);

const members = (count: number): string[] => Array.from({ length: count }, (_, i) => `m${i}`);

/** The number of records that `work` writes. */
async function recordsWritten(centre: TestCentre, work: () => Promise<unknown>): Promise<number> {
  const before = centre.store.lastSequence;
  await work();
  return centre.store.lastSequence - before;
}

void test('commands answer as on ordinary keys, while policies come and go, and the peer follows', async () => {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
    const random = new Prng(seed);
    const [here, there] = twoCentres();
    const isPolicyStable = seed % 2 === 1;
    for (let step = 0; step < 100; step++) {
      const commands = Array.from({ length: random.below(4) === 0 ? 4 : 1 }, () => randomCommand(random));
      const where = `seed ${seed}, step ${step}: ${commands.map((words) => words.slice(0, 6).join(' ')).join('; ')}`;
      const run = (prefix: string): Promise<unknown> =>
        here.together(...commands.map((words) => withPrefix(prefix, words)));
      if (random.below(50) === 0) here.store.chill(() => random.below(100) === 0);
      if (!isPolicyStable && random.below(20) === 0) here[random.pick(['link', 'unlink'] as const)]();
      assert.deepEqual(await run('k:'), await run('local:'), where);
      if (step % 25 !== 0) continue;
      if (isPolicyStable) await settle([here, there]);
      for (const key of KEYS) {
        const [linked = '', ordinary = ''] = ['k:', 'local:'].flatMap((prefix) => withPrefix(prefix, [key]));
        const expected = [await here.content(ordinary), await here.run('expiretime', ordinary)];
        for (const centre of isPolicyStable ? [here, there] : [here])
          assert.deepEqual([await centre.content(linked), await centre.run('expiretime', linked)], expected, where);
      }
    }
  }
});

void test('a change of one element, and DEL, write the same few records in a collection of any size', async () => {
  const costs = [];
  for (const size of [200, 2 * PART_ELEMENTS]) {
    const [here, there] = twoCentres();
    await here.run('sadd', 'k', ...members(size));
    await exchange([here, there]);
    const added = await recordsWritten(here, () => here.run('sadd', 'k', 'new'));
    const sent = (await here.read('k', there))?.payload.length;
    costs.push([added, sent, await recordsWritten(here, () => here.run('del', 'k'))]);
    await there.run('sadd', 'k', 'm7', 'theirs');
    assert.equal(await here.sendTo(there), Math.floor((size + 1) / PART_ELEMENTS) + 1);
    await settle([here, there]);
    for (const centre of [here, there]) assert.deepEqual(await centre.content('k'), { set: ['m7', 'theirs'] });
    assert.ok(here.store.size < 20, 'the cuts are collected');
  }
  assert.deepEqual(costs[0], costs[1]);
});

void test('an outage costs one index entry and one element, however many writes it has seen', async () => {
  const [here, there] = twoCentres();
  await here.run('hincrby', 'k', 'f', 10);
  const first = (await here.read('k', there))?.payload.length;
  for (let i = 0; i < 50; i++) await here.run('hincrby', 'k', 'f', 1);
  assert.equal((await here.unsent()).length, 1);
  assert.ok(((await here.read('k', there))?.payload.length as number) <= (first as number));
});

void test('a merge marks nothing as unsent, and a repeated one writes nothing', async () => {
  const [here, there] = twoCentres();
  await here.run('incr', 'k');
  const payload = (await here.read('k', there))?.payload as Uint8Array;
  const merge = (): Promise<unknown> => there.rows.merge(rowOf('k'), payload, { from: here.id, agreed: 0 });
  await merge();
  assert.deepEqual(await there.unsent(), []);
  assert.equal(await recordsWritten(there, merge), 0);
  assert.equal(await there.run('get', 'k'), '1');
});

void test('a whole mark passes on what a third centre has written and deleted', async () => {
  const [lost, here, there] = makeCentres(3) as [TestCentre, TestCentre, TestCentre];
  await lost.run('sadd', 'k', 'a', 'b');
  for (const peer of [here, there]) await lost.sendTo(peer);
  await lost.together(['srem', 'k', 'a'], ['sadd', 'k', 'c']);
  await lost.sendTo(here);
  assert.notEqual((await here.header('k'))?.digest, (await there.header('k'))?.digest);
  await here.rows.mark(rowOf('k'), there.id);
  await here.sendTo(there);
  assert.deepEqual(await there.content('k'), { set: ['b', 'c'] });
  assert.equal((await here.header('k'))?.digest, (await there.header('k'))?.digest);
});

void test('an expired key is hidden, returns with a deadline that was extended in time, and goes at the floor', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  await here.together(['hset', 'k', 'f', 'v'], ['pexpire', 'k', 100]);
  await exchange(centres);
  await there.run('pexpire', 'k', 1_000);
  advance(centres, 500);
  await here.tidy();
  assert.deepEqual([await here.run('dbsize'), await here.run('keys', '*'), await here.content('k')], [0, [], null]);
  await exchange(centres);
  assert.deepEqual([await here.run('dbsize'), await here.content('k')], [1, { hash: ['f=v'] }]);
  advance(centres, 500);
  await settle(centres);
  for (const centre of centres) assert.equal((await centre.head('k')).type, rowType.DELETED);
});

void test('DEL of an expired key keeps it from returning', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  await here.run('set', 'k', 'v', 'px', 100);
  await exchange(centres);
  await there.run('persist', 'k');
  advance(centres, 500);
  assert.equal(await here.run('del', 'k'), 0);
  await settle(centres);
  for (const centre of centres) assert.equal((await centre.head('k')).type, rowType.DELETED);
});

void test('a cut is kept until it has been sent, even below the floor', async () => {
  const [here, there] = twoCentres();
  await here.run('sadd', 'k', 'a', 'b');
  await here.sendTo(there);
  await here.run('srem', 'k', 'a');
  here.setFloor((here.nowMs + 10) * STAMPS_PER_MS);
  assert.equal(await here.rows.tidy(rowOf('k')), false);
  await here.sendTo(there);
  assert.deepEqual(await there.content('k'), { set: ['b'] });
});

void test('keys that are older than their policy are converted, a large one in slices', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  for (const centre of centres) centre.unlink();
  await here.run('sadd', 'set', ...members(PART_ELEMENTS + 200));
  await there.run('sadd', 'set', 'theirs');
  await here.together(['hset', 'hash', 'due', 1, 'later', 2], ['hpexpire', 'hash', 5, 'fields', 1, 'due']);
  await here.run('hexpire', 'hash', 100, 'fields', 1, 'later');
  await here.run('rpush', 'list', 'x');
  await here.run('set', 'string', 'older');
  advance(centres, 10);
  await there.run('set', 'string', 'newer', 'ex', 100);
  for (const centre of centres) centre.link();
  await here.run('srem', 'set', 'm0', 'm1');
  assert.notEqual((await here.header('set'))?.adoptedAt, 0);
  for (const key of ['hash', 'list', 'string']) await here.rows.mark(rowOf(key), there.id);
  await settle(centres);
  for (const centre of centres) {
    assert.deepEqual(await centre.content('set'), {
      set: [...members(PART_ELEMENTS + 200).slice(2), 'theirs'].toSorted(),
    });
    assert.deepEqual(await centre.content('hash'), { hash: ['later=2'] });
    assert.deepEqual(await centre.run('httl', 'hash', 'fields', 1, 'later'), [-1]);
    assert.equal(await centre.content('string'), 'newer');
  }
  assert.deepEqual([await here.run('lrange', 'list', 0, -1), await there.run('exists', 'list')], [['x'], 0]);
});

void test('a string in pieces is converted by a write of a part of it', async () => {
  const [here, there] = twoCentres();
  here.unlink();
  for (const key of ['k', 'sib:k']) for (const offset of [3_000, 2_000]) await here.run('setrange', key, offset, 'a');
  assert.equal((await here.head('sib:k')).type, rowType.PIECED_STRING);
  here.link();
  for (const key of ['k', 'sib:k']) await here.run('setrange', key, 2_001, 'b');
  await here.sendTo(there);
  for (const key of ['k', 'sib:k']) assert.equal(await there.run('getrange', key, 2_000, 2_001), 'ab');
});

void test('a key whose policy was removed becomes ordinary, and takes no merge', async () => {
  const [here, there] = twoCentres();
  for (const centre of [here, there]) await centre.run('sadd', 'k', ...members(200));
  here.unlink();
  const payload = (await there.read('k', here))?.payload as Uint8Array;
  assert.deepEqual(await here.rows.merge(rowOf('k'), payload, { from: there.id, agreed: 0 }), {
    refused: 'ERR no policy of this centre links the key',
  });
  assert.equal(await here.read('k', there), undefined);
  assert.deepEqual(
    [(await here.head('k')).type, await here.run('scard', 'k'), await here.unsent()],
    [rowType.SET, 200, []],
  );
});

void test('a node that has not heard of the policy yet keeps a linked row linked', async () => {
  const [here] = twoCentres();
  const { linkedKeys } = here.keyspace;
  linkedKeys.follow(linkedKeys.policies, 8);
  await here.run('incr', 'k');
  linkedKeys.follow([], 7);
  await here.run('incr', 'k');
  assert.ok(isLinkedType((await here.head('k')).type));
});

void test('commands that cannot keep their promise are refused by name, and change nothing', async () => {
  const [here] = twoCentres();
  const refused = commandsOfNode(here.server).filter((command) => whyRefused(command) !== undefined);
  for (const name of ['lpush', 'blmove', 'xadd', 'xreadgroup', 'spop', 'bzmpop', 'hexpire'])
    assert.ok(
      refused.some((command) => command.name === name),
      name,
    );
  assert.match(
    String(await here.run('xgroup', 'create', 'k', 'g', '$', 'mkstream')),
    /^-ERR XGROUP CREATE is not allowed/,
  );
  await here.run('rpush', 'local:list', 'x');
  assert.match(
    String(await here.run('lmove', 'local:list', 'k', 'left', 'left')),
    /^-ERR LMOVE is not allowed on a linked key/,
  );
  for (const line of ['rename local:list k', 'copy local:list k', 'sort local:list alpha store k'])
    assert.equal(await here.line(line), '-ERR a linked key cannot hold a list');
  await here.together(['hset', 'local:hash', 'f', 1], ['hexpire', 'local:hash', 100, 'fields', 1, 'f']);
  assert.match(
    String(await here.line('rename local:hash k')),
    /^-ERR the fields of a linked hash cannot have deadlines/,
  );
  assert.match(String(await here.run('setrange', 'k', MAX_LINKED_BYTES, 'x')), /^-ERR a string, field or member/);
  assert.deepEqual(await here.run('exists', 'k', 'local:list', 'local:hash'), 2);
});

void test('a transaction does not take a deleted linked key for the absent key that it has guessed', () => {
  const holdsFor = (type: RowType, value: Uint8Array): boolean => {
    const guesses = new RowGuesses(
      { hasCopy: () => false, copyOf: () => undefined, wallMs: () => 0 },
      new RecentStates(),
      0,
    );
    guesses.at(rowOf('k'));
    return guesses.hold(
      new Map([[rowOf('k'), encodeRowState({ type, expiresAtMs: 0, modified: ZERO_VERSION, value })]]),
    );
  };
  assert.equal(holdsFor(rowType.DELETED, EMPTY), true);
  assert.equal(holdsFor(rowType.LINKED_ABSENT, packCollection(0, new LinkHeader().encode(), [])), false);
});

void test('a damaged part is refused, and changes nothing', async () => {
  const [here, there] = twoCentres();
  await here.run('zadd', 'k', 1, 'm');
  const payload = (await here.read('k', there))?.payload as Uint8Array;
  for (const damaged of [payload.subarray(0, -1), payload.with(0, 9), payload.with(10, 99)])
    assert.ok('refused' in (await there.rows.merge(rowOf('k'), damaged, { from: here.id, agreed: 0 })));
  assert.equal(there.store.size, 0);
});

void test('concurrent writes of a key with siblings are siblings, and a removed one does not return', async () => {
  const centres = twoCentres();
  const [here, there] = centres;
  const read = async (centre: TestCentre): Promise<{ context: string; values: string[] }> =>
    Object.fromEntries((await centre.run('kv.get', 'sib:k')) as [string, never][]) as never;
  await here.run('kv.set', 'sib:k', '', 'first');
  await exchange(centres);
  await here.run('kv.del', 'sib:k', (await read(here)).context);
  await there.run('kv.set', 'sib:k', '', 'theirs');
  await here.run('kv.set', 'sib:k', '', 'ours');
  await settle(centres);
  for (const centre of centres) assert.deepEqual((await read(centre)).values.toSorted(), ['ours', 'theirs']);
  // The client has read a value in one centre, and deletes it in the other before it has arrived there.
  await there.run('kv.set', 'sib:k', (await read(there)).context, 'merged');
  await here.run('kv.del', 'sib:k', (await read(there)).context);
  await settle(centres);
  for (const centre of centres) assert.equal((await centre.head('sib:k')).type, rowType.DELETED);
});
