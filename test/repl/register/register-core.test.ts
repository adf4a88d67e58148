import assert from 'node:assert/strict';
import { test } from 'node:test';
import { backoffMs, MAX_BACKOFF_MS } from '../../../src/repl/register/register-limits.ts';
import { markRowOf } from '../../../src/keyspace/rows/row-name.ts';
import { ceilingVersion, type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { CountingClock, ROW, ScriptedCoordinator, ScriptedReplica } from '../scripted-replicas.ts';

const REPLICAS = { current: [0, 1, 2], incoming: [] };

function threeReplicas(): [ScriptedReplica, ScriptedReplica, ScriptedReplica] {
  return [new ScriptedReplica(), new ScriptedReplica(), new ScriptedReplica()];
}

function kinds(coordinator: ScriptedCoordinator): string[] {
  return coordinator.sent.map((ask) => `${ask.request.kind}>${ask.to}`);
}

void test('a first change takes PREPARE and ACCEPT, the next one ACCEPT alone', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5);
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [5],
  );
  a.submit(6);
  assert.deepEqual(kinds(a), ['accept>0', 'accept>1', 'accept>2']);
  a.settle(replicas);
  assert.deepEqual(
    replicas.map((replica) => replica.held.value),
    [11, 11, 11],
  );
});

void test('a late replica is asked again as soon as another refuses because it has crashed', () => {
  const askedAfter = (max: Version): string[] => {
    const a = new ScriptedCoordinator(10, REPLICAS);
    a.late = [2];
    a.submit(1);
    a.hear(a.request(0), { kind: 'promised', version: ZERO_VERSION, value: undefined });
    a.hear(a.request(1), { kind: 'conflict', max, held: ZERO_VERSION });
    assert.deepEqual(kinds(a), []);
    a.wake();
    return kinds(a);
  };
  assert.deepEqual(askedAfter({ stamp: 1_000, actor: 11 }), ['prepare>0', 'prepare>1']);
  assert.deepEqual(askedAfter(ceilingVersion(1_000)), ['prepare>0', 'prepare>1', 'prepare>2']);
});

void test('a replica that was left out is asked as soon as another is late in its place', () => {
  const a = new ScriptedCoordinator(10, REPLICAS);
  a.late = [2];
  a.submit(1);
  a.hear(a.request(0), { kind: 'promised', version: ZERO_VERSION, value: undefined });
  a.request(1);
  a.late = [1];
  a.wake();
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>2']);
  assert.ok(a.nowMs < 50, `it waited ${a.nowMs} ms`);
});

void test('changes that wait go into one ACCEPT, each with its own reply', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.submit(2);
  a.submit(3);
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [1, 3, 6],
  );
  assert.equal(replicas[1].held.value, 6);
});

void test('on a costly value one change goes ahead, and the others share the next ACCEPT', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.costly = 0;
  a.submitTogether(1, 2, 3);
  a.settle(replicas);
  const [first, second, third] = a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.version.stamp);
  assert.ok(first !== second && second === third);
  assert.equal(replicas[1].held.value, 6);
});

void test('changes that are held go into one ACCEPT even where nothing is under way', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  a.submitTogether(2, 3);
  assert.deepEqual(kinds(a), ['accept>0', 'accept>1', 'accept>2']);
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [1, 3, 6],
  );
});

void test('a majority is enough; the third replica may be silent', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5);
  for (const to of [0, 1]) {
    const ask = a.request(to);
    a.hear(ask, replicas[to as 0 | 1].answer(ask.request));
  }
  assert.deepEqual(kinds(a), ['prepare>2', 'accept>0', 'accept>1', 'accept>2']);
  a.request(2);
  for (const to of [0, 1]) {
    const ask = a.request(to);
    a.hear(ask, replicas[to as 0 | 1].answer(ask.request));
  }
  assert.equal(a.outcomes[0]?.kind, 'done');
});

