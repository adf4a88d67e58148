/**
 * Connects rollback detection (repl/recovery/roll-call.ts) to the bus. With the methods INCARNATION and PROGRESS,
 * members report their incarnations and how far they have written, so that an older copy of a data directory never
 * votes. An *incarnation* is one lifetime of a node's process.
 */

import { EMPTY } from '../../util/bytes.ts';
import type { Bus } from '../../cluster/bus.ts';
import { METHOD_ANSWERED, METHOD_FAILED } from '../../cluster/bus-method.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Engine } from '../../engine/engine.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import {
  decodeIncarnationAnswer,
  encodeIncarnation,
  encodeIncarnationAnswer,
  KnownIncarnations,
  type Witnessed,
  INCARNATION,
} from '../../repl/recovery/known-incarnations.ts';
import { lastIncarnationIn, OwnIncarnations } from '../../repl/recovery/own-incarnations.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { PeerProgress } from '../../repl/recovery/peer-progress.ts';
import { RollCall, type IncarnationAnswer } from '../../repl/recovery/roll-call.ts';
import { decodeProgress, WriteProgress, PROGRESS } from '../../repl/recovery/write-progress.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { CEILING_STEP_MS, STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import type { Identity } from '../../kernel/identity.ts';
import type { Peers } from '../../cluster/peers.ts';

/** How long a connected but silent replica, such as a paused one, can keep this node from voting. */
const ANSWER_MS = 500;

/**
 * An incarnation's id is a timestamp minus a random number below this, because two incarnations that start from copies of
 * one directory may get the same timestamp. Later incarnations have higher ids, whatever their clocks show.
 */
const INCARNATION_SPREAD = 1 << 18;

export interface RollbackCheckOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly state: KeyspaceState;
  readonly identity: Identity;
  readonly mayHaveLostWrites: boolean;
  readonly hasLostRecords: boolean;
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly peers: Peers;
  readonly replica: Replica;
  /** Called if this data directory turns out to be an older copy. */
  outdated(): void;
}

export class RollbackCheck {
  readonly rollCall: RollCall;
  private readonly options: RollbackCheckOptions;
  private readonly incarnation: number;
  private readonly own: OwnIncarnations;
  private readonly progress: WriteProgress;
  private readonly reports: PeerProgress;
  private isOutdated = false;

  /** Registers the bus handlers. */
  constructor(options: RollbackCheckOptions) {
    this.options = options;
    const { env, engine: store, identity, keeper: view, replica, state } = options;
    const { timers } = env;
    // The ceiling of a restored snapshot is below the ids of the lost incarnations, but the wall clock is above them.
    const byClock = (env.clock.wallMs() + CEILING_STEP_MS) * STAMPS_PER_MS;
    const latest = Math.max(identity.hlc.durableCeiling, byClock, lastIncarnationIn(store) + INCARNATION_SPREAD);
    const incarnation = (this.incarnation = latest - Math.floor(env.random.next() * INCARNATION_SPREAD));
    this.own = new OwnIncarnations({
      values: store,
      incarnation,
      sequence: identity.sequenceBefore,
      isRecovering: options.mayHaveLostWrites,
    });
    const tell = (member: MemberId, payload: Uint8Array): void => options.peers.tell(member, PROGRESS, payload);
    this.progress = new WriteProgress({ timers, store, view, incarnation, actor: identity.actor, tell });
    state.listen(this.progress);
    this.reports = new PeerProgress({ timers, store, write: (batch) => replica.remembered.writeLocalRecords(batch) });
    this.rollCall = new RollCall({
      env,
      view,
      recall: replica.recall,
      isNeighbour: (member) => options.bus.neighbours.has(view.nameOf(member)),
      ask: (member, answered) => this.ask(member, answered),
    });
    this.serve();
  }

  /** Loads the stored state. Call it before the bus listens. Rejects with an `EngineError` or a `DiskError`. */
  async load(): Promise<void> {
    await this.own.begin();
    await this.reports.load(this.options.keeper.topology?.members.map(({ identity }) => identity) ?? []);
  }

