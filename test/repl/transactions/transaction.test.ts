import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EngineError } from '../../../src/engine/engine-error.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import type { RowName } from '../../../src/keyspace/rows/row-name.ts';
import { transactionRecordRow } from '../../../src/keyspace/state/row-lock.ts';
import { applyRowOp, type RowOp, type RowOpResult } from '../../../src/repl/transactions/row-op.ts';
import {
  decodeRowOp,
  decodeRowOpResult,
  encodeRowOp,
  encodeRowOpResult,
} from '../../../src/repl/transactions/row-op-codec.ts';
import {
  encodeRowState,
  isLockedState,
  lockedState,
  lockOfState,
  modifiedOfState,
} from '../../../src/keyspace/state/row-state.ts';
import type { Guess } from '../../../src/repl/transactions/row-guesses.ts';
import { LOCK_MS } from '../../../src/repl/transactions/lock-lifetime.ts';
import { Transactions } from '../../../src/repl/transactions/transaction.ts';
import type { TransactionRun } from '../../../src/repl/transactions/transaction-run.ts';
import { ZERO_VERSION, type Version } from '../../../src/keyspace/versions/version.ts';
import { lockOf, OTHER, ROW, stateOf, World } from './transaction-deps.ts';

void test('rows become what the body says, and no lock is left', async () => {
  const world = new World();
  const transactions = new Transactions(world);
  world.rows.set(ROW, { version: { stamp: 5, actor: 1 }, state: stateOf('old') });
  const outcome = await transactions.run({
    rows: new Map([
      [OTHER, []],
      [ROW, []],
    ]),
    deadlineMs: 2000,
    body: (states) => {
      assert.deepEqual([...states.keys()], [ROW, OTHER], 'in the order of their names');
      return new Map([[OTHER, states.get(ROW)]]);
    },
  });
  assert.equal(outcome, 'committed');
  await new Promise((resolve) => setImmediate(resolve));
  for (const row of [ROW, OTHER]) {
    const { state } = world.rows.get(row) as { state: Uint8Array };
    assert.equal(Buffer.from(state.subarray(-3)).toString(), 'old');
    assert.ok(!isLockedState(state));
  }
  assert.equal(transactions.pending, 0, 'the lane is free');
});

void test('a row that was only found absent cannot appear before the decision', async () => {
  const world = new World();
  world.rows.set(ROW, { version: { stamp: 5, actor: 1 }, state: stateOf('old') });
  world.copyOf = (row) => {
    const { version, state: value } = world.rows.get(row) ?? { version: ZERO_VERSION, state: undefined };
    return { version, value };
  };
  const lockedAtDecision: boolean[] = [];
  world.before = (step) => {
    if (step === 'decide') lockedAtDecision.push(isLockedState(world.rows.get(OTHER)?.state));
  };
  const outcome = await new Transactions(world).run({
    rows: new Map([[ROW, []]]),
    deadlineMs: 2000,
    body: (states, guess) => {
      if (!states.has(OTHER)) assert.equal(guess(OTHER)?.value, undefined);
      return new Map([[ROW, stateOf('the other is not there')]]);
    },
  });
  assert.equal(outcome, 'committed');
  assert.deepEqual(lockedAtDecision, [true]);
});

void test('an undecided lock is left alone until its deadline, but not if its node is out of reach', async () => {
  const world = new World();
  const lock = lockOf(50);
  world.rows.set(ROW, { version: { stamp: 60, actor: 3 }, state: lockedState(stateOf('old'), lock) });
  const transactions = new Transactions(world);
  assert.equal(await transactions.resolveLock(ROW, lock, 2000), 'standing');
  world.isGone = (each) => each.id.stamp === 50;
  assert.equal(await transactions.resolveLock(ROW, lock, 2000), 'gone');
  assert.ok(!isLockedState(world.rows.get(ROW)?.state));
});

void test('a lock that may or may not stand is given up, and there is another attempt', async () => {
  const world = new World();
  const uncertain = new Set(['lock 1', 'lock 4']);
  let locks = 0;
  const { change } = world;
  world.change = async (row, op) => {
    const outcome = await change.call(world, row, op);
    return op.kind === 'lock' && uncertain.has(`lock ${++locks}`) ? { kind: 'uncertain' } : outcome;
  };
  const transactions = new Transactions(world);
  const outcome = await transactions.run({
    rows: new Map([
      [OTHER, []],
      [ROW, []],
    ]),
    deadlineMs: 20_000,
    body: () => new Map([[OTHER, stateOf('new')]]),
  });
  assert.equal(outcome, 'committed');
  assert.ok(locks >= 5, `${locks} locks`);
  await new Promise((resolve) => setImmediate(resolve));
  for (const row of [ROW, OTHER]) assert.ok(!isLockedState(world.rows.get(row)?.state));
  assert.equal(transactions.pending, 0, 'the lanes are free');
});