void test('an answer of an earlier attempt, of a stranger or given twice counts for nothing', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5);
  const ask = a.request(0);
  const answer = replicas[0].answer(ask.request);
  a.hear(ask, answer);
  a.hear(ask, answer);
  a.hear({ ...ask, to: 7 }, answer);
  a.hear({ ...ask, attempt: ask.attempt + 1_000 }, answer);
  assert.ok(
    a.sent.every(({ request }) => request.kind === 'prepare'),
    'one promise is no majority of three',
  );
});

void test('without a majority for PREPARE nothing happens: no-quorum at the deadline', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5, 350);
  while (a.outcomes.length === 0) a.wake();
  assert.deepEqual(a.outcomes, [{ kind: 'no-quorum' }]);
  assert.equal(a.nowMs, 350);
  assert.equal(a.core.pending, 0);
  assert.ok(a.sent.every((ask) => ask.request.kind === 'prepare'));
});

/** A coordinator whose change, of a row that is 1, was taken by replica 0 alone, and who asks for promises again. */
function inDoubt(
  deadlineMs?: number,
  change = 5,
): { replicas: ReturnType<typeof threeReplicas>; a: ScriptedCoordinator } {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  a.submit(change, deadlineMs);
  const ask = a.request(0);
  a.hear(ask, replicas[0].answer(ask.request));
  a.sent.length = 0;
  a.wake();
  return { replicas, a };
}

function hearFrom(a: ScriptedCoordinator, replicas: readonly ScriptedReplica[], ...from: number[]): void {
  for (const to of from) {
    const ask = a.request(to);
    a.hear(ask, (replicas[to] as ScriptedReplica).answer(ask.request));
  }
}

void test('an ACCEPT that one replica has taken is found by the next PREPARE: it is done once, when the next version is chosen', () => {
  const { replicas, a } = inDoubt();
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2'], 'its ballot is not used again');
  assert.equal(a.outcomes.length, 1, 'not answered yet');
  a.submit(10);
  hearFrom(a, replicas, 0, 1);
  assert.equal(a.outcomes.length, 1, 'not chosen yet');
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [1, 6, 16],
  );
  assert.deepEqual(
    replicas.map((replica) => replica.held.value),
    [16, 16, 16],
  );
});

void test('who looks is told what belongs to the version that he is told, also when he was in doubt', () => {
  const { replicas, a } = inDoubt(undefined, 0);
  a.submit(10);
  hearFrom(a, replicas, 0, 1);
  a.settle(replicas);
  const { version, value } = replicas[0].held;
  assert.equal(value, 11);
  assert.deepEqual(a.outcomes.slice(1), [
    { kind: 'done', reply: 11, version },
    { kind: 'done', reply: 11, version },
  ]);
});

void test('an ACCEPT that a majority never saw is run again, on what that majority holds', () => {
  const { replicas, a } = inDoubt();
  hearFrom(a, replicas, 1, 2);
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [1, 6],
  );
  assert.deepEqual(
    replicas.map((replica) => replica.held.value),
    [6, 6, 6],
  );
});

void test('a write in doubt that this node can no longer run is ruled out, and then passed on', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS);
  a.submit(5);
  for (const ask of [0, 1, 2].map((to) => a.request(to))) a.hear(ask, replicas[ask.to as 0].answer(ask.request));
  for (const ask of [0, 1, 2].map((to) => a.request(to))) a.hear(ask, { kind: 'unable', reason: 'refused' });
  a.refuseRun = 'elsewhere';
  a.settle(replicas);
  assert.deepEqual([a.passedOn, a.outcomes, a.nowMs], [[5], [], 0]);
});

void test('a later version of another coordinator may be built on an ACCEPT in doubt: nobody can tell', () => {
  const { replicas, a } = inDoubt();
  const b = new ScriptedCoordinator(20, REPLICAS);
  b.clock.last = 50;
  b.submit(100);
  b.settle(replicas);
  a.settle(replicas);
  while (a.outcomes.length < 2) {
    a.wake();
    a.settle(replicas);
  }
  assert.deepEqual(a.outcomes[1], { kind: 'uncertain' });
  assert.equal(replicas[1].held.value, 106);
});

