/**
 * Replicas and coordinators of one row whose every message is delivered by hand, for directed schedules. A change is a
 * number to add, 0 only looks; the row is a number.
 */

import type { MemberId } from '../../src/cluster/member.ts';
import { must, unreachable } from '../../src/util/assert.ts';
import { EngineError } from '../../src/engine/engine-error.ts';
import { Acceptor } from '../../src/repl/register/acceptor.ts';
import type { RowName } from '../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../../src/repl/register/replica-message.ts';
import { PromiseTable } from '../../src/repl/register/promise-table.ts';
import type { Replicas } from '../../src/cluster/replicas.ts';
import { RegisterCore } from '../../src/repl/register/register-core.ts';
import type { ChangeOutcome, Held, RegisterEffect } from '../../src/repl/register/register-deps.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../src/keyspace/versions/version.ts';

export const ROW: RowName = '\0\x01row';

/** A clock that counts, and takes any stamp up to `limit`. */
export class CountingClock {
  last = 0;
  limit = Number.POSITIVE_INFINITY;
  /** There are no stamps at the moment. */
  isUsedUp = false;
  next(): number {
    if (this.isUsedUp) throw new EngineError('refused', 'the ceiling cannot be made durable');
    return ++this.last;
  }
  observe(stamp: number): boolean {
    if (stamp > this.limit) return false;
    this.last = Math.max(this.last, stamp);
    return true;
  }
}

export class ScriptedReplica {
  held: Held<number> = { version: ZERO_VERSION, value: undefined };
  readonly clock = new CountingClock();
  readonly promises = new PromiseTable({ promisedBefore: ZERO_VERSION });
  private readonly acceptor = new Acceptor({ promises: this.promises, clock: this.clock });

  answer(request: ReplicaRequest<number>): ReplicaAnswer<number> {
    const { held } = this;
    switch (request.kind) {
      case 'read':
        return { kind: 'held', version: held.version, value: request.digest ? undefined : held.value };
      case 'prepare': {
        const verdict = this.acceptor.prepare(request.row, request.ballot, held.version);
        if (verdict.kind !== 'promise') return verdict;
        const value = equalVersions(held.version, request.have) ? undefined : held.value;
        return { kind: 'promised', version: held.version, value };
      }
      case 'accept': {
        const verdict = this.acceptor.accept(request.row, request.ballot, request.next, held.version);
        if (verdict.kind === 'apply') this.held = { version: request.ballot, value: request.value };
        return verdict.kind === 'apply' || verdict.kind === 'repeat' ? { kind: 'accepted' } : verdict;
      }
      default:
        return unreachable(request);
    }
  }
}

type Ask = Omit<Extract<RegisterEffect<number, number, number>, { kind: 'ask' }>, 'to'> & { readonly to: MemberId };

/** A coordinator that is no replica itself, or shares the copy of `own`. */
export class ScriptedCoordinator {
  readonly clock = new CountingClock();
  readonly core: RegisterCore<number, number, number>;
  /** Requests not delivered yet, in the order they were sent. */
  readonly sent: Ask[] = [];
  readonly outcomes: ChangeOutcome<number>[] = [];
  /** Proposals that are to be sent whole. */
  readonly wholes: Extract<RegisterEffect<number, number, number>, { kind: 'whole' }>[] = [];
  /** Handlers cannot run. */
  refuseRun: 'later' | 'moved' | 'elsewhere' | undefined = undefined;
  /** Who may be told outcomes as a learner. */
  learner = 0;
  /** A value on which only one change may run in a proposal. */
  costly = -1;
  late: readonly MemberId[] = [];
  readonly told: Version[] = [];
  readonly passedOn: number[] = [];
  replicas: Replicas;
  row = ROW;
  nowMs = 0;

  constructor(actor: number, replicas: Replicas, own?: ScriptedReplica) {
    this.replicas = replicas;
    this.core = new RegisterCore({
      deps: {
        actor,
        clock: this.clock,
        random: () => 0.5,
        replicas: () => this.replicas,
        mayAccept: (_slot, replicas) => replicas === this.replicas,
        held: () => own?.held,
        learnersOf: () => (this.learner === 0 ? [] : [this.learner]),
        lateOf: (tally) => tally.maskOf(this.late),
        looks: (change) => change === 0,
        maxBatchOn: (_row, value = 0) => (value === this.costly ? 1 : Infinity),
        run: (_row, changes, value) => {
          if (this.refuseRun !== undefined) return this.refuseRun;
          let state = value ?? 0;
          const replies = changes.map((change) => (state += change));
          return { replies: replies.map((reply, i) => (changes[i] === 0 ? state : reply)), value: state };
        },
      },
      limits: { phaseTimeoutMs: 100, maxChanges: 4, tickMs: 1 },
    });
  }

  submit(change: number, deadlineMs = this.nowMs + 1_000): void {
    this.take(this.core.step({ kind: 'submit', row: this.row, change, deadlineMs }, this.nowMs));
  }

  /** Submits changes that begin together. */
  submitTogether(...changes: readonly number[]): void {
    this.core.hold();
    for (const change of changes) this.submit(change);
    this.take(this.core.step({ kind: 'begin' }, this.nowMs));
  }

  /** What handlers wanted to read is there. */
  loaded(): void {
    this.take(this.core.step({ kind: 'loaded', row: ROW }, this.nowMs));
  }

  /** Takes the oldest request to `to` out of the network. */
  request(to: number): Ask {
    const at = this.sent.findIndex((ask) => ask.to === to);
    return must(this.sent.splice(at, at < 0 ? 0 : 1)[0], `a request to ${to}`);
  }

  hear(ask: Ask, answer: ReplicaAnswer<number>): void {
    this.take(this.core.step({ kind: 'answer', attempt: ask.attempt, from: ask.to, answer }, this.nowMs));
  }

  /** Delivers all requests and their answers until nothing is under way. */
  settle(replicas: readonly ScriptedReplica[]): void {
    for (let ask = this.sent.shift(); ask !== undefined; ask = this.sent.shift()) {
      this.hear(ask, must(replicas[ask.to], 'a replica').answer(ask.request));
    }
  }

  /** Lets time pass until something happens. */
  wake(): void {
    let effects: RegisterEffect<number, number, number>[] = [];
    while (effects.length === 0 && this.core.wakeAtMs !== Number.POSITIVE_INFINITY) {
      this.nowMs = this.core.wakeAtMs;
      effects = this.core.step({ kind: 'wake' }, this.nowMs);
    }
    this.take(effects);
  }

  private take(effects: RegisterEffect<number, number, number>[]): void {
    for (const effect of effects) {
      if (effect.kind === 'ask') for (const to of effect.to) this.sent.push({ ...effect, to });
      else if (effect.kind === 'whole') this.wholes.push(effect);
      else if (effect.kind === 'tell-learner') this.told.push(effect.version);
      else if (effect.kind === 'pass-on') this.passedOn.push(effect.change);
      else if (effect.kind === 'reply') this.outcomes.push(effect.outcome);
    }
  }
}