  close(): void {
    this.rollCall.close();
    this.progress.close();
    this.reports.close();
  }

  /** Whether this incarnation's recovery may proceed without an unreachable member. */
  isExcused(member: MemberId): boolean {
    const { hasLostRecords, keeper, mayHaveLostWrites } = this.options;
    return mayHaveLostWrites && !hasLostRecords && this.own.excused.includes(member) && !keeper.isHealthy(member);
  }

  private serve(): void {
    const { bus, peers, engine, env, keeper } = this.options;
    const { reports, progress } = this;
    const known = new KnownIncarnations({ values: engine, log: env.log });
    peers.serve(INCARNATION, (incarnation, { from }) => {
      const seen = reports.of(from);
      // The sender is recovering anyway, so the progress of its earlier incarnations no longer matters.
      if (
        incarnation.isRecovering &&
        seen.report.length > 0 &&
        decodeProgress(seen.report).incarnation !== incarnation.first
      ) {
        reports.take(from, EMPTY);
      }
      return new Promise((answer) =>
        known.take(from, incarnation, (later) => answer(encodeIncarnationAnswer(later, seen))),
      );
    });
    peers.hear(PROGRESS, (report, from) => reports.take(from, report));
    keeper.onTopology((next, previous) => progress.topologyChanged(next, previous));
    bus.onHealth((name, isHealthy) => {
      progress.membersChanged();
      if (isHealthy) this.rollCall.reached(name);
      else reports.lost(name, bus.hasJustClosed(name));
    });
  }

  /** Uses the bus itself, because it must tell an earlier release's refusal from a missing answer. */
  private ask(member: MemberId, answered: (answer: IncarnationAnswer) => void): void {
    const { bus, env, identity, keeper, mayHaveLostWrites: isRecovering } = this.options;
    const { hlc, ceilingBefore: before } = identity;
    const payload = encodeIncarnation({ before, first: this.incarnation, newest: hlc.durableCeiling, isRecovering });
    const deadlineMs = monotonicMs(env.clock) + ANSWER_MS;
    const outgoing = {
      method: INCARNATION.number,
      priority: priority.CONTROL,
      deadlineMs,
      epoch: keeper.epoch,
      payload,
    };
    bus.request(keeper.nameOf(member), outgoing, (outcome) => {
      if (outcome.kind !== 'answered') answered('missed');
      else if (outcome.message.method === METHOD_ANSWERED) answered(this.judge(member, outcome.message.payload));
      else answered(outcome.message.method === METHOD_FAILED ? 'none' : 'missed');
    });
  }

  private judge(member: MemberId, answer: Uint8Array): IncarnationAnswer {
    const { isLater, witnessed } = decodeIncarnationAnswer(answer);
    const { progress } = witnessed ?? {};
    const lacksWrites = progress !== undefined && !this.options.mayHaveLostWrites && this.own.lacks(progress);
    if (isLater || lacksWrites) {
      this.end(witnessed === undefined ? [] : this.uninvolved(witnessed));
      return 'later';
    }
    this.progress.setListening(member, witnessed !== undefined);
    return 'none';
  }

  /**
   * Returns the unreachable members that took no part in any write that this directory lacks. That is known only if the
   * reporting member saw the end of the incarnation from which the directory was copied, and knows of no other
   * incarnation.
   */
  private uninvolved({ progress, hasEnded, laterIncarnation }: Witnessed): MemberId[] {
    const end = progress === undefined ? undefined : this.own.endOf(progress.incarnation);
    if (progress === undefined || end === undefined || !hasEnded || this.progress.hasWritten) return [];
    if (laterIncarnation !== 0 && laterIncarnation !== progress.incarnation) return [];
    const { keeper } = this.options;
    return [...progress.absent].filter(([id, last]) => last <= end && !keeper.isHealthy(id)).map(([id]) => id);
  }

  private end(excused: readonly MemberId[]): void {
    if (this.isOutdated) return;
    this.isOutdated = true;
    // Without this record the next incarnation waits for all members, which is safe.
    if (excused.length > 0) this.own.excuse(excused).catch(() => undefined);
    this.options.outdated();
  }
}
