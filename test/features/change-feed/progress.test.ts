/** When a cursor of the change feed may go on after entries were lost, and when it must end. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { LogPage } from '../../../src/features/change-feed/log-page.ts';
import {
  advance,
  coversAllSlots,
  hasLostEpoch,
  type Pages,
  positionOf,
  type Progress,
  progressAtEnd,
} from '../../../src/features/change-feed/progress-core.ts';
import type { Roster } from '../../../src/features/change-feed/roster.ts';
import { must } from '../../../src/util/assert.ts';

/** Members 3 and 4 are shards of one machine. */
function rosterOf(ids: number[], more: Partial<Roster> = {}, drained: number[] = []): Roster {
  const members = ids.map((id) => ({
    id,
    name: `n${id}`,
    machine: id === 4 ? 103 : 100 + id,
    hasSlots: !drained.includes(id),
  }));
  return { origins: [1], epoch: 1, nextId: 5, movedIn: 1, members, replicaSets: [[1, 2, 3]], isSole: false, ...more };
}

function pagesOf(ids: number[], upTo: number, more: Record<number, Partial<LogPage>> = {}): Pages {
  return new Map(
    ids.map((id) => [
      id,
      {
        epoch: 1,
        since: 1,
        floor: 0,
        soleUntil: 0,
        upTo,
        isCut: false,
        entries: [],
        isRolledBack: false,
        witness: undefined,
        unwrittenSince: undefined,
        ...more[id],
      },
    ]),
  );
}

const ALL = [1, 2, 3, 4];
const ROSTER = rosterOf(ALL);
const START = progressAtEnd(ROSTER, pagesOf(ALL, 10), 0);
const step = (...words: Parameters<typeof advance>): Progress => must(advance(...words), 'the cursor goes on').progress;

void test('a silent member keeps its position, and the others stop where the first page is cut', () => {
  const progress = step(START, ROSTER, pagesOf([1, 2, 3], 30, { 2: { upTo: 20, isCut: true } }));
  assert.deepEqual(
    ALL.map((id) => positionOf(progress, id)),
    [20, 20, 20, 10],
  );
  assert.deepEqual(
    [
      [1, 2],
      [1, 4],
    ].map((ids) => coversAllSlots(ROSTER, pagesOf(ids, 20))),
    [true, false],
  );
});

void test('one machine may lose entries, and a second only after the consumer has caught up', () => {
  const second = pagesOf(ALL, 30, { 2: { floor: 25 } });
  assert.ok(advance(step(START, ROSTER, pagesOf(ALL, 20, { 1: { floor: 15 } })), ROSTER, second));
  assert.equal(advance(step(START, ROSTER, pagesOf([1, 3, 4], 20, { 1: { floor: 15 } })), ROSTER, second), undefined);
  assert.ok(advance(START, rosterOf([1, 2]), pagesOf([1, 2], 20)));
  assert.equal(advance(START, rosterOf([3, 4]), pagesOf([3, 4], 20)), undefined);
});

void test('no entry may be lost from a time when a slot had one replica', () => {
  const rest = [2, 3, 4];
  assert.equal(advance(START, rosterOf(rest), pagesOf(rest, 20, { 2: { soleUntil: 11 } })), undefined);
  assert.ok(advance(START, rosterOf(rest), pagesOf(rest, 20, { 2: { soleUntil: 9 } })));
});

void test('drained members may leave together, unless slots have moved since their logs were read', () => {
  const drained = step(START, rosterOf(ALL, {}, [1, 2]), pagesOf(ALL, 20));
  assert.ok(advance(drained, rosterOf([3, 4], { epoch: 3 }), pagesOf([3, 4], 30)));
  assert.equal(advance(drained, rosterOf([3, 4], { epoch: 3, movedIn: 2 }), pagesOf([3, 4], 30)), undefined);
});

void test('new members are read from their beginning, and count as lost if they have left again', () => {
  const grown = [...ALL, 5, 6];
  assert.ok(advance(START, rosterOf(grown, { nextId: 7 }), pagesOf(grown, 20, { 5: { since: 15 }, 6: { since: 15 } })));
  assert.equal(advance(START, rosterOf(ALL, { nextId: 7 }), pagesOf(ALL, 20)), undefined);
});

void test('a log that was rolled back counts as lost', () => {
  const back = { isRolledBack: true };
  assert.ok(advance(START, ROSTER, pagesOf(ALL, 20, { 1: back })));
  assert.equal(advance(START, ROSTER, pagesOf(ALL, 20, { 1: back, 2: back })), undefined);
});

void test('a cursor from a later topology ends only if no member can know that one', () => {
  const later = { ...START, epoch: 2 };
  assert.ok(hasLostEpoch(later, ROSTER, pagesOf(ALL, 20)));
  assert.ok(!hasLostEpoch(later, ROSTER, pagesOf(ALL, 20, { 3: { epoch: 2 } })));
  assert.ok(!hasLostEpoch(later, ROSTER, pagesOf([1, 2, 3], 20)));
  assert.ok(!hasLostEpoch({ ...later, nextId: 6 }, ROSTER, pagesOf(ALL, 20)));
  assert.ok(hasLostEpoch({ ...later, nextId: 6 }, ROSTER, pagesOf(ALL, 20, { 1: { isRolledBack: true } })));
});
