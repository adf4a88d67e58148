/**
 * Changes the topology document. The document is a CASPaxos register whose acceptors are the voters that the document
 * itself names; this file drives a `RegisterCore` for it.
 *
 * A caller submits a plan: a function from the current document to a list of changes. The plan runs on whichever
 * document the register turns out to hold, and runs again after an unknown outcome. A plan must therefore be
 * idempotent: it returns no changes once its work is done.
 *
 * Invariants:
 * - The document of epoch e + 1 is proposed to the voters of epoch e, in requests of epoch e, by a node on which the
 *   document of epoch e is in force (durable and in use). A node that finds another proposal for e + 1 gets that
 *   proposal chosen, adopts it and starts over. So every document is built on one that is known to be chosen.
 * - All waiting plans produce one new document together, and a refused plan does not affect the others. Later plans
 *   wait until the new document is in force on this node, because a proposal that is built on an older document would
 *   fail.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { minOf, pushAll } from '../../util/arrays.ts';
import { assert, AssertionError, must } from '../../util/assert.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Bus } from '../../cluster/bus.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { adoptTopology, applyChanges, type Topology, type TopologyChange } from '../../cluster/topology.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import { WakeTimer } from '../../cluster/wake-timer.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { decodeAnswer, encodeRequest } from '../register/replica-codec.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { RegisterCore } from '../register/register-core.ts';
import type { RegisterEffect, RegisterLimits, Result } from '../register/register-deps.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TOPOLOGY_ROW, type TopologyVoter, TOPOLOGY_ASK } from './topology-voter.ts';

/**
 * The timeout of a PREPARE or an ACCEPT of the topology document. It is longer than for a row, because a voter writes
 * the whole document (about 100 KB) durably, and may first have to fetch the previous document.
 */
const TOPOLOGY_PHASE_MS = 3_000;

/** The most topology changes that may wait to be proposed. */
const MAX_TOPOLOGY_CHANGES = 1_024;

/**
 * After a restart the hybrid logical clock may be too far ahead of the wall clock to issue ballots. A waiting topology
 * change checks at this interval whether the wall clock has caught up.
 */
const READY_POLL_MS = 20;

/**
 * A function that returns the changes, if any, that a topology document needs. It throws `TopologyError` if the changes
 * are impossible.
 */
export type TopologyPlan = (topology: Topology) => readonly TopologyChange[];

/** After this error, the change may still happen. */
export const TOO_FEW_VOTERS = 'too few voters of the topology answered in time';

/** A change of the topology has failed. */
export class TopologyError extends Error {
  override readonly name = 'TopologyError';
  /**
   * `refused` means that the change is impossible. `no-quorum` means that too few voters answered in time, in which
   * case the change may still happen.
   */
  readonly code: 'refused' | 'no-quorum';

  constructor(code: TopologyError['code'], message: string) {
    super(message);
    this.code = code;
  }
}

interface Planned {
  readonly plan: TopologyPlan;
  readonly deadlineMs: number;
  readonly resolve: (topology: Topology) => void;
  readonly reject: (error: Error) => void;
}

type Reply =
  /**
   * This node's new topology document was chosen. `refusals` has one element for each submitted change: its error if it
   * was refused, and otherwise undefined.
   */
  | { readonly kind: 'done'; readonly topology: Topology; readonly refusals: readonly (TopologyError | undefined)[] }
  /**
   * Another proposer's topology document was chosen. This node must adopt it, and then propose its own changes again.
   */
  | { readonly kind: 'again'; readonly topology: Topology };

/**
 * The CASPaxos proposer of the topology document. Unlike the proposer of a row, it never tries to find out whether an
 * uncertain proposal was chosen, because topology changes are idempotent and can simply be proposed again.
 */
class DocumentRegister extends RegisterCore<Uint8Array, readonly Planned[], Reply> {
  protected override mayAskAgain(): boolean {
    return false;
  }
}

export interface TopologyRegisterOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random' | 'log'>;
  readonly keeper: TopologyKeeper;
  readonly voter: TopologyVoter;
  readonly bus: Pick<Bus, 'request'>;
  readonly hlc: Hlc;
  /** This node's id in ballots. Called only once the node is a member. */
  actor(): number;
  readonly limits?: Partial<RegisterLimits>;
}

