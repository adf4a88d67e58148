/** A replica in trouble: stamps used up, a disk that does not give what it needs, more requests than it can keep. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { foundTopology } from '../../../src/cluster/topology.ts';
import { EngineError } from '../../../src/engine/engine-error.ts';
import { type Found, lookup, type Lookup } from '../../../src/engine/store.ts';
import { Hlc } from '../../../src/keyspace/versions/hlc.ts';
import { KeyspaceState } from '../../../src/keyspace/rows/keyspace-state.ts';
import { MAX_KEPT_BYTES, MissedWrites } from '../../../src/repl/coordinator/missed-writes.ts';
import { MAX_WRITE_DELAY_MS } from '../../../src/repl/replica/deferred-requests.ts';
import { Replica } from '../../../src/repl/replica/replica.ts';
import type { AcceptRequest, ReplicaAnswer } from '../../../src/repl/register/replica-message.ts';
import { compareVersions, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { WaitingRoom } from '../../../src/repl/replica/waiting-room.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import {
  ask,
  askNow,
  ballot,
  BENCH_MS,
  benchClock,
  BenchView,
  memberOf,
  realTimers,
  rowOf,
  stringState,
  threeMembers,
} from '../replica-bench.ts';
import { silent } from '../../support/silent-log.ts';
import { testEnv } from '../../support/test-jobs.ts';

const ROW = rowOf('key');

function newReplica(parts: {
  store?: MemoryStore;
  view?: BenchView;
  hlc?: Hlc;
  limits?: { requests?: number };
}): Replica {
  const { store = new MemoryStore(), view = new BenchView(threeMembers()), hlc = benchClock(), limits = {} } = parts;
  const env = testEnv({ timers: realTimers, log: silent });
  return new Replica({ env, store, state: new KeyspaceState(), hlc, promisedBefore: ZERO_VERSION, view, limits });
}

void test('rows become shared though no stamps are left: all that were given count as promised', () => {
  const alone = foundTopology('c'.repeat(32), memberOf(1), 3);
  const view = new BenchView(alone);
  let isFirst = true;
  const persist = (): undefined | Promise<void> => {
    if (!isFirst) return new Promise(() => undefined);
    isFirst = false;
    return undefined;
  };
  const hlc = new Hlc({ wallMs: () => BENCH_MS, ceiling: 0, persist, ceilingStepMs: 10, ceilingMarginMs: 1 });
  let given = 0;
  assert.throws(() => {
    for (;;) given = hlc.next();
  }, EngineError);
  const replica = newReplica({ view, hlc });
  view.change({ kind: 'add-member', member: memberOf(2) });
  const answer = askNow(replica, { kind: 'prepare', row: ROW, ballot: ballot(1), have: ZERO_VERSION });
  assert.equal(answer.kind, 'conflict');
  assert.ok(answer.kind === 'conflict' && compareVersions(answer.max, { stamp: given, actor: 0 }) > 0);
});

/** Says of one key that its block is on disk, and cannot fetch it for a while. */
class SickStore extends MemoryStore {
  failures = 3;
  private isAway = true;
  override get(key: Uint8Array, keyLength: number, found: Found): Lookup {
    if (this.isAway && Buffer.from(key).includes('cluster')) {
      if (this.failures === 1) throw new EngineError('corruption', 'a damaged block');
      return lookup.MISS;
    }
    return super.get(key, keyLength, found);
  }
  override fetch(key: Uint8Array): Promise<void> {
    if (this.failures-- > 0) return Promise.reject(new EngineError('refused', 'the disk does not answer'));
    this.isAway = false;
    return super.fetch(key);
  }
  heal(): void {
    this.failures = 0;
  }
}

void test('a replica that cannot read which slots are new to it says nothing, and tries again until it can', async () => {
  const store = new SickStore();
  const replica = newReplica({ store });
  const read = { kind: 'read', row: ROW, digest: false } as const;
  assert.deepEqual(askNow(replica, read), { kind: 'unable', reason: 'refused' });
  for (let i = 0; i < 10; i++) await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(askNow(replica, read), { kind: 'unable', reason: 'refused' });
  store.heal();
  let answer: ReplicaAnswer<Uint8Array> = { kind: 'unsent' };
  for (let i = 0; i < 100 && answer.kind !== 'held'; i++) {
    await new Promise((resolve) => setImmediate(resolve));
    answer = await ask(replica, read);
  }
  assert.equal(answer.kind, 'held');
});