void test('what is run again and leaves no trace is not out: the first proposal may still be found', () => {
  const { replicas, a } = inDoubt();
  hearFrom(a, replicas, 1, 2);
  const late = [0, 1, 2].map((to) => (to === 0 ? (a.request(0), a.request(0)) : a.request(to)));
  for (const ask of late) a.hear(ask, { kind: 'unsent' });
  a.wake();
  hearFrom(a, replicas, 0, 1);
  a.settle(replicas);
  assert.deepEqual(a.outcomes[1], { kind: 'uncertain' }, 'it is in the state, and its first reply is forgotten');
  assert.equal(replicas[0].held.value, 6);
});

void test('a second unknown outcome, or the deadline, is told as it is', () => {
  const second = inDoubt();
  hearFrom(second.a, second.replicas, 0, 1);
  while (second.a.outcomes.length < 2) second.a.wake();
  assert.deepEqual(second.a.outcomes[1], { kind: 'uncertain' });
  const late = inDoubt(50);
  assert.deepEqual(late.a.outcomes[1], { kind: 'uncertain' }, 'the deadline was over before it was in doubt');
  const silent = inDoubt(300);
  while (silent.a.outcomes.length < 2) silent.a.wake();
  assert.deepEqual(silent.a.outcomes[1], { kind: 'uncertain' });
  assert.equal(silent.a.core.pending, 0);
});

void test('a flush mark is never in doubt: what one replica has flushed nobody finds out by the mark', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.row = markRowOf(0);
  a.submit(5);
  hearFrom(a, replicas, 0, 1);
  a.request(2);
  hearFrom(a, replicas, 0);
  a.wake();
  assert.deepEqual(a.outcomes, [{ kind: 'uncertain' }]);
  assert.equal(a.core.pending, 0);
});

void test('what is in doubt is answered a phase after its own deadline, whoever shares the doubt', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  a.refuseRun = 'later';
  a.submit(5, 250);
  a.submit(10, 2_000);
  a.refuseRun = undefined;
  a.loaded();
  while (a.outcomes.length < 2) a.wake();
  assert.deepEqual(a.outcomes[1], { kind: 'uncertain' });
  assert.ok(a.nowMs <= 350, String(a.nowMs));
  a.sent.splice(0, a.sent.length - 3);
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.slice(2).map((outcome) => outcome.kind === 'done' && outcome.reply),
    [11],
    'the other one alone runs again',
  );
  const slow = inDoubt(150);
  slow.a.wake();
  assert.equal(slow.a.nowMs, 150, 'no promise is waited for any longer');
  assert.deepEqual(slow.a.outcomes[1], { kind: 'uncertain' });
});

void test('who owns the row itself is told the outcome as soon as a majority lacks only him', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.learner = 2;
  a.submit(5);
  hearFrom(a, replicas, 0, 1);
  assert.deepEqual(a.told, []);
  a.request(2);
  const [ask] = a.sent;
  hearFrom(a, replicas, 0);
  assert.ok(ask?.request.kind === 'accept');
  assert.deepEqual(a.told, [ask.request.ballot]);
  const another = new ScriptedCoordinator(10, { current: [0, 1, 2, 3, 4], incoming: [] });
  another.learner = 2;
  another.submit(5);
  const five = [...threeReplicas(), ...threeReplicas()];
  hearFrom(another, five, 0, 1, 3);
  another.sent.splice(0, 2);
  hearFrom(another, five, 0);
  assert.deepEqual(another.told, [], 'two of five are no majority');
  hearFrom(another, five, 1);
  assert.equal(another.told.length, 1);
});

