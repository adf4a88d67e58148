import assert from 'node:assert/strict';
import { test } from 'node:test';
import { retryMs } from '../../../src/background/retry.ts';
import { unreachable } from '../../../src/util/assert.ts';
import type { ReplicaAnswer } from '../../../src/repl/register/replica-message.ts';
import type { Replicas } from '../../../src/cluster/replicas.ts';
import { ReadCore, type ReadEffect } from '../../../src/repl/register/read-core.ts';
import { ROW } from '../scripted-replicas.ts';

const HEDGE_MS = 7;

/** One read, step by step; effects are shown as text. */
class Script {
  readonly core: ReadCore<string>;
  replicas: Replicas;
  nowMs = 0;
  hedgeAfterMs: (members: readonly number[]) => number = () => HEDGE_MS;
  patienceMs = Number.POSITIVE_INFINITY;
  private attempt = 0;

  constructor(replicas: Replicas, maxReads?: number) {
    this.replicas = replicas;
    this.core = new ReadCore<string>({
      deps: {
        replicas: () => this.replicas,
        rank: (members) => members,
        hedgeAfterMs: (members) => this.hedgeAfterMs(members),
        patienceMs: () => this.patienceMs,
        isReference: (value) => value === 'reference',
      },
      tickMs: 1,
      ...(maxReads === undefined ? {} : { maxReads }),
    });
  }

  start(id = 1, deadlineMs = 100, own?: number): string[] {
    return this.show(this.core.step({ kind: 'start', id, row: ROW, deadlineMs, own }, this.nowMs));
  }

  held(from: number, stamp: number, value?: string): string[] {
    return this.answer(from, { kind: 'held', version: { stamp, actor: 1 }, value });
  }

  accepted(stamp: number, value: string): string[] {
    const held = { version: { stamp, actor: 1 }, value };
    return this.show(this.core.step({ kind: 'accepted', attempt: this.attempt, held }, this.nowMs));
  }

  answer(from: number, answer: ReplicaAnswer<string>): string[] {
    return this.show(this.core.step({ kind: 'answer', attempt: this.attempt, from, answer }, this.nowMs));
  }

  /** Lets time pass until something happens. */
  wake(): string[] {
    for (;;) {
      this.nowMs = this.core.wakeAtMs;
      const shown = this.show(this.core.step({ kind: 'wake' }, this.nowMs));
      if (shown.length > 0) return shown;
    }
  }

  private show(effects: ReadEffect<string>[]): string[] {
    return effects.map((effect) => {
      switch (effect.kind) {
        case 'ask':
          this.attempt = effect.attempt;
          return `${effect.request.digest ? 'digest' : 'whole'}>${effect.to}`;
        case 'done':
          return `done ${effect.version.stamp} ${effect.value}`;
        case 'repair':
          return `repair>${effect.to} ${effect.request.ballot.stamp} ${effect.request.value}`;
        case 'fail':
          return effect.reason;
        case 'learn':
          return `learn ${effect.epoch} of ${effect.from}`;
        case 'settle':
          return 'settle';
        default:
          return unreachable(effect);
      }
    });
  }
}

const THREE = { current: [0, 1, 2], incoming: [] };

void test('the whole row of one replica and a digest of another are a quorum', () => {
  const script = new Script(THREE);
  assert.deepEqual(script.start(), ['whole>0', 'digest>1']);
  assert.deepEqual(script.held(0, 5, 'v'), []);
  assert.deepEqual(script.held(1, 5), ['done 5 v']);
  assert.equal(script.core.pending, 0);
});

void test('a row that nobody holds is absent', () => {
  const script = new Script(THREE);
  script.start();
  script.held(0, 0);
  assert.deepEqual(script.held(1, 0), ['done 0 undefined']);
});

void test('two disagree: the third decides, and the one behind is repaired', () => {
  const script = new Script(THREE);
  script.start();
  script.held(0, 5, 'old');
  assert.deepEqual(script.held(1, 6), ['whole>2']);
  assert.deepEqual(script.held(2, 6, 'new'), ['repair>0 6 new', 'done 6 new']);
});

void test('the highest version without a majority is not returned: a change settles it', () => {
  const script = new Script(THREE);
  script.start();
  script.held(0, 5, 'old');
  script.held(1, 6);
  assert.deepEqual(script.held(2, 5, 'old'), ['settle'], 'a majority for 5 says nothing while 6 was seen');
});

void test('two disagree and the third is silent: a change settles it after the hedging delay', () => {
  const script = new Script(THREE);
  script.start();
  script.held(0, 5, 'old');
  script.held(1, 6);
  assert.deepEqual(script.wake(), ['settle']);
  assert.equal(script.nowMs, HEDGE_MS);
});

void test('a slow replica is hedged, and its late answer counts for nothing twice', () => {
  const script = new Script(THREE);
  script.start();
  script.held(1, 5);
  assert.deepEqual(script.wake(), ['whole>2']);
  assert.deepEqual(script.held(1, 5), []);
  assert.deepEqual(script.held(2, 5, 'v'), ['done 5 v']);
  assert.deepEqual(script.held(0, 5, 'v'), []);
});

void test('a replica that cannot answer is replaced at once; a stale epoch is reported', () => {
  const script = new Script(THREE);
  script.start();
  assert.deepEqual(script.answer(1, { kind: 'stale', epoch: 4 }), ['learn 4 of 1', 'whole>2']);
  script.held(0, 5, 'v');
  assert.deepEqual(script.held(2, 5, 'v'), ['done 5 v']);
});

