/** The parts that find out which replicas lack rows, and remember it until they have them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { applyChanges, foundTopology, type Topology, type TopologyChange } from '../../../src/cluster/topology.ts';
import { MissedWrites } from '../../../src/repl/coordinator/missed-writes.ts';
import { decodeCountRequest, encodeCounts, type ListedRow, type RowList } from '../../../src/repl/replica/slot-list.ts';
import { LackingRows } from '../../../src/repl/repair/lacking-rows.ts';
import { ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { type Difference, ListComparison, type Side } from '../../../src/repl/repair/list-comparison.ts';
import { OpenSlots } from '../../../src/repl/repair/open-slots.ts';
import { OwedRows } from '../../../src/repl/repair/owed-rows.ts';
import { RowDeficit } from '../../../src/repl/repair/row-deficit.ts';
import { rowType } from '../../../src/keyspace/rows/head.ts';
import { scriptedPeers } from '../../support/scripted-peers.ts';
import { wire } from '../../../src/util/wire.ts';

function version(stamp: number): { stamp: number; actor: number } {
  return { stamp, actor: 1 };
}

// --- comparing -------------------------------------------------------------------------------------------------------

type Held = ReadonlyMap<string, number>;

function pageOf(held: Held, after: string | undefined, limit: number): RowList {
  const rows = [...held]
    .map(([name, stamp]): ListedRow => ({ name, type: rowType.STRING, version: version(stamp), expiresAtMs: 0 }))
    .filter(({ name }) => after === undefined || name > after)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  return { rows: rows.slice(0, limit), complete: rows.length <= limit };
}

/** What the comparison of two replicas tells, when their pages have these lengths. */
function compare(replicas: readonly [Held, Held], limits: readonly [number, number]): Difference[] {
  const comparison = new ListComparison();
  const found: Difference[] = [];
  for (let { wanted } = comparison; wanted.length > 0; { wanted } = comparison) {
    for (const side of wanted) {
      found.push(...comparison.take(side, pageOf(replicas[side], comparison.after(side), limits[side])));
    }
  }
  return found;
}