void test('an ACCEPT that every replica refused for good starts over and happens once', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  const b = new ScriptedCoordinator(20, REPLICAS);
  a.submit(1);
  a.settle(replicas);
  a.submit(5);
  const late = [0, 1, 2].map((to) => a.request(to));
  b.clock.last = 50;
  b.submit(100);
  b.settle(replicas);
  for (const ask of late) a.hear(ask, (replicas[ask.to] as ScriptedReplica).answer(ask.request));
  assert.equal(a.outcomes.length, 1, 'not answered yet');
  a.wake();
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [1, 106],
  );
});

/** A coordinator that may use its ballot again, though these replicas have promised a higher one since. */
function outpromised(...at: number[]): { replicas: ReturnType<typeof threeReplicas>; a: ScriptedCoordinator } {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  const other = new ScriptedCoordinator(20, REPLICAS, replicas[2]);
  other.clock.observe(1_000);
  other.submit(100);
  for (const to of at) (replicas[to] as ScriptedReplica).answer(other.request(to).request);
  a.submit(5);
  assert.deepEqual(kinds(a), ['accept>0', 'accept>1', 'accept>2']);
  return { replicas, a };
}

void test('a replica that refuses after the majority has accepted takes the next change', () => {
  const { replicas, a } = outpromised(2);
  hearFrom(a, replicas, 0, 1);
  const late = a.request(2);
  const answer = replicas[2].answer(late.request);
  assert.equal(answer.kind, 'conflict');
  if (answer.kind === 'conflict') a.core.outpromised(ROW, answer.max);
  a.submit(6);
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
  a.settle(replicas);
  assert.deepEqual(
    replicas.map((replica) => replica.held.value),
    [12, 12, 12],
  );
});

void test('a request that never left counts as refused for good, a refusal for now does not', () => {
  for (const { answers, next } of [
    { answers: ['unsent', 'unsent', 'unsent'], next: 0 },
    { answers: ['unsent', 'unable', 'unsent'], next: 3 },
  ] as const) {
    const replicas = threeReplicas();
    const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
    a.submit(1);
    a.settle(replicas);
    a.submit(5);
    for (const kind of answers) {
      const ask = a.sent.shift() as (typeof a.sent)[0];
      a.hear(ask, kind === 'unable' ? { kind, reason: 'ahead' } : { kind });
    }
    assert.equal(a.sent.length, next, 'what is in doubt asks for promises at once, what is not waits a moment');
  }
});

void test('two deliveries of one ACCEPT would make a change happen twice: the bus must deliver once', () => {
  const run = (secondCopyFirst: boolean): { outcome: string | undefined; value: number | undefined } => {
    const replicas = threeReplicas();
    const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
    const b = new ScriptedCoordinator(20, REPLICAS);
    a.submit(1);
    a.settle(replicas);
    a.submit(5);
    const toX = a.request(0);
    const firstAnswer = replicas[0].answer(toX.request);
    b.clock.last = 50;
    b.submit(100);
    b.settle(replicas);
    const secondAnswer = replicas[0].answer(toX.request);
    a.hear(toX, secondCopyFirst ? secondAnswer : firstAnswer);
    for (const to of [1, 2]) {
      const ask = a.request(to);
      a.hear(ask, (replicas[to] as ScriptedReplica).answer(ask.request));
    }
    if (a.outcomes.length === 1) a.wake();
    a.settle(replicas);
    return { outcome: a.outcomes[1]?.kind, value: replicas[1].held.value };
  };
  assert.deepEqual(run(false), { outcome: 'uncertain', value: 106 });
  assert.deepEqual(run(true), { outcome: 'done', value: 111 }, 'the violation that a second copy causes');
});

void test('a cached ballot of other replicas is not used, nor one whose version the own copy has left behind', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  a.replicas = { current: [0, 1, 2], incoming: [] };
  a.submit(1);
  assert.equal(a.sent[0]?.request.kind, 'prepare');
  a.settle(replicas);
  const b = new ScriptedCoordinator(20, REPLICAS);
  b.clock.last = 50;
  b.submit(100);
  b.settle(replicas);
  a.submit(1);
  assert.equal(a.sent[0]?.request.kind, 'prepare');
});