void test('a large collection is run over the copy of this node that has the lock; without it the row is told whole', async () => {
  const large = (text: string): Uint8Array =>
    encodeRowState({
      type: rowType.LIST,
      expiresAtMs: 0,
      modified: { stamp: 5, actor: 1 },
      cells: { base: { stamp: 5, actor: 1 }, generation: 1, sizeBefore: 9, size: 9 },
      value: Buffer.from(text),
    });
  for (const isBehind of [false, 'by its lock', 'by its version']) {
    const world = new World();
    world.rows.set(ROW, { version: { stamp: 5, actor: 1 }, state: large('\x01\0') });
    world.copyOf = () => {
      const { version, state } = world.rows.get(ROW) as { version: Version; state: Uint8Array | undefined };
      if (isBehind === 'by its lock') return { version, value: large('\x07\0') };
      return { version: isBehind === 'by its version' ? { stamp: 5, actor: 1 } : version, value: state };
    };
    const asked: (boolean | undefined)[] = [];
    const { change } = world;
    world.change = async (row, op) => {
      const outcome = await change.call(world, row, op);
      if (op.kind !== 'lock') return outcome;
      asked.push(op.byReference);
      const isTold = outcome.kind === 'done' && outcome.reply.kind === 'locked' && op.byReference !== true;
      return isTold ? { ...outcome, reply: { kind: 'locked', state: stateOf('whole') } } : outcome;
    };
    let [runs, loads] = [0, 0];
    const load = async (): Promise<void> => {
      loads++;
    };
    const outcome = await new Transactions(world).run({
      rows: new Map([[ROW, []]]),
      deadlineMs: 2000,
      body: (states) => {
        assert.deepEqual(states.get(ROW), isBehind !== false ? stateOf('whole') : large('\x01\0'));
        return runs++ > 0 ? new Map() : { load };
      },
    });
    assert.equal(outcome, 'committed');
    assert.deepEqual([runs, loads], [2, 1]);
    assert.deepEqual(asked, isBehind !== false ? [true, undefined] : [true]);
  }
});

void test('a lock that was given up behind a busy row is asked for again only if it has certainly gone', async () => {
  const LAST: RowName = '\0\x03\0c\0';
  for (const isUncertain of [false, true]) {
    const world = new World();
    const foreign = { ...lockOf(1), deadlineMs: 0 };
    world.rows.set(OTHER, { version: { stamp: 5, actor: 1 }, state: lockedState(stateOf('old'), foreign) });
    let late: (() => void) | undefined;
    const locks: string[] = [];
    const ids = new Set<number>();
    const { change } = world;
    world.change = async (row, op) => {
      if (op.kind === 'lock') {
        locks.push(row);
        ids.add(op.lock.id.stamp);
      }
      if (op.kind === 'decide' && op.decision.kind === 'committed') late?.();
      if (isUncertain && late === undefined && op.kind === 'apply' && row === LAST) {
        late = () => void world.apply(row, op);
        return { kind: 'uncertain' };
      }
      return change.call(world, row, op);
    };
    const outcome = await new Transactions(world).run({
      rows: new Map([ROW, OTHER, LAST].map((row) => [row, []])),
      deadlineMs: 20_000,
      body: () => new Map([ROW, OTHER, LAST].map((row) => [row, stateOf('new')])),
    });
    assert.equal(outcome, 'committed');
    for (const row of [ROW, OTHER, LAST]) {
      const { state } = world.rows.get(row) as { state: Uint8Array };
      assert.equal(Buffer.from(state.subarray(-3)).toString(), 'new');
      assert.ok(!isLockedState(state));
    }
    assert.equal(ids.size, isUncertain ? 2 : 1, 'attempts');
    if (!isUncertain) assert.deepEqual(locks, [ROW, OTHER, LAST, OTHER, OTHER, LAST]);
  }
});

void test('a row that was not named joins, and the body runs again', async () => {
  const world = new World();
  let runs = 0;
  const outcome = await new Transactions(world).run({
    rows: new Map([[OTHER, []]]),
    deadlineMs: 2000,
    body: (states) => {
      runs++;
      return states.has(ROW) ? new Map([[ROW, stateOf('new')]]) : { missed: new Set([ROW]) };
    },
  });
  assert.deepEqual([outcome, runs], ['committed', 2]);
});