export class TopologyRegister {
  private readonly env: TopologyRegisterOptions['env'];
  private readonly keeper: TopologyKeeper;
  private readonly voter: TopologyVoter;
  private readonly bus: TopologyRegisterOptions['bus'];
  private readonly hlc: Hlc;
  private readonly core: DocumentRegister;
  /**
   * The topology document on which the current proposal builds. The voters that it names are the proposal's acceptors.
   */
  private basis: Topology | undefined = undefined;
  /** While `changeWith` runs, returns the acceptors to ask instead of the topology's voters. */
  private acceptorsOf: ((topology: Topology) => Replicas) | undefined = undefined;
  private waiting: Planned[] = [];
  /** Whether a batch of changes is being proposed, or is chosen and waits for this node to store the new document. */
  private isBusy = false;
  private readonly timer: WakeTimer;
  private readonly life = new Lifetime();

  constructor(options: TopologyRegisterOptions) {
    const { env, keeper, voter, hlc } = options;
    this.env = env;
    this.keeper = keeper;
    this.voter = voter;
    this.bus = options.bus;
    this.hlc = hlc;
    this.timer = new WakeTimer(env, () => this.carryOut(this.core.step({ kind: 'wake' }, this.nowMs())));
    this.core = new DocumentRegister({
      deps: {
        get actor() {
          return options.actor();
        },
        clock: hlc,
        random: () => env.random.next(),
        replicas: () => {
          this.basis = must(keeper.topology, 'only a member changes the topology');
          return this.acceptorsOf?.(this.basis) ?? this.basis.voters;
        },
        // A proposal that is built on an outdated topology needs no check here. Its requests carry that topology's
        // epoch, and a voter with a later epoch refuses them as `stale`.
        mayAccept: () => true,
        held: () => voter.held(),
        run: (_row, batches, value) => this.run(batches, value),
      },
      limits: { phaseTimeoutMs: TOPOLOGY_PHASE_MS, ...options.limits },
    });
  }

  /**
   * Changes the topology document. Resolves with the changed document once it is durable and in use on this node, or
   * rejects with a `TopologyError`. `deadlineMs` is on the monotonic clock. This node must be a member.
   */
  change(plan: TopologyPlan, deadlineMs: number): Promise<Topology> {
    return new Promise((resolve, reject) => {
      if (this.waiting.length >= MAX_TOPOLOGY_CHANGES) {
        reject(new TopologyError('no-quorum', 'too many topology changes are waiting on this node'));
        return;
      }
      this.waiting.push({ plan, deadlineMs, resolve, reject });
      this.begin();
    });
  }

  /**
   * Like `change`, but proposes the change to the members that `acceptorsOf` returns instead of to the topology's
   * voters. Until it ends, this node's other changes go to those acceptors too, because they would otherwise wait for
   * the voters and hold this change up. The caller must ensure that a quorum of these acceptors intersects every quorum
   * of voters that can still form.
   */
  async changeWith(
    acceptorsOf: (topology: Topology) => Replicas,
    plan: TopologyPlan,
    deadlineMs: number,
  ): Promise<Topology> {
    assert(this.acceptorsOf === undefined, 'only one change at a time replaces the voters');
    this.acceptorsOf = acceptorsOf;
    try {
      return await this.change(plan, deadlineMs);
    } finally {
      this.acceptorsOf = undefined;
    }
  }

  /** Cancels the timers. The promises of unfinished changes never settle. */
  close(): void {
    this.life.end();
    this.timer.cancel();
  }

  /** Proposes all waiting topology changes as one batch, unless a batch is in progress. */
  private begin(): void {
    if (this.isBusy || this.life.isOver) return;
    const nowMs = this.nowMs();
    const batch = this.waiting;
    this.waiting = [];
    for (const planned of batch) {
      if (nowMs < planned.deadlineMs) this.waiting.push(planned);
      else planned.reject(new TopologyError('no-quorum', TOO_FEW_VOTERS));
    }
    if (this.waiting.length === 0) return;
    this.isBusy = true;
    if (!this.hlc.isReady) {
      this.goOn(READY_POLL_MS);
      return;
    }
    const change = this.waiting;
    this.waiting = [];
    const deadlineMs = minOf(change.map((planned) => planned.deadlineMs));
    this.carryOut(this.core.step({ kind: 'submit', row: TOPOLOGY_ROW, change, deadlineMs }, nowMs));
  }

  private goOn(afterMs: number): void {
    this.life.after(this.env.timers, afterMs, () => {
      this.isBusy = false;
      this.begin();
    });
  }

  // --- the document ------------------------------------------------------------------------------------------------

