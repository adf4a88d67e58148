/** The lease's state machine under random events. A model of the shell checks the invariants from outside. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Version, ZERO_VERSION } from '../../../src/keyspace/versions/version.ts';
import { LeaseCore, type LeaseEffect, type LeaseEvent, type LeaseState } from '../../../src/repl/lease/lease-core.ts';
import { encodeEntry, type Journal } from '../../../src/repl/replica/journal-state.ts';
import { AssertionError } from '../../../src/util/assert.ts';
import { Prng } from '../../sim/prng.ts';

const SEEDS = 2_000;
const STEPS = 60;
const ID: Version = { stamp: 100, actor: 1 };
const LIMITS = {
  drainMs: 5,
  holdMs: 20,
  ownReplicaMs: 10,
  minAgeMs: 20,
  idleMs: 40,
  minBackoffMs: 5,
  maxBackoffMs: 20,
};

/** Plays the shell, the replicas and the clients of one lease. */
class Model {
  readonly core: LeaseCore;
  readonly states = new Set<LeaseState>();
  private readonly random: Prng;
  private readonly others: readonly number[];
  private readonly needsHolds: boolean;
  private nowMs = 0;
  /** The results of effects that have yet to be reported, in any order. */
  private readonly due: LeaseEvent[] = [];
  private readonly counts = new Map<LeaseEffect['kind'], number>();
  private isDrained = false;
  private areAllHolding = false;
  private sameReplicas = 1;
  private round: 'none' | 'proposed' | 'chosen' = 'none';
  private entry = ZERO_VERSION;
  private isEntryInRows = true;
  /** The lease was told to close, or has met a failure after which no round may start. */
  private mustStop = false;

  constructor(seed: number) {
    const random = new Prng(seed);
    const isWide = random.chance(0.4);
    this.random = random;
    this.others = random.pick([[2], [2, 3], [2, 3, 4, 5]]);
    this.needsHolds = isWide;
    this.core = new LeaseCore({
      self: 1,
      replicas: { current: [1, ...this.others], incoming: [] },
      isWide,
      mayOpen: () => random.chance(0.95),
      mayRepair: () => random.chance(0.8),
      isTopologyUnchanged: () => random.chance(0.95),
      limits: LIMITS,
    });
  }

  run(): void {
    const { core, random, due } = this;
    let isHold = random.chance(0.15);
    this.step({ kind: isHold ? 'hold' : 'acquire' });
    for (let i = 0; i < STEPS; i++) {
      this.nowMs += random.below(3);
      if (core.wakeAtMs <= this.nowMs) this.step({ kind: 'wake' });
      else if (core.state === 'acquiring' && random.chance(0.05)) {
        isHold = true;
        this.step({ kind: 'give-way' });
      } else if (due.length > 0 && random.chance(0.7)) this.reportOne();
      else if (core.mayStartRound && random.chance(0.8)) this.startRound();
      else if (random.chance(0.05)) this.step({ kind: 'close' });
      else if (random.chance(0.02)) this.step({ kind: 'revoked' });
      else this.step(random.pick<LeaseEvent>([...NOISE, { kind: 'review', isAllowed: random.chance(0.9) }]));
    }
    // Whatever has happened, a lease that is told to close ends, with no other help than results and its deadlines.
    this.step({ kind: 'close' });
    while (due.length > 0 || core.wakeAtMs < Infinity) {
      if (due.length > 0) this.reportOne();
      else {
        this.nowMs = Math.max(this.nowMs, core.wakeAtMs);
        this.step({ kind: 'wake' });
      }
    }
    assert.equal(core.state, 'closed');
    assert.equal(this.count('end'), 1);
    assert.equal(this.count('answer-hold'), isHold ? 1 : 0);
    assert.equal(this.count('release-holds'), isHold ? 0 : 1 + this.count('repair'));
  }

  private count(kind: LeaseEffect['kind']): number {
    return this.counts.get(kind) ?? 0;
  }

  private reportOne(): void {
    for (const event of this.due.splice(this.random.below(this.due.length), 1)) this.step(event);
  }