void test('rows that were not named join all at once, also when somebody has one of them', async () => {
  const more: RowName[] = Array.from({ length: 100 }, (_, i) => `\0\x03\0${i}\0`);
  for (const isBusy of [false, true]) {
    const world = new World();
    const theirs = lockOf(50, world.timeMs + LOCK_MS / 2);
    const [first] = more as [RowName];
    if (isBusy) world.rows.set(first, { version: { stamp: 50, actor: 3 }, state: lockedState(stateOf('old'), theirs) });
    let runs = 0;
    const outcome = await new Transactions(world).run({
      rows: new Map([[OTHER, []]]),
      deadlineMs: 20_000,
      body: (states) => {
        runs++;
        const missed = new Set(more.filter((row) => !states.has(row)));
        return missed.size > 0 ? { missed } : new Map(more.map((row) => [row, stateOf('new')]));
      },
    });
    assert.deepEqual([outcome, runs], ['committed', 2]);
    for (const row of more) assert.ok(!isLockedState(world.rows.get(row)?.state));
  }
});

/** A body that walks from row to row, each of which names the next one, and counts its runs. */
function walk(world: World, first: RowName): { runs: number; body: TransactionRun['body']; seen: string[] } {
  const walked = {
    runs: 0,
    seen: [] as string[],
    body: (states: ReadonlyMap<RowName, Uint8Array | undefined>, guess: Guess) => {
      walked.runs++;
      walked.seen = [];
      for (let row: RowName | undefined = first; row !== undefined;) {
        const known: { value: Uint8Array | undefined } | undefined = states.has(row)
          ? { value: states.get(row) }
          : guess(row);
        if (known === undefined) return { missed: new Set([row]) };
        const text: string = known.value === undefined ? '' : textOf(known.value);
        walked.seen.push(text);
        row = text.startsWith('next ') ? `\0\x03\0${text.slice(5)}\0` : undefined;
      }
      return new Map([[first, stateOf('walked')]]);
    },
  };
  world.copyOf = (row) => {
    const { version, state } = world.rows.get(row) ?? { version: ZERO_VERSION, state: undefined };
    return { version, value: state };
  };
  return walked;
}

const textOf = (state: Uint8Array): string => Buffer.from(state.subarray(15)).toString();

function chain(world: World, length: number): RowName {
  for (let i = 0; i < length; i++) {
    const state = stateOf(i === length - 1 ? 'end' : `next ${i + 1}`);
    world.rows.set(`\0\x03\0${i}\0`, { version: { stamp: 5, actor: 1 }, state });
  }
  return '\0\x03\x000\0';
}

void test('rows that name one another are guessed by this node’s copies: two runs at most, however many they are', async () => {
  for (const scouts of [true, false]) {
    const world = new World();
    const first = chain(world, 500);
    const walked = walk(world, first);
    const locked: RowName[] = [];
    world.before = (step, row) => {
      if (step === 'lock') locked.push(row);
    };
    const transactions = new Transactions(world);
    const run = { rows: new Map([[first, []]]), deadlineMs: 20_000, body: walked.body, scouts };
    assert.equal(await transactions.run(run), 'committed');
    assert.deepEqual([walked.runs, locked.length, walked.seen.length], [1, 500, 500], 'all were as guessed');
    assert.equal(textOf(world.rows.get(first)?.state as Uint8Array), 'walked');
    for (const { state } of world.rows.values()) assert.ok(!isLockedState(state));
  }
});

void test('what was done on a wrong guess does not count, whether the change shows in the modification version or not', async () => {
  for (const [scouts, stamp] of [
    [true, 6],
    [false, 6],
    [true, 5],
    [false, 5],
  ] as const) {
    const world = new World();
    const first = chain(world, 3);
    const walked = walk(world, first);
    const second: RowName = '\0\x03\x001\0';
    world.before = (step, row) => {
      // Somebody writes after the guess and before the lock.
      if (step !== 'lock' || row !== second || world.timeMs > 1000) return;
      world.timeMs++;
      const state = encodeRowState({
        type: rowType.STRING,
        expiresAtMs: 0,
        modified: { stamp, actor: 1 },
        value: Buffer.from('changed'),
      });
      world.rows.set(second, { version: { stamp: 6, actor: 1 }, state });
    };
    const run = { rows: new Map([[first, []]]), deadlineMs: 20_000, body: walked.body, scouts };
    assert.equal(await new Transactions(world).run(run), 'committed');
    assert.deepEqual([walked.runs, walked.seen], [2, ['next 1', 'changed']]);
  }
});