const held = fc.dictionary(fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'), fc.integer({ min: 1, max: 3 }));
const limit = fc.integer({ min: 1, max: 4 });

void test('a comparison tells each row that one replica lacks, or has in an older version, once', () => {
  fc.assert(
    fc.property(held, held, limit, limit, (a, b, one, other) => {
      const replicas = [new Map(Object.entries(a)), new Map(Object.entries(b))] as const;
      const expected = [...new Set([...replicas[0].keys(), ...replicas[1].keys()])]
        .sort()
        .flatMap((row): Difference[] => {
          const [left, right] = [replicas[0].get(row) ?? 0, replicas[1].get(row) ?? 0];
          const side: Side = left > right ? 1 : 0;
          const has = left === 0 || right === 0 ? ZERO_VERSION : version(Math.min(left, right));
          return left === right ? [] : [{ row, version: version(Math.max(left, right)), side, has }];
        });
      assert.deepEqual(compare(replicas, [one, other]), expected);
    }),
  );
});

// --- which slots -----------------------------------------------------------------------------------------------------

function clusterOf(members: number): Topology {
  const entry = (number: number) => ({
    identity: number.toString(16).padStart(40, '0'),
    host: '10.0.0.1',
    port: number,
    busPort: number,
    weight: 1,
    rack: '',
    dataCentre: '',
  });
  const added = Array.from({ length: members - 1 }, (_, i): TopologyChange => {
    return { kind: 'add-member', member: entry(i + 2) };
  });
  return applyChanges(foundTopology('0'.repeat(32), entry(1), 3), added);
}

function moved(topology: Topology, slots: readonly number[], to: readonly number[]): [Topology, Topology] {
  const begun = applyChanges(topology, [{ kind: 'start-moves', moves: slots.map((slot) => ({ slot, to })) }]);
  return [begun, applyChanges(begun, [{ kind: 'finish-moves', slots }])];
}

const view = { self: 3, isHealthy: () => true };
const nobody = (): boolean => false;

void test('a new replica is compared with each of the others once its slots have moved', () => {
  const open = new OpenSlots();
  const before = clusterOf(3);
  const [begun, done] = moved(before, [5, 6], [1, 2, 3]);
  open.follow(begun, before, 3, nobody);
  assert.equal(open.size, 0, 'while they move every quorum is one of both');
  open.follow(done, begun, 3, nobody);
  assert.equal(open.size, 4);
  assert.deepEqual(open.next(1, done, view, 10), { member: 1, against: 3, slots: [5, 6] });
  assert.deepEqual(open.next(1, done, view, 1)?.slots, [5]);
  open.close(1, [5, 6]);
  assert.deepEqual(open.members, [2]);

  const older = new OpenSlots();
  older.follow(done, begun, 2, nobody);
  assert.equal(older.size, 4, 'member 2 is as new');
  const first = new OpenSlots();
  first.follow(done, begun, 1, nobody);
  assert.equal(first.size, 0, 'member 1 had everything');
});

void test('replicas that remain are compared when another one took its hints with it', () => {
  const [, three] = moved(clusterOf(4), [5], [1, 2, 3]);
  const [begun, done] = moved(three, [5], [1, 2, 4]);
  for (const [self, isGone, expected] of [
    [1, false, 0],
    [1, true, 2],
    [2, true, 1],
  ] as const) {
    const open = new OpenSlots();
    open.follow(done, begun, self, () => isGone);
    assert.equal(open.size, expected, `member ${self}`);
  }
});

void test('slots stay open over a clean stop, and everything is open after any other', () => {
  const [, topology] = moved(clusterOf(3), [5, 6, 9], [1, 2, 3]);
  const open = new OpenSlots();
  open.open(2, 5);
  open.open(2, 9);
  const next = new OpenSlots();
  assert.ok(next.load(open.encode()));
  assert.deepEqual(next.next(2, topology, view, 10)?.slots, [5, 9]);
  assert.ok(new OpenSlots().load(new OpenSlots().encode()));
  for (const value of [undefined, new Uint8Array(0), Uint8Array.of(9), Uint8Array.of(1, 0, 0)]) {
    assert.equal(new OpenSlots().load(value), false);
  }
  const all = new OpenSlots();
  all.openAll(topology, 3);
  assert.equal(all.size, 6, 'three slots, shared with two');
});

void test('what a member does not own any more is forgotten, whether it can be reached or not', () => {
  const [, three] = moved(clusterOf(4), [5], [1, 2, 3]);
  const [begun, done] = moved(three, [5], [1, 2, 4]);
  const open = new OpenSlots();
  open.open(3, 5);
  open.follow(begun, three, 1, nobody);
  assert.equal(open.size, 1);
  open.follow(done, begun, 1, nobody);
  assert.equal(open.size, 0);
});

void test('stored slots that a member has lost during the stop are forgotten', () => {
  const [, done] = moved(moved(clusterOf(4), [5, 6], [1, 2, 3])[1], [5], [1, 2, 4]);
  const open = new OpenSlots();
  open.open(3, 5, 7);
  open.closeLost(done);
  assert.deepEqual(
    open.ranges(() => true),
    [{ from: 6, end: 7 }],
  );
});

void test('a member that missed writes while it lost a slot is compared if the move is cancelled', () => {
  const [, three] = moved(clusterOf(4), [5], [1, 2, 3]);
  const [begun] = moved(three, [5], [1, 2, 4]);
  const open = new OpenSlots();
  open.follow(begun, three, 1, nobody);
  open.open(3, 5);
  const here = { self: 1, isHealthy: () => true };
  assert.equal(open.next(3, begun, here, 10), undefined, 'not before it is known who owns the slot');
  assert.deepEqual(
    open.ranges((id) => id !== 3),
    [],
    'nobody counts rows for a member out of reach',
  );
  const cancelled = applyChanges(begun, [{ kind: 'cancel-moves', slots: [5] }]);
  open.follow(cancelled, begun, 1, nobody);
  assert.deepEqual(open.next(3, cancelled, here, 10), { member: 3, against: 1, slots: [5] });
});

void test('a node that does not own the slot has two replicas compared', () => {
  const [, topology] = moved(clusterOf(4), [5], [1, 2, 3]);
  const open = new OpenSlots();
  open.open(1, 5);
  assert.deepEqual(open.next(1, topology, { self: 4, isHealthy: (id) => id !== 2 }, 10)?.against, 3);
  assert.equal(open.next(1, topology, { self: 4, isHealthy: nobody }, 10), undefined);
  assert.equal(open.size, 1);
});

// --- rows ------------------------------------------------------------------------------------------------------------

void test('a lacking row is brought after a moment, and again until it is there', () => {
  const lacking = new LackingRows();
  lacking.add({ row: 'a', version: version(5), to: 2 }, 0);
  assert.equal(lacking.next(100), undefined, 'it may be on its way');
  const first = lacking.next(lacking.wakeAtMs);
  assert.deepEqual(first, { row: 'a', version: version(5), to: 2 });
  lacking.brought(first, false, 1_000);
  assert.equal(lacking.of(2), 1);
  assert.ok(lacking.wakeAtMs > 1_500, 'each time it waits longer');
  const again = lacking.next(60_000) as NonNullable<typeof first>;
  // Meanwhile a newer version was found to be missing: the old one is not enough.
  lacking.add({ row: 'a', version: version(6), to: 2 }, 60_000);
  lacking.brought(again, true, 60_000);
  assert.equal(lacking.size, 1);
  lacking.brought(lacking.next(120_000) as NonNullable<typeof first>, true, 120_000);
  assert.equal(lacking.size, 0);
  assert.equal(lacking.next(999_999), undefined);
});

void test('few rows are brought at a time, and those of a replica can be dropped', () => {
  const lacking = new LackingRows();
  const names = Array.from({ length: 200 }, (_, i) => `\u0000${String.fromCharCode(i)}row`);
  for (const row of names) lacking.add({ row, version: version(1), to: 2 }, 0);
  lacking.add({ row: 'other', version: version(1), to: 3 }, 0);
  let under = 0;
  while (lacking.next(10_000) !== undefined) under++;
  assert.ok(under > 1 && under < 100, `${under} at a time`);
  assert.equal(lacking.wakeAtMs, Number.POSITIVE_INFINITY);
  assert.equal(lacking.drop(2).size, 200, 'each in a slot of its own');
  assert.deepEqual([lacking.of(2), lacking.of(3)], [0, 1]);
});

void test('every write that a replica misses in one moment becomes a hint, or is given up by name', () => {
  const hinted: string[] = [];
  const givenUp: number[] = [];
  const reads: (() => void)[] = [];
  const missed = new MissedWrites({
    keepHint: (_, row) => hinted.push(row) > 0,
    read: (row, found, over) => {
      reads.push(() => {
        if (!row.endsWith('lost')) found(version(1), undefined);
        over();
      });
    },
    giveUp: (_, slot) => givenUp.push(slot),
    versionAt: () => undefined,
    isLeaving: () => false,
  });
  const rows = Array.from({ length: 1_000 }, (_, i) => `\u0000\u0001row:${i}`);
  for (const row of [...rows, '\u0000\u0007lost']) missed.late(2, row);
  assert.ok(reads.length < 100, 'few are read at a time');
  for (let read = reads.shift(); read !== undefined; read = reads.shift()) read();
  assert.deepEqual(hinted, rows);
  assert.deepEqual(givenUp, [7]);
});

void test('a replica out of reach that loses the slot gets no hints; it is given up in case it stays after all', () => {
  const hinted: number[] = [];
  const givenUp: (readonly [number, number])[] = [];
  const missed = new MissedWrites({
    keepHint: (target) => hinted.push(target) > 0,
    read: (_row, found, over) => {
      found(version(1), undefined);
      over();
    },
    giveUp: (target, slot) => givenUp.push([target, slot]),
    versionAt: () => undefined,
    isLeaving: (target, slot) => target === 3 && slot === 5,
  });
  const [moving, still] = ['\u0000\u0005row', '\u0000\u0006row'];
  for (const [i, row] of [moving, still].entries()) {
    const ballot = version(i);
    for (const target of [2, 3]) {
      missed.undecided(target, { kind: 'accept', row, ballot, value: undefined, next: ballot }, 0);
    }
    missed.chosen(ballot);
    missed.late(3, row);
  }
  assert.deepEqual(hinted, [2, 2, 3, 3]);
  assert.deepEqual(givenUp, [
    [3, 5],
    [3, 5],
  ]);
});

// --- what others know ------------------------------------------------------------------------------------------------

void test('rows to copy count until every member in reach has said that it has none', () => {
  let tick = (): void => undefined;
  const asked: number[] = [];
  const healthy = new Set([2, 3]);
  const told = new Map<number, Uint8Array | undefined>([[2, wire.u32.encode(40)]]);
  const owed = new OwedRows({
    jobs: {
      every: (_spec, run) => {
        tick = run as () => void;
        return { signal: { aborted: false }, cancel: () => undefined };
      },
    },
    view: { topology: clusterOf(4), self: 1, isHealthy: (id) => healthy.has(id) },
    peers: scriptedPeers((member, _request, answered) => {
      asked.push(member);
      answered(told.get(member));
    }),
  });
  assert.equal(owed.total, 2, 'nobody was asked yet');
  tick();
  assert.equal(owed.total, 40, 'an earlier release does not know the question');
  told.set(2, wire.u32.encode(0));
  tick();
  assert.equal(owed.total, 0);
  asked.length = 0;
  tick();
  assert.deepEqual(asked, [], 'who has nothing is left alone for a while');
  healthy.delete(2);
  tick();
  healthy.add(2);
  assert.equal(owed.total, 1, 'it may have kept something while it was out of reach');
  tick();
  assert.deepEqual(asked, [2]);
  for (let i = 0; i < 30; i++) tick();
  assert.deepEqual(new Set(asked), new Set([2, 3]));
});

void test('the rows of a slot that are still to come are those that another replica counts and this one does not', async () => {
  let tick = (): void => undefined;
  const [, topology] = moved(clusterOf(4), [5, 6, 7], [1, 2, 3]);
  const counts = new Map([
    [1, [10, 20, 30]],
    [3, [4, 25, 0]],
  ]);
  let questioned = [5, 6, 7];
  const deficit = new RowDeficit({
    jobs: {
      every: (_spec, run) => {
        tick = run as () => void;
        return { signal: { aborted: false }, cancel: () => undefined };
      },
    },
    view: { topology, self: 3, isHealthy: () => true },
    peers: scriptedPeers((member, { payload }, answered) => {
      const { slots } = decodeCountRequest(payload);
      const of = counts.get(member);
      answered(of === undefined || slots[0]?.from !== 5 ? undefined : encodeCounts(of, true));
    }),
    slots: () => questioned,
  });
  const count = async (): Promise<number> => {
    tick();
    await new Promise((resolve) => setImmediate(resolve));
    return deficit.total;
  };
  assert.equal(await count(), 6 + 30, 'a slot with more rows here makes up for none with fewer');
  counts.delete(3);
  assert.equal(await count(), 60, 'it is still being emptied');
  questioned = [];
  assert.equal(await count(), 0);
});