void test('during a move a quorum is a majority of the old and of the new replicas', () => {
  const replicas = [0, 1, 2, 3, 4].map(() => new ScriptedReplica());
  const a = new ScriptedCoordinator(10, { current: [0, 1, 2], incoming: [2, 3, 4] });
  a.submit(5);
  for (const to of [0, 1, 2]) {
    const ask = a.request(to);
    a.hear(ask, (replicas[to] as ScriptedReplica).answer(ask.request));
  }
  assert.ok(
    a.sent.every(({ request }) => request.kind === 'prepare'),
    'no majority of the new replicas yet',
  );
  a.settle(replicas);
  assert.equal(a.outcomes[0]?.kind, 'done');
});

void test('a stale epoch is reported and the change tries again with the replicas known then', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS);
  a.submit(5);
  for (const to of [0, 1]) a.hear(a.request(to), { kind: 'stale', epoch: 9 });
  a.request(2);
  a.wake();
  assert.equal(a.sent.length, 3);
  a.settle(replicas);
  assert.equal(a.outcomes[0]?.kind, 'done');
});

void test('more changes than the limit are refused before anything is sent', () => {
  const a = new ScriptedCoordinator(10, REPLICAS);
  for (let i = 0; i < 5; i++) a.submit(i);
  assert.deepEqual(a.outcomes, [{ kind: 'overloaded' }]);
});

void test('the wait after a refusal grows, is bounded and never the same for two coordinators', () => {
  assert.ok(backoffMs(3, 0.5) > backoffMs(0, 0.5));
  assert.ok(backoffMs(50, 0.999) <= MAX_BACKOFF_MS * 1.5);
  assert.notEqual(backoffMs(1, 0.1), backoffMs(1, 0.2));
  assert.equal(new CountingClock().next(), 1);
  assert.equal(ROW.charCodeAt(1), 1);
});

void test('promises of former replicas are no leave to accept: the change begins again with those who own the slot now', () => {
  const replicas = [...threeReplicas(), ...threeReplicas()];
  const a = new ScriptedCoordinator(10, REPLICAS);
  a.submit(5);
  const prepares = [0, 1, 2].map((to) => a.request(to));
  // The slot begins to move: a quorum is a majority of both from now on, and requests carry the new epoch.
  a.replicas = { current: [0, 1, 2], incoming: [3, 4, 5] };
  for (const ask of prepares.slice(0, 2)) a.hear(ask, (replicas[ask.to] as ScriptedReplica).answer(ask.request));
  assert.deepEqual(
    kinds(a),
    [0, 1, 2, 3, 4, 5].map((to) => `prepare>${to}`),
  );
  a.settle(replicas);
  assert.equal(a.outcomes[0]?.kind, 'done');
  assert.ok(replicas.filter((replica) => replica.held.value === 5).length > 3, 'both majorities have it');
});

void test('without stamps a change waits: before PREPARE, and between PREPARE and ACCEPT', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.clock.isUsedUp = true;
  a.submit(5);
  assert.deepEqual(a.sent, []);
  a.clock.isUsedUp = false;
  a.wake();
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
  a.clock.isUsedUp = true;
  a.settle(replicas);
  assert.deepEqual(a.outcomes, [], 'nothing was proposed');
  a.clock.isUsedUp = false;
  a.wake();
  a.settle(replicas);
  assert.deepEqual([a.outcomes.length, ...replicas.map((replica) => replica.held.value)], [1, 5, 5, 5]);
  a.clock.isUsedUp = true;
  a.submit(7, a.nowMs + 50);
  while (a.outcomes.length < 2) a.wake();
  assert.deepEqual(a.outcomes[1], { kind: 'no-quorum' });
});