void test('a row whose deadline has passed since the guess is read again', async () => {
  const world = new World();
  const modified = { stamp: 5, actor: 1 };
  const value = Buffer.from('short-lived');
  const state = encodeRowState({ type: rowType.STRING, expiresAtMs: 1001, modified, value });
  world.rows.set(ROW, { version: modified, state });
  const walked = walk(world, ROW);
  world.before = () => {
    world.timeMs = 1002;
  };
  const run = { rows: new Map([[ROW, []]]), deadlineMs: 20_000, body: walked.body, scouts: true };
  assert.equal(await new Transactions(world).run(run), 'committed');
  assert.equal(walked.runs, 2);
});

void test('an expired row is read again if it has been deleted since the guess, so that it expires only once', async () => {
  const world = new World();
  const modified = { stamp: 5, actor: 1 };
  const state = encodeRowState({ type: rowType.STRING, expiresAtMs: 999, modified, value: Buffer.from('expired') });
  world.rows.set(ROW, { version: modified, state });
  const walked = walk(world, ROW);
  world.before = () => {
    if (world.rows.get(ROW)?.state === state) world.rows.delete(ROW);
  };
  const run = { rows: new Map([[ROW, []]]), deadlineMs: 20_000, body: walked.body, scouts: true };
  assert.equal(await new Transactions(world).run(run), 'committed');
  assert.deepEqual([walked.runs, walked.seen], [2, ['']]);
});

void test('rows without a copy here are taken for absent: a script that looks for one that is there ends all the same', async () => {
  const world = new World();
  let runs = 0;
  const name = (i: number): RowName => `\0\x03\0${i}\0`;
  world.rows.set(name(1000), { version: { stamp: 5, actor: 1 }, state: stateOf('here') });
  const outcome = await new Transactions(world).run({
    rows: new Map([[ROW, []]]),
    deadlineMs: 20_000,
    body: (states, guess) => {
      runs++;
      for (let i = 0; ; i++) {
        const known = states.has(name(i)) ? { value: states.get(name(i)) } : guess(name(i));
        if (known === undefined) return { missed: new Set([name(i)]) };
        if (known.value !== undefined) return new Map([[ROW, stateOf(String(i))]]);
      }
    },
  });
  assert.equal(outcome, 'committed');
  assert.equal(textOf(world.rows.get(ROW)?.state as Uint8Array), '1000');
  assert.ok(runs < 8, `${runs} runs`);
});

void test('another’s lock is waited for up to its deadline, then its transaction is ended', async () => {
  const world = new World();
  const theirs = lockOf(50, world.timeMs + LOCK_MS / 2);
  world.rows.set(ROW, { version: { stamp: 50, actor: 3 }, state: lockedState(stateOf('old'), theirs) });
  const outcome = await new Transactions(world).run({
    rows: new Map([[ROW, []]]),
    deadlineMs: world.timeMs + 5000,
    body: () => new Map([[ROW, stateOf('new')]]),
  });
  assert.equal(outcome, 'committed');
  assert.ok(world.timeMs >= theirs.deadlineMs, 'not before its deadline');
  const late = world.apply(transactionRecordRow(theirs), {
    kind: 'decide',
    lock: theirs,
    decision: { kind: 'committed', writes: new Map() },
  });
  assert.deepEqual(late, { kind: 'decided', decision: { kind: 'aborted' } }, 'it cannot commit any more');
});

void test('whoever meets the lock of a committed transaction writes what it decided', async () => {
  const world = new World();
  const theirs = lockOf(50);
  world.rows.set(ROW, { version: { stamp: 50, actor: 3 }, state: lockedState(stateOf('old'), theirs) });
  const writes = new Map([[ROW, stateOf('theirs')]]);
  world.apply(transactionRecordRow(theirs), { kind: 'decide', lock: theirs, decision: { kind: 'committed', writes } });
  const seen: string[] = [];
  await new Transactions(world).run({
    rows: new Map([[ROW, []]]),
    deadlineMs: 2000,
    body: (states) => {
      seen.push(Buffer.from((states.get(ROW) as Uint8Array).subarray(15)).toString());
      return new Map();
    },
  });
  assert.deepEqual(seen, ['theirs']);
});