void test('too few answers: tried again until the deadline, then no-quorum', () => {
  const script = new Script(THREE);
  script.start(1, 25);
  script.answer(0, { kind: 'unsent' });
  script.answer(1, { kind: 'unsent' });
  script.answer(2, { kind: 'unsent' });
  assert.deepEqual(script.wake(), ['whole>0', 'digest>1']);
  assert.equal(script.nowMs, retryMs.REQUEST);
  const seen: string[] = [];
  while (script.core.pending > 0) seen.push(...script.wake());
  assert.equal(seen.at(-1), 'no-quorum');
  assert.equal(script.nowMs, 26, 'a tick after the deadline');
});

void test('during a move the answer must stand at a majority of the old and of the new replicas', () => {
  const script = new Script({ current: [0, 1, 2], incoming: [1, 2, 3] });
  assert.deepEqual(script.start(), ['whole>0', 'digest>1', 'whole>2']);
  script.held(0, 5, 'v');
  assert.deepEqual(script.held(1, 5), [], 'a majority of the old ones only');
  assert.deepEqual(script.held(2, 5, 'v'), ['done 5 v']);
});

void test('during a move no set of digests is a quorum by itself', () => {
  const script = new Script({ current: [0, 1, 2], incoming: [3, 4, 5] });
  assert.deepEqual(script.start(), ['whole>0', 'digest>1', 'digest>2', 'digest>3', 'whole>4']);
});

void test('more reads than the limit fail before anything is sent', () => {
  const script = new Script(THREE, 1);
  script.start(1);
  assert.deepEqual(script.start(2), ['overloaded']);
});

function atReplica(): Script {
  const script = new Script(THREE);
  script.start(1, 100, 0);
  return script;
}

void test('a replica that is behind returns the version of another once it has accepted it', () => {
  const script = atReplica();
  script.held(0, 5, 'a');
  assert.deepEqual(script.held(1, 7), ['whole>2']);
  assert.deepEqual(script.accepted(6, 'b'), []);
  assert.deepEqual(script.accepted(7, 'c'), ['done 7 c']);
});

void test('a replica that stays ahead agrees with another on a version that it has had', () => {
  const script = atReplica();
  script.held(0, 6, 'b');
  assert.deepEqual(script.held(1, 5), ['whole>2', 'digest>1']);
  assert.deepEqual([...script.accepted(7, 'c'), ...script.accepted(8, 'd')], []);
  assert.deepEqual(script.held(1, 7), ['done 7 c']);
});

void test('a version that the replica accepts before it has answered is no vote', () => {
  const script = atReplica();
  script.held(1, 5);
  assert.deepEqual(script.accepted(5, 'hidden by a claim'), []);
});

void test('a read of a large collection waits for the own copy, but only briefly', () => {
  for (const arrives of [true, false]) {
    const script = atReplica();
    script.held(0, 5, 'reference');
    script.held(1, 6);
    assert.deepEqual(script.held(2, 6, 'reference'), []);
    if (arrives) assert.deepEqual(script.accepted(6, 'reference'), ['done 6 reference']);
    else assert.deepEqual(script.wake(), ['repair>0 6 reference', 'done 6 reference']);
  }
});

void test('a write that has stopped at one replica is settled after a bounded number of requests', () => {
  const script = atReplica();
  script.held(0, 6, 'new');
  script.held(1, 5);
  script.answer(2, { kind: 'unsent' });
  let effects = ['digest>1'];
  for (let steps = 0; steps < 20 && effects[0] !== 'settle'; steps++)
    effects = effects.length === 0 ? script.wake() : script.held(1, 5);
  assert.deepEqual(effects, ['settle']);
});

void test('a reader that is no replica waits for the last one by its latency, and not by that of the others', () => {
  const script = new Script(THREE);
  script.hedgeAfterMs = (members) => (members.includes(0) ? 10 * HEDGE_MS : HEDGE_MS);
  script.start();
  script.held(0, 1, 'old');
  script.held(1, 2);
  script.held(1, 2, 'new');
  assert.deepEqual([script.wake(), script.nowMs], [['settle'], HEDGE_MS]);
});

void test('a read that was refused at the end of a move starts over without the silent replica', () => {
  const script = new Script({ current: [1, 2, 3], incoming: [] });
  script.start(1, 5_000);
  script.held(1, 5, 'v');
  script.answer(2, { kind: 'stale', epoch: 2 });
  script.replicas = { current: [1, 2, 4], incoming: [] };
  script.wake();
  assert.ok(script.nowMs < HEDGE_MS, `it waited ${script.nowMs} ms`);
  script.held(1, 5, 'v');
  assert.match(script.held(2, 5).join(), /done/);
});

/** Answers every request with its replica's stamp until the read is settled. */
function untilSettled(script: Script, stamps: readonly number[]): void {
  const effects = script.start(1, 5_000, 0);
  for (let effect = effects.shift(); effect !== 'settle'; effect = effects.shift()) {
    const from = Number(effect?.split('>')[1]);
    effects.push(...(effect === undefined ? script.wake() : script.held(from, stamps[from] as number, 'v')));
  }
}

void test('a read does not wait for the new replicas of a move to get the row', () => {
  const script = new Script({ current: [0, 1, 2], incoming: [2, 3, 4] });
  untilSettled(script, [5, 5, 5, 0, 0]);
  assert.equal(script.nowMs, 0);
});

void test('slow reads in the past do not prolong the wait for a write in flight', () => {
  const script = new Script(THREE);
  script.hedgeAfterMs = () => 250;
  script.patienceMs = 25;
  untilSettled(script, [5, 6, 5]);
  assert.ok(script.nowMs <= 100, `it waited ${script.nowMs} ms`);
});