void test('a replica that wants a proposal whole is sent it once; what becomes of it there is unknown until it answers', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5);
  for (const to of [0, 1, 2]) {
    const prepare = a.request(to);
    a.hear(prepare, replicas[to as 0].answer(prepare.request));
  }
  const [first, second] = [a.request(0), a.request(1)];
  a.hear(first, replicas[0].answer(first.request));
  a.hear(second, { kind: 'need' });
  assert.deepEqual(a.outcomes, []);
  assert.equal(a.wholes.length, 1);
  const [whole] = a.wholes;
  assert.deepEqual(whole?.request, second.request);
  // A second refusal is no answer that can be counted on.
  a.hear(second, { kind: 'need' });
  assert.equal(a.wholes.length, 1);
  const third = a.request(2);
  a.hear(third, { kind: 'unsent' });
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
});

void test('a replica that wants a proposal whole when the slot has other replicas is not sent it: its vote would be another one', () => {
  const replicas = [...threeReplicas(), ...threeReplicas()];
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(1);
  a.settle(replicas);
  a.submit(5);
  hearFrom(a, replicas, 0);
  const late = a.request(1);
  // Replica 1 stays; a majority of the new replicas has neither seen the proposal nor promised anything above it.
  a.replicas = { current: [1, 3, 4], incoming: [] };
  a.hear(late, { kind: 'need' });
  assert.deepEqual(a.wholes, []);
  a.hear(a.request(2), { kind: 'stale', epoch: 2 });
  assert.equal(a.outcomes.length, 1);
  assert.deepEqual(kinds(a), ['prepare>1', 'prepare>3', 'prepare>4']);
});

void test('what handlers want to read is brought in first: the promise is kept, and nothing is sent before', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.submit(5);
  a.settle(replicas);
  a.refuseRun = 'later';
  a.submit(6);
  assert.deepEqual(kinds(a), []);
  a.submit(7);
  assert.deepEqual(kinds(a), []);
  a.refuseRun = undefined;
  a.loaded();
  assert.deepEqual(kinds(a), ['accept>0', 'accept>1', 'accept>2'], 'without a PREPARE');
  a.settle(replicas);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [5, 11, 18],
  );
  a.loaded();
  assert.deepEqual(kinds(a), []);
  // It may never come: then all begins anew.
  a.refuseRun = 'later';
  a.submit(1);
  a.refuseRun = undefined;
  a.wake();
  a.settle(replicas);
  assert.equal(replicas[2].held.value, 19);
});

void test('a state that is not this node’s own copy any more is found anew', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  a.refuseRun = 'moved';
  a.submit(5);
  a.settle(replicas);
  assert.equal(replicas[0].held.value, undefined);
  a.refuseRun = undefined;
  a.wake();
  a.settle(replicas);
  assert.equal(replicas[0].held.value, 5);
});

void test('a no-op write stops waiting for the last replica when a write arrives', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS);
  a.submit(0);
  hearFrom(a, replicas, 0, 1);
  assert.ok(a.sent.every(({ request }) => request.kind === 'prepare'));
  a.submit(5);
  hearFrom(a, replicas, 0, 1);
  assert.deepEqual(
    a.outcomes.map((outcome) => outcome.kind === 'done' && outcome.reply),
    [5, 5],
  );
});

void test('a proposer whose ACCEPTs keep being outbid pauses, so that its rival can finish', () => {
  const replicas = threeReplicas();
  const a = new ScriptedCoordinator(10, REPLICAS, replicas[0]);
  const rival = new ScriptedCoordinator(11, REPLICAS);
  const loseAccept = (): void => {
    hearFrom(a, replicas, 0, 1, 2, 0);
    rival.clock.observe(a.clock.next());
    rival.submit(100);
    rival.settle(replicas);
    hearFrom(a, replicas, 1, 2);
  };
  a.submit(5);
  loseAccept();
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
  a.submit(1);
  loseAccept();
  a.submit(2);
  assert.deepEqual(kinds(a), []);
  a.wake();
  assert.deepEqual(kinds(a), ['prepare>0', 'prepare>1', 'prepare>2']);
});
