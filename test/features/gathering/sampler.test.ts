/** What a node learns from its own transactions: their footprints, and the prefixes that need a hash tag. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gatherLimits, MAX_SAMPLES } from '../../../src/features/gathering/limits.ts';
import { footprintsOf, Sampler } from '../../../src/features/gathering/sampler.ts';
import { prefixOf, UntaggedPrefixes } from '../../../src/features/gathering/untagged-prefixes.ts';
import { rowNameOf } from '../../../src/keyspace/rows/row-namer.ts';
import { ofUntagged } from '../../../src/tools/status/untagged.ts';
import { untaggedIn } from '../../../src/tools/status/node-facts.ts';
import { bytesOf } from '../../../src/util/bytes.ts';

const rowsOf = (...keys: string[]): string[] => keys.map((key) => rowNameOf(0, bytesOf(key), 0, key.length));

test('a bounded sample estimates the counts, whatever the period of the commands', () => {
  for (const period of [2, 3, 5, 8, 13, 16]) {
    const sampler = new Sampler();
    for (let i = 0; i < 10_000 * period; i++) sampler.note(rowsOf('queue', `worker:${i % period}`));
    const window = sampler.endWindow();
    assert.equal(window.samples.length, MAX_SAMPLES);
    const counts = footprintsOf(window).map(({ count }) => Math.round(count));
    assert.equal(counts.length, period);
    assert.ok(
      counts.every((count) => count > 5_000 && count < 15_000),
      counts.join(),
    );
  }
});

test('transactions in one slot, and bulk work, are not sampled', () => {
  const sampler = new Sampler();
  sampler.note(rowsOf('{a}1', '{a}2'));
  sampler.note(rowsOf(...Array.from({ length: 1_000 }, (_, i) => `key:${i}`)));
  assert.deepEqual(sampler.endWindow().samples, []);
});

test('a prefix ends before the id', () => {
  const keys = ['rq:job:9f3a', 'rq:job:af-3', 'user:17:cart', 'session:xyz', 'job17', '{a}:1', 'a\0b:1'];
  assert.deepEqual(keys.map(prefixOf), ['rq:job:', 'rq:job:af-', 'user:', 'session:', '', undefined, '']);
});

test('only the prefix of ever new keys is named, and only for two minutes after their last use', () => {
  const [prefixes, sampler] = [new UntaggedPrefixes(), new Sampler()];
  for (let window = 0; window < 10; window++) {
    for (let i = 0; i < 100; i++) {
      sampler.note(rowsOf('rq:queue', `rq:job:${100 * window + i}`));
      sampler.note(rowsOf('mail', `working:${i % 20}`));
    }
    const { samples, weight } = sampler.endWindow();
    prefixes.add(samples, weight);
  }
  assert.deepEqual(prefixes.found, [{ prefix: 'rq:job:', example: bytesOf('rq:job:0'), perSecond: 50 }]);
  for (let ms = 0; ms < 120_000; ms += gatherLimits.windowMs) prefixes.add([], 0);
  assert.deepEqual(prefixes.found, []);
});

test('kvorum status adds up the rates of the nodes', () => {
  const lists = { slowReaders: [], slowCommands: [], slowSeconds: 60, hotKeys: [] };
  const node = { ...lists, address: 'a:1', member: undefined, info: new Map(), failure: undefined };
  const untagged = untaggedIn([['prefix', 'rq:job:', 'per-second', 50]]);
  const facts = { ...node, contact: 'answers', untagged } as const;
  const [finding, ...more] = ofUntagged([facts, facts]);
  assert.match(finding?.what ?? '', /^keys with the prefix rq:job: need a hash tag: 100 transactions a second/);
  assert.deepEqual([finding?.isProblem, more], [false, []]);
});