  private startRound(): void {
    const { random } = this;
    assert.equal(
      this.count('serve') + this.count('repair'),
      this.count('open-journal'),
      'the rows were compared after each opening',
    );
    assert.ok(this.round === 'none' && this.isEntryInRows && !this.mustStop, 'a round may start');
    assert.equal(this.core.standingOf(journalWith(this.entry)), 'ours');
    assert.equal(this.core.standingOf(journalWith({ stamp: 1e6, actor: 1 })), 'behind');
    assert.equal(this.core.standingOf({ ...journalWith(this.entry), id: { stamp: 101, actor: 2 } }), 'lost');
    this.core.countTransaction(this.nowMs);
    this.round = 'proposed';
    this.step({ kind: 'round-started' });
    const entry = random.chance(0.2) ? ZERO_VERSION : { stamp: 200 + this.nowMs, actor: 1 };
    if (random.chance(0.85)) this.due.push({ kind: 'round-chosen', entry });
    else if (random.chance(0.8)) this.due.push({ kind: 'round-failed' });
    else this.due.push({ kind: 'round-abandoned' });
  }

  private step(event: LeaseEvent): void {
    if (event.kind === 'drained') this.isDrained = true;
    else if (event.kind === 'holds-answered') this.areAllHolding = event.areAllHolding;
    else if (event.kind === 'applied') this.isEntryInRows = event.outcome === 'written';
    else if (event.kind === 'close') this.mustStop = true;
    else if (event.kind === 'round-chosen') {
      this.round = 'chosen';
      this.entry = event.entry;
      this.isEntryInRows = event.entry.stamp === 0;
    } else if (event.kind === 'round-failed' || event.kind === 'round-abandoned') {
      this.round = 'none';
      this.mustStop ||= event.kind === 'round-abandoned';
    }
    for (const effect of this.core.step(event, this.nowMs)) {
      this.counts.set(effect.kind, this.count(effect.kind) + 1);
      this.carryOut(effect);
    }
    this.states.add(this.core.state);
  }

  private carryOut(effect: LeaseEffect): void {
    const { random, due, others } = this;
    switch (effect.kind) {
      case 'drain':
        if (random.chance(0.95)) due.push({ kind: 'drained' });
        break;
      case 'request-holds':
        due.push({ kind: 'holds-answered', areAllHolding: random.chance(0.85) });
        break;
      case 'answer-hold':
        assert.ok(!effect.isHolding || (this.isDrained && this.count('end') === 0), 'a granted hold is in force');
        break;
      case 'open-journal':
        assert.ok(this.isDrained && (this.areAllHolding || !this.needsHolds), 'no write is in flight');
        assert.equal(this.count('release-holds'), this.count('repair') + Number(this.core.isRenewing));
        assert.ok(this.round === 'none' && this.isEntryInRows, 'a renewal finds all entries in the rows');
        due.push({ kind: 'journal-opened', id: random.chance(0.9) ? ID : undefined });
        break;
      case 'compare': {
        const answers = others
          .filter(() => random.chance(0.85))
          .map((member) => ({ member, hasSameRows: random.chance(0.8) }));
        this.entry = ZERO_VERSION;
        this.sameReplicas = 1 + answers.filter(({ hasSameRows }) => hasSameRows).length;
        due.push({ kind: 'compared', answers });
        break;
      }
      case 'repair':
        assert.ok(this.count('repair') <= this.count('serve') + 1, 'one repair is tried for each opening or renewal');
        due.push({ kind: 'repaired', isClosedHere: random.chance(0.9), isRepaired: random.chance(0.8) });
        break;
      case 'serve':
        assert.ok(2 * this.sameReplicas > others.length + 1 && !this.mustStop, 'a majority has the same rows');
        break;
      case 'apply':
        assert.equal(this.round, 'chosen');
        assert.equal(effect.entry, this.entry);
        due.push({ kind: 'applied', outcome: random.chance(0.8) ? 'written' : random.pick(['missing', 'failed']) });
        break;
      case 'answer-round':
        assert.equal(this.round, 'chosen');
        this.round = 'none';
        break;
      case 'close-journal':
        assert.equal(this.round, 'none');
        assert.deepEqual(this.core.closedJournal(journalWith(this.entry))?.chosen, this.entry);
        assert.equal(this.core.closedJournal(journalWith({ stamp: 1e6, actor: 1 })), undefined);
        due.push({ kind: 'journal-closed', isClosedHere: random.chance(0.8) });
        break;
      case 'end':
        assert.equal(this.round, 'none');
        break;
      case 'revoke':
        assert.equal(this.count('end'), 1, 'the revoker skips journals for which this node has a lease');
        break;
      case 'release-holds':
      case 'back-off':
        break;
    }
  }
}

