import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Replicas } from '../../../src/cluster/replicas.ts';
import { MoveCore, type MoveAnswer, type MoveEffect } from '../../../src/repl/moves/move-core.ts';

const REPLICAS = { current: [1, 2, 3], incoming: [4, 5, 6] };
const LIMITS = { listLimit: 2, settleWindow: 2, timeoutMs: 100, retryMs: 10 };

class Script {
  readonly core: MoveCore;
  nowMs = 0;
  /** Number of the open question to each replica. */
  private readonly open = new Map<number, number>();

  constructor(replicas: Replicas = REPLICAS, copiesInBulk = false) {
    this.core = new MoveCore({ slot: 7, replicas, limits: LIMITS, copiesInBulk });
  }

  start(): string[] {
    return this.show(this.core.step({ kind: 'start' }, this.nowMs));
  }

  answer(from: number, answer: MoveAnswer): string[] {
    const id = this.open.get(from) ?? 0;
    return this.show(this.core.step({ kind: 'answer', id, answer }, this.nowMs));
  }

  /** `rows`: names, each with its version after a colon if that matters. */
  rows(from: number, rows: string, complete: boolean): string[] {
    const listed = (rows === '' ? [] : rows.split(' ')).map((row) => {
      const [name = '', stamp = '1'] = row.split(':');
      return { name, version: { stamp: Number(stamp), actor: 1 } };
    });
    return this.answer(from, { kind: 'rows', rows: listed, complete });
  }

  settled(row: string, done = true): string[] {
    return this.show(this.core.step({ kind: 'settled', row, done }, this.nowMs));
  }

  bulkCopied(): string[] {
    return this.show(this.core.step({ kind: 'bulk-copied' }, this.nowMs));
  }

  wake(): string[] {
    this.nowMs = this.core.wakeAtMs;
    return this.show(this.core.step({ kind: 'wake' }, this.nowMs));
  }

  private show(effects: MoveEffect[]): string[] {
    return effects.map((effect) => {
      if (effect.kind === 'ask') {
        this.open.set(effect.to, effect.id);
        return effect.request.kind === 'fence'
          ? `fence>${effect.to}`
          : `list>${effect.to} after ${effect.request.after}`;
      }
      if (effect.kind === 'done' || effect.kind === 'bulk-copy') return effect.kind;
      return effect.copy === undefined ? `settle ${effect.row}` : `copy ${effect.row}>${effect.copy.to.join()}`;
    });
  }
}

void test('fence at a majority, then lists page by page, each row settled once, then done', () => {
  const script = new Script();
  assert.deepEqual(script.start(), ['fence>1', 'fence>2', 'fence>3']);
  assert.deepEqual(script.answer(1, { kind: 'fenced' }), [], 'one of three is no majority: nothing is listed yet');
  assert.deepEqual(script.answer(2, { kind: 'fenced' }), ['list>1 after undefined', 'list>2 after undefined']);
  assert.deepEqual(script.rows(1, 'a b', false), [], 'the other list may still show which versions are chosen');
  assert.deepEqual(script.rows(2, 'b c', true), ['settle a', 'copy b>4,5,6', 'list>1 after b']);
  assert.deepEqual(script.rows(1, '', true), [], 'two are settled at a time');
  assert.deepEqual(script.settled('a'), ['settle c']);
  assert.deepEqual(script.settled('b'), []);
  assert.deepEqual(script.core.progress, { settled: 2, found: 3 });
  assert.deepEqual(script.settled('c'), ['done']);
  assert.deepEqual(script.core.step({ kind: 'wake' }, 1_000), [], 'over is over');
});

void test('the bulk copy begins once a majority is fenced, and the lists wait for its end', () => {
  const script = new Script(REPLICAS, true);
  script.start();
  assert.deepEqual(script.answer(1, { kind: 'fenced' }), []);
  assert.deepEqual(script.answer(2, { kind: 'fenced' }), ['bulk-copy']);
  assert.deepEqual(script.answer(3, { kind: 'fenced' }), []);
  assert.deepEqual(script.bulkCopied(), ['list>1 after undefined', 'list>2 after undefined', 'list>3 after undefined']);
});

void test('a replica that answers late to the fence lists too, and its rows are settled before the end', () => {
  const script = new Script();
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  assert.deepEqual(script.answer(3, { kind: 'fenced' }), ['list>3 after undefined']);
  assert.deepEqual(script.rows(3, 'x', true), []);
  assert.deepEqual(script.rows(1, '', true), ['settle x'], 'a majority has listed, but x is not settled');
  assert.deepEqual(script.settled('x'), ['done']);
});