// Found by simulation (seed 5271 of a form that did not decide transactions that only read).
void test('a transaction that only reads sees its rows at one moment, though others have ended it meanwhile', async () => {
  const world = new World();
  world.rows.set(ROW, { version: { stamp: 5, actor: 1 }, state: stateOf('old') });
  world.rows.set(OTHER, { version: { stamp: 5, actor: 1 }, state: stateOf('old') });
  let ended = false;
  world.before = (step, row) => {
    if (step !== 'lock' || row !== OTHER || ended) return;
    ended = true;
    const locked = world.rows.get(ROW)?.state as Uint8Array;
    const ours = lockOfState(locked);
    world.apply(transactionRecordRow(ours), { kind: 'decide', lock: ours, decision: { kind: 'aborted' } });
    for (const each of [ROW, OTHER]) {
      world.rows.set(each, { version: { stamp: ++world.stamp, actor: 3 }, state: stateOf('new') });
    }
  };
  let seen: string[] = [];
  const outcome = await new Transactions(world).run({
    rows: new Map([
      [ROW, []],
      [OTHER, []],
    ]),
    deadlineMs: 5000,
    body: (states) => {
      seen = [...states.values()].map((state) => Buffer.from((state as Uint8Array).subarray(-3)).toString());
      return new Map();
    },
  });
  assert.deepEqual([outcome, seen], ['committed', ['new', 'new']]);
});

void test('a reader whose lane goes on between its two looks shows what was written, not what was before', async () => {
  const world = new World();
  const theirs = lockOf(50);
  const locked = lockedState(stateOf('old'), theirs);
  world.rows.set(ROW, { version: { stamp: 50, actor: 3 }, state: locked });
  const next = lockOf(60);
  let looked = false;
  world.before = (step, row) => {
    if (step !== 'read' || row === ROW || looked) return;
    looked = true;
    // Committed, written and over, and the lane serves the next one already.
    const writes = new Map([[ROW, stateOf('new')]]);
    world.apply(transactionRecordRow(theirs), {
      kind: 'decide',
      lock: theirs,
      decision: { kind: 'committed', writes },
    });
    world.apply(ROW, { kind: 'apply', lock: theirs, write: { state: stateOf('new') } });
    world.apply(transactionRecordRow(next), { kind: 'decide', lock: next, decision: { kind: 'aborted' } });
  };
  const outcome = await new Transactions(world).readLocked(ROW, locked, 2000, () => world.read(ROW));
  assert.ok(outcome.kind === 'done' && outcome.state !== undefined);
  assert.equal(Buffer.from(outcome.state.subarray(-3)).toString(), 'new');
});

for (const [name, answeredMs, expected] of [
  ['an uncertain decision is read from its lane, and the client is told the outcome', 0, 'committed'],
  ['an uncertain decision keeps its lane until it is known, and is then carried out', 2000, 'uncertain'],
] as const) {
  void test(name, async () => {
    const world = new World();
    const transactions = new Transactions(world);
    const { change } = world;
    let failed = false;
    world.change = async (row, op) => {
      if (op.kind !== 'decide' || failed) return change.call(world, row, op);
      // It was made all the same.
      world.apply(row, op);
      failed = true;
      world.timeMs = Math.max(world.timeMs, answeredMs);
      return { kind: 'uncertain' };
    };
    const outcome = await transactions.run({
      rows: new Map([
        [ROW, []],
        [OTHER, []],
      ]),
      deadlineMs: 2000,
      body: () =>
        new Map([
          [ROW, stateOf('new')],
          [OTHER, stateOf('new')],
        ]),
    });
    assert.equal(outcome, expected);
    for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve));
    for (const row of [ROW, OTHER]) assert.ok(!isLockedState(world.rows.get(row)?.state));
    assert.equal(transactions.pending, 0);
  });
}

void test('a node that has started again leaves the decisions of its last life alone: rows may still need them', async () => {
  const world = new World();
  const { change } = world;
  // The node ends before it has written to this row.
  world.change = async (row, op) =>
    row === OTHER && op.kind === 'apply' ? { kind: 'uncertain' } : change.call(world, row, op);
  const before = new Transactions(world);
  const body = (): Map<RowName, Uint8Array> => new Map([[OTHER, stateOf('new')]]);
  assert.equal(await before.run({ rows: new Map([[OTHER, []]]), deadlineMs: 2000, body }), 'committed');
  before.close();
  world.change = change;
  const slots = [7, 7, 8];
  world.homeSlot = () => slots.shift() as number;
  const after = new Transactions(world);
  for (const row of [ROW, OTHER]) {
    const rows = new Map([[row, []]]);
    let seen: Uint8Array | undefined;
    const look = (states: ReadonlyMap<RowName, Uint8Array | undefined>): Map<RowName, Uint8Array> => {
      seen = states.get(row);
      return new Map();
    };
    assert.equal(await after.run({ rows, deadlineMs: world.timeMs + 2000, body: look }), 'committed');
    if (row === OTHER) assert.equal(Buffer.from(seen?.subarray(-3) ?? []).toString(), 'new');
  }
});