/** Events that may arrive in any state. */
const NOISE: readonly LeaseEvent[] = [
  { kind: 'wake' },
  { kind: 'release' },
  { kind: 'replica-updated' },
  { kind: 'renew' },
];

function journalWith(entry: Version): Journal {
  const last = entry.stamp === 0 ? undefined : encodeEntry({ version: entry, was: [], writes: new Map() });
  return { isOpen: true, isWide: false, id: ID, chosen: ZERO_VERSION, discarded: [], past: [], last };
}

/** Returns a wide lease on three replicas that was opened at time 0. */
function openLease(): LeaseCore {
  const core = new LeaseCore({
    self: 1,
    replicas: { current: [1, 2, 3], incoming: [] },
    isWide: true,
    mayOpen: () => true,
    mayRepair: () => true,
    isTopologyUnchanged: () => true,
    limits: LIMITS,
  });
  core.step({ kind: 'acquire' }, 0);
  core.step({ kind: 'drained' }, 0);
  core.step({ kind: 'holds-answered', areAllHolding: true }, 0);
  core.step({ kind: 'journal-opened', id: ID }, 0);
  core.step({ kind: 'compared', answers: [{ member: 2, hasSameRows: true }] }, 0);
  return core;
}

void test('random events keep the invariants, reach every state, and every lease ends', (context) => {
  context.diagnostic(`seeds 1 to ${SEEDS}`);
  const states = new Set<LeaseState>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const model = new Model(seed);
    try {
      model.run();
    } catch (cause) {
      throw new Error(`seed ${seed} failed`, { cause });
    }
    for (const state of model.states) states.add(state);
  }
  assert.equal(states.size, 9);
});

void test('a second round, or a result that nothing has asked for, fails an assertion', () => {
  const core = openLease();
  assert.throws(() => core.step({ kind: 'round-chosen', entry: ID }, 0), AssertionError);
  assert.throws(() => core.step({ kind: 'journal-closed', isClosedHere: true }, 0), AssertionError);
  core.step({ kind: 'round-started' }, 0);
  assert.throws(() => core.step({ kind: 'round-started' }, 0), AssertionError);
});

void test('a chosen entry waits for the own replica, and is answered at the deadline without it', () => {
  const core = openLease();
  const entry = { stamp: 200, actor: 1 };
  core.step({ kind: 'round-started' }, 0);
  core.step({ kind: 'round-chosen', entry }, 0);
  assert.deepEqual(core.step({ kind: 'applied', outcome: 'missing' }, 0), []);
  assert.deepEqual(core.step({ kind: 'replica-updated' }, 1), [{ kind: 'apply', entry }]);
  assert.deepEqual(core.step({ kind: 'applied', outcome: 'missing' }, 1), []);
  assert.equal(core.wakeAtMs, LIMITS.ownReplicaMs);
  core.step({ kind: 'wake' }, LIMITS.ownReplicaMs);
  const effects = core.step({ kind: 'applied', outcome: 'missing' }, LIMITS.ownReplicaMs);
  assert.deepEqual(effects, [{ kind: 'answer-round' }, { kind: 'close-journal' }]);
});

void test('a replica that keeps asking for renewals gets them ever more rarely', () => {
  const core = openLease();
  const times: number[] = [];
  for (let nowMs = 0; nowMs < 60; nowMs++) {
    if (core.step({ kind: 'renew' }, nowMs).length === 0) continue;
    times.push(nowMs);
    core.step({ kind: 'journal-opened', id: ID }, nowMs);
    core.step({ kind: 'compared', answers: [{ member: 2, hasSameRows: true }] }, nowMs);
  }
  assert.deepEqual(times, [0, 5, 15, 35, 55]);
});

void test('a review closes an idle lease, and a wide one that carries mostly plain writes', () => {
  const review = { kind: 'review', isAllowed: true } as const;
  const idle = openLease();
  assert.deepEqual(idle.step(review, LIMITS.idleMs), []);
  assert.deepEqual(idle.step(review, LIMITS.idleMs + 1), [{ kind: 'close-journal' }]);
  const busy = openLease();
  for (let i = 0; i < 51; i++) busy.countWrite();
  assert.deepEqual(busy.step(review, LIMITS.minAgeMs - 1), []);
  assert.deepEqual(busy.step(review, LIMITS.minAgeMs), [{ kind: 'back-off' }, { kind: 'close-journal' }]);
});
