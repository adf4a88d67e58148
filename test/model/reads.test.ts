/** Checks the model of reads exhaustively, and that each of its rules is needed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../support/long-tests.ts';
import { type ReadsMutant, type ReadsSetup, searchReads, type Write } from './reads-model.ts';

type Writers = Pick<ReadsSetup, 'writes' | 'isLeased' | 'isOneTransaction'>;

function writesOf(program: string): Write[] {
  return program.split(', ').map((words) => [words.slice(0, -2) as Write[0], words.endsWith('x') ? 0 : 1]);
}

const plain = { writes: writesOf('set x, set y, set x, set x') };
const leased = { ...plain, isLeased: true };
const transaction = { writes: writesOf('lock x, lock y, commit x, apply x, apply y'), isOneTransaction: true };
const transactions = { writes: writesOf('lock x, lock y, commit x, commit y, apply y') };
const WRITERS: Readonly<Record<string, Writers>> = { plain, leased, transaction, transactions };

const ONE_DOWN = [2, 2] as const;
const ALL_OF_X = [3, 2] as const;

for (const [name, writers] of Object.entries(WRITERS)) {
  for (const up of [ONE_DOWN, ALL_OF_X]) {
    const title = `a read is atomic, and with claims it always succeeds: ${name} writers, ${up[0]} replicas up`;
    void test(title, long(up === ONE_DOWN), () => {
      assert.deepEqual(searchReads({ ...writers, up, style: 'share' }).ends, ['right']);
      assert.deepEqual(searchReads({ ...writers, up, style: 'share', losses: 1 }).ends.filter(isBad), []);
      assert.deepEqual(searchReads({ ...writers, up, style: 'look' }).ends, ['failed', 'right']);
    });
  }
}

function isBad(end: string): boolean {
  return end === 'wrong' || end === 'stuck';
}

const NEEDED: readonly (readonly [string, ReadsMutant, 'wrong' | 'failed', Writers & Partial<ReadsSetup>])[] = [
  ['one round is enough only if nothing was written', 'alwaysStill', 'wrong', { ...plain, style: 'look' }],
  ['versions are checked again', 'noCheck', 'wrong', { ...plain, losses: 2 }],
  ['the record of a lock is read', 'ignoresLocks', 'wrong', transaction],
  ['undecided records are read again after a commit', 'readsRecordsOnce', 'wrong', transactions],
  ['a pending entry hides its keys', 'ignoresPending', 'wrong', { ...leased, style: 'look' }],
  ['replicas catch up with the highest version', 'noCatchUp', 'failed', plain],
  ['they go no further than that', 'passesAll', 'failed', { ...plain, up: ALL_OF_X }],
  ['the leaseholder pauses', 'noPause', 'failed', leased],
];

for (const [rule, mutant, end, setup] of NEEDED) {
  void test(`the model of reads fails without the rule that ${rule}`, () => {
    const whole: ReadsSetup = { style: 'share', up: ONE_DOWN, ...setup };
    assert.ok(!searchReads(whole).ends.includes(end));
    assert.ok(searchReads({ ...whole, mutant }).ends.includes(end));
  });
}