void test('without stamps, since the disk is full, a transaction is refused; its rows and its lane are free then', async () => {
  const world = new World();
  const transactions = new Transactions(world);
  const run = (): Promise<string> =>
    transactions.run({ rows: new Map([[ROW, []]]), deadlineMs: 60_000, body: () => new Map([[ROW, stateOf('new')]]) });
  const { newId } = world;
  world.newId = () => {
    throw new EngineError('refused', 'the ceiling of the clock cannot be made durable');
  };
  assert.equal(await run(), 'no-quorum');
  assert.equal(transactions.pending, 0, 'the lane is free');
  world.newId = newId;
  assert.equal(await run(), 'committed');
});

void test('however often a transaction begins anew, its locks do not outlive its node for long', async () => {
  const world = new World();
  const { change } = world;
  let locks = 0;
  let longestMs = 0;
  world.change = async (row, op) => {
    if (op.kind === 'lock') longestMs = Math.max(longestMs, op.lock.deadlineMs - world.timeMs);
    const outcome = await change.call(world, row, op);
    return op.kind === 'lock' && ++locks <= 30 ? { kind: 'uncertain' } : outcome;
  };
  const transactions = new Transactions(world);
  const body = (): Map<RowName, Uint8Array> => new Map([[ROW, stateOf('new')]]);
  assert.equal(await transactions.run({ rows: new Map([[ROW, []]]), deadlineMs: 60_000, body }), 'committed');
  assert.ok(longestMs <= 60_000, `${longestMs} ms`);
});

void test('ops and their results in bytes', () => {
  const lock = lockOf(50, 1234);
  const mark = { live: true, stamp: 7, actor: 8 };
  const ops: RowOp[] = [
    { kind: 'lock', lock, marks: [mark, { ...mark, live: false }], waits: true },
    { kind: 'lock', lock, marks: [], waits: false, byReference: true },
    { kind: 'apply', lock, write: undefined },
    { kind: 'apply', lock, write: { state: undefined } },
    { kind: 'apply', lock, write: { state: Uint8Array.from(stateOf('x')) } },
    { kind: 'decide', lock, decision: { kind: 'aborted' } },
    { kind: 'decide', lock, decision: { kind: 'aborted' }, isBrief: true },
  ];
  for (const op of ops) {
    assert.deepEqual(decodeRowOp(Uint8Array.from(encodeRowOp(ROW, op, 99.5, 7))), {
      row: ROW,
      op,
      leftMs: 100,
      asker: 7,
    });
  }
  const results: RowOpResult[] = [
    { kind: 'locked', state: undefined },
    { kind: 'busy', lock },
    { kind: 'stale' },
    { kind: 'applied' },
    { kind: 'over' },
    { kind: 'decided', decision: { kind: 'aborted' } },
  ];
  for (const result of results) assert.deepEqual(decodeRowOpResult(encodeRowOpResult(result, lock.id)), result);
  for (const bytes of [new Uint8Array(0), Uint8Array.of(9), encodeRowOp(ROW, ops[0] as RowOp, 1, 0).subarray(0, 30)]) {
    assert.throws(() => decodeRowOp(bytes));
  }
});

void test('what a transaction writes gets a modification version, also where nothing was: WATCH compares it', () => {
  const lock = lockOf(50);
  const written = encodeRowState({
    type: rowType.STRING,
    expiresAtMs: 0,
    modified: ZERO_VERSION,
    value: Buffer.from('new'),
  });
  let state: Uint8Array | undefined;
  for (const stamp of [60, 70]) {
    const ballot = { stamp, actor: 2 };
    const locked = applyRowOp({ kind: 'lock', lock, marks: [], waits: false }, state, ballot, 1000).state;
    ({ state } = applyRowOp({ kind: 'apply', lock, write: { state: written } }, locked, ballot, 1000));
    assert.deepEqual(modifiedOfState(state as Uint8Array), ballot);
  }
});