void test('requests that wait are bounded in number and bytes; those that find no room are refused', async () => {
  const store = new MemoryStore();
  const replica = newReplica({ store, limits: { requests: 2 } });
  const accept = {
    kind: 'accept',
    row: ROW,
    ballot: ballot(1),
    value: stringState('v', ballot(1)),
    next: ballot(1),
  } as const;
  const rows = [1, 2, 3].map((i) => rowOf(`key:${i}`));
  for (const row of rows) assert.equal((await ask(replica, { ...accept, row })).kind, 'accepted');
  store.chill();
  const asked = rows.map((row) => ask(replica, { kind: 'read', row, digest: false }));
  assert.equal(replica.waiting, 2);
  const kinds = (await Promise.all(asked)).map(({ kind }) => kind);
  assert.deepEqual(kinds, ['held', 'held', 'unable']);
  assert.equal(replica.waiting, 0);

  const room = new WaitingRoom({ bytes: 1_000 });
  const large: AcceptRequest<Uint8Array> = { ...accept, value: new Uint8Array(600) };
  const kept = room.enter(large);
  assert.ok(kept !== undefined && kept.value !== large.value);
  assert.equal(room.enter(large), undefined);
  assert.notEqual(room.enter(accept), undefined);
  room.leave(kept);
  assert.notEqual(room.enter(large), undefined);
});

void test('writes kept back until they are known to be chosen are bounded in bytes', () => {
  const hints: number[] = [];
  const givenUp: number[] = [];
  const missed = new MissedWrites({
    keepHint: (target) => hints.push(target) > 0,
    read: () => undefined,
    giveUp: (target) => givenUp.push(target),
    versionAt: () => undefined,
    isLeaving: () => false,
  });
  const half = new Uint8Array(MAX_KEPT_BYTES / 2 - 100);
  const requests = [1, 2, 3].map((count): AcceptRequest<Uint8Array> => {
    return { kind: 'accept', row: ROW, ballot: ballot(count), value: half, next: ballot(count) };
  });
  for (const [i, request] of requests.entries()) missed.undecided(i + 1, request, 0);
  for (const request of requests) missed.chosen(request.ballot);
  assert.deepEqual(hints, [1, 2], 'there was no room for the third');
  assert.deepEqual(givenUp, [3], 'which is to be compared with other owners');
  missed.undecided(4, requests[2] as AcceptRequest<Uint8Array>, 0);
  missed.sweep(60_000);
  assert.deepEqual(givenUp, [3, 4]);
  missed.undecided(5, requests[0] as AcceptRequest<Uint8Array>, 60_000);
  missed.undecided(6, requests[1] as AcceptRequest<Uint8Array>, 60_000);
  for (const request of requests) missed.chosen(request.ballot);
  assert.deepEqual(hints, [1, 2, 5, 6], 'what is forgotten or kept for good makes room');
});

void test('a write that is still waiting when the replica closes is not stored', async () => {
  for (const closes of [false, true]) {
    const store = new MemoryStore();
    const replica = newReplica({ store });
    const before = store.writeCount;
    Object.assign(store, { writeDelayMs: 1 });
    const [version, next] = [ballot(1), ballot(2)];
    const request = { kind: 'accept', row: ROW, ballot: version, value: stringState('v', version), next } as const;
    const answered = new Promise((resolve) => replica.ask(request, 1_000, resolve));
    assert.equal(store.writeCount, before, 'the write waits');
    Object.assign(store, { writeDelayMs: 0 });
    if (closes) await replica.close();
    await (closes ? new Promise((resolve) => setTimeout(resolve, 20)) : answered);
    assert.equal(store.writeCount > before, !closes);
  }
});

void test('while the engine delays writes, a write waits once, unless the engine is far behind', async () => {
  const store = new MemoryStore();
  const replica = newReplica({ store });
  const write = (n: number): Promise<string> =>
    new Promise((resolve) => {
      const [version, next] = [ballot(n), ballot(n + 1)];
      const request = { kind: 'accept', row: ROW, ballot: version, value: stringState('v', version), next } as const;
      replica.ask(request, 1_000, ({ kind }) => resolve(kind));
    });
  store.writeDelayMs = 5;
  assert.equal(await write(1), 'accepted');
  store.writeDelayMs = MAX_WRITE_DELAY_MS + 1;
  const second = write(3);
  await new Promise((resolve) => setTimeout(resolve, MAX_WRITE_DELAY_MS + 20));
  assert.equal(replica.waiting, 1);
  store.writeDelayMs = 5;
  assert.equal(await second, 'accepted');
  await replica.close();
});