void test('silence and failures are tried again; what could not be settled is, later', () => {
  const script = new Script();
  script.start();
  assert.deepEqual(script.wake(), ['fence>1', 'fence>2', 'fence>3']);
  assert.equal(script.nowMs, LIMITS.timeoutMs);
  assert.deepEqual(script.answer(1, { kind: 'failed' }), []);
  assert.deepEqual(script.wake(), ['fence>1']);
  assert.equal(script.nowMs, LIMITS.timeoutMs + LIMITS.retryMs);
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a', true);
  assert.deepEqual(script.rows(2, 'a', true), ['copy a>4,5,6']);
  assert.deepEqual(script.settled('a', false), []);
  assert.deepEqual(script.wake(), ['copy a>4,5,6']);
  assert.deepEqual(script.settled('a'), ['done']);
});

void test('an empty slot is done as soon as a majority of fenced replicas has said so', () => {
  const script = new Script();
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, '', true);
  assert.deepEqual(script.rows(2, '', true), ['done']);
});

void test('a replica is given up: only rows that the others have in different versions are settled', () => {
  const script = new Script({ current: [1, 2, 3], incoming: [2, 1] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  assert.deepEqual(script.rows(1, 'a:1 b:1', false), [], 'the other one may have the same');
  assert.deepEqual(script.rows(2, 'a:1 b:2', false), ['settle b', 'list>1 after b', 'list>2 after b']);
  assert.deepEqual(script.rows(1, 'c:1 d:1', true), []);
  assert.deepEqual(script.rows(2, 'c:1 e:1', true), ['settle d']);
  assert.deepEqual(script.settled('b'), ['settle e']);
  assert.deepEqual(script.settled('d'), []);
  assert.deepEqual(script.settled('e'), ['done']);
  assert.deepEqual(script.core.progress, { settled: 5, found: 5 });
});

void test('rows in the same version everywhere are no work', () => {
  const script = new Script({ current: [1, 2, 3], incoming: [1, 2] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a b c', true);
  assert.deepEqual(script.rows(2, 'a b c', true), ['done']);
});

void test('what fewer than a majority of the current replicas list is settled, though all the incoming ones do', () => {
  const script = new Script({ current: [1, 2, 3], incoming: [1] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a b', true);
  assert.deepEqual(script.rows(2, 'b', true), ['settle a']);
  assert.deepEqual(script.settled('a'), ['done']);
});

void test('rows are not settled before all replicas that stay have listed, unless one is silent for long', () => {
  const script = new Script({ current: [1, 2, 3], incoming: [1, 2, 3] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a', true);
  assert.deepEqual(script.rows(2, 'a', true), []);
  const told: string[] = [];
  while (script.nowMs < 4 * LIMITS.timeoutMs && !told.includes('settle a')) told.push(...script.wake());
  assert.deepEqual(told, ['fence>3', 'fence>3', 'settle a']);
  assert.equal(script.nowMs, 3 * LIMITS.timeoutMs);
});

void test('a newcomer gets copies of what a majority has in one version; the rest is settled', () => {
  const script = new Script({ current: [1, 2], incoming: [1, 2, 4] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a:1 b:1', true);
  assert.deepEqual(script.rows(2, 'a:1 b:2', true), ['copy a>4', 'settle b']);
  assert.deepEqual(script.settled('a'), []);
  assert.deepEqual(script.settled('b'), ['done']);
});

void test('nothing more is listed while a page of rows waits to be settled', () => {
  const script = new Script({ current: [1], incoming: [1, 4] });
  script.start();
  script.answer(1, { kind: 'fenced' });
  assert.deepEqual(script.rows(1, 'a b', false), ['copy a>4', 'copy b>4', 'list>1 after b']);
  assert.deepEqual(script.rows(1, 'c d', false), []);
  assert.deepEqual(script.settled('a'), ['copy c>4', 'list>1 after d']);
});

void test('a replica that comes late lists from where the others are, and may then be part of the majority', () => {
  const script = new Script();
  script.start();
  script.answer(1, { kind: 'fenced' });
  script.answer(2, { kind: 'fenced' });
  script.rows(1, 'a b', false);
  assert.deepEqual(script.rows(2, 'a b', false), ['copy a>4,5,6', 'copy b>4,5,6', 'list>1 after b', 'list>2 after b']);
  script.settled('a');
  script.settled('b');
  assert.deepEqual(script.answer(3, { kind: 'fenced' }), ['list>3 after b']);
  assert.deepEqual(script.rows(3, 'c', true), []);
  assert.deepEqual(script.rows(1, 'c', true), ['copy c>4,5,6']);
  assert.deepEqual(script.settled('c'), ['done']);
});