  private run(batches: readonly (readonly Planned[])[], value: Uint8Array | undefined): Result<Uint8Array, Reply> {
    const [planned] = batches;
    assert(planned !== undefined && batches.length === 1, 'only one batch of plans is in progress');
    const basis = must(this.basis, 'an attempt has a basis');
    const found = value === undefined ? undefined : adoptTopology(basis, decodeTopology(value));
    if (value !== undefined && found !== undefined && found.epoch > basis.epoch) {
      return { value, replies: [{ kind: 'again', topology: found }] };
    }
    // Build on this node's current document (`basis`), which is known to be chosen, and not on the value that the
    // voters returned. Recently added voters may hold an older document or none.
    const { next, refusals } = applyPlans(
      basis,
      planned.map(({ plan }) => plan),
    );
    return { value: this.keeper.bytesOf(next), replies: [{ kind: 'done', topology: next, refusals }] };
  }

  private take(batch: readonly Planned[], reply: Reply): void {
    void this.keeper.adopt(reply.topology).then(() => {
      if (reply.kind === 'again') this.waiting = [...batch, ...this.waiting];
      else {
        for (const [i, { resolve, reject }] of batch.entries()) {
          const refused = reply.refusals[i];
          if (refused === undefined) resolve(reply.topology);
          else reject(refused);
        }
      }
      this.isBusy = false;
      this.begin();
    });
  }

  // --- effects -----------------------------------------------------------------------------------------------------

  private carryOut(effects: RegisterEffect<Uint8Array, readonly Planned[], Reply>[]): void {
    // This node's own voter may answer synchronously, which can start another attempt and change `this.basis`.
    const { basis } = this;
    for (const effect of effects) {
      switch (effect.kind) {
        case 'ask':
          for (const to of effect.to) {
            this.ask(must(basis, 'an attempt has a basis'), effect.attempt, to, effect.request);
          }
          break;
        case 'learn':
          this.keeper.learn(effect.from, effect.epoch);
          break;
        case 'whole':
          throw new AssertionError('a topology document is never sent as a delta');
        case 'tell-learner':
        case 'pass-on':
          throw new AssertionError('a topology change is never forwarded');
        case 'reply':
          if (effect.outcome.kind === 'done') this.take(effect.change, effect.outcome.reply);
          else {
            // The outcome is unknown, or there was no quorum. Queue the changes again. They are idempotent, so the
            // retry does only what is still missing.
            this.waiting = [...effect.change, ...this.waiting];
            this.goOn(retryMs.STEP);
          }
          break;
      }
    }
    if (!this.life.isOver) this.timer.wakeAt(this.core.wakeAtMs);
  }

  private ask(basis: Topology, attempt: number, to: MemberId, request: ReplicaRequest<Uint8Array>): void {
    const { epoch } = basis;
    const answered = (answer: ReplicaAnswer<Uint8Array>): void => {
      if (this.life.isOver) return;
      this.carryOut(this.core.step({ kind: 'answer', attempt, from: to, answer }, this.nowMs()));
    };
    if (to === this.keeper.self) {
      this.voter.ask(request, epoch, answered);
      return;
    }
    const deadlineMs = this.nowMs() + TOPOLOGY_PHASE_MS;
    const payload = encodeRequest(request);
    const outgoing = { method: TOPOLOGY_ASK.number, priority: priority.CONTROL, deadlineMs, epoch, payload };
    const voter = must(
      basis.members.find((member) => member.id === to),
      'voters are members',
    );
    this.bus.request(voter.identity, outgoing, (outcome) => {
      if (outcome.kind === 'unsent') answered({ kind: 'unsent' });
      else if (outcome.kind === 'unknown' || outcome.message.method !== 0) answered(REFUSED);
      else answered(this.answerOf(outcome.message.payload));
    });
  }

  private answerOf(payload: Uint8Array): ReplicaAnswer<Uint8Array> {
    try {
      return decodeAnswer(copyOf(payload));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.env.log.error('malformed answer from a topology voter', { reason: thrown.message });
      return REFUSED;
    }
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }
}

const REFUSED = { kind: 'unable', reason: 'refused' } as const;

/**
 * Applies the changes of all `plans` to `topology`, skipping each plan that is impossible. `next` is the document of
 * the next epoch, or `topology` itself if nothing changes. `refusals` has, for each plan, its error if it was skipped
 * and otherwise undefined.
 */
export function applyPlans(
  topology: Topology,
  plans: readonly TopologyPlan[],
): { readonly next: Topology; readonly refusals: readonly (TopologyError | undefined)[] } {
  let next = topology;
  const changes: TopologyChange[] = [];
  const refusals = plans.map((plan) => {
    try {
      const more = plan(next);
      if (more.length > 0) next = applyChanges(topology, [...changes, ...more]);
      pushAll(changes, more);
      return undefined;
    } catch (thrown) {
      if (thrown instanceof TopologyError) return thrown;
      if (thrown instanceof AssertionError) return new TopologyError('refused', thrown.message);
      throw thrown;
    }
  });
  return { next, refusals };
}
