/**
 * Connects rollback detection (repl/recovery/roll-call.ts) to the bus. With the methods RUN and PROGRESS, members
 * report their runs and how far they have written, so that an older copy of a data directory never votes. A *run* is
 * one lifetime of a node's process.
 */

import { EMPTY } from '../util/bytes.ts';
import type { Bus } from '../cluster/bus.ts';
import { busMethod, METHOD_ANSWERED, METHOD_FAILED } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Engine } from '../engine/engine.ts';
import { monotonicMs, type Env } from '../env/env.ts';
import {
  decodeRun,
  decodeRunAnswer,
  encodeRun,
  encodeRunAnswer,
  KnownRuns,
  type Witnessed,
} from '../repl/recovery/known-runs.ts';
import { OwnRuns } from '../repl/recovery/own-runs.ts';
import type { Owner } from '../repl/owner/owner.ts';
import { PeerProgress } from '../repl/recovery/peer-progress.ts';
import { RollCall, type RunAnswer } from '../repl/recovery/roll-call.ts';
import { decodeProgress, WriteProgress } from '../repl/recovery/write-progress.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { Identity } from './identity.ts';

/** How long a connected but silent replica, such as a paused one, can keep this node from voting. */
const ANSWER_MS = 500;

/**
 * A run's id is its first clock ceiling minus a random number below this, because two runs that start from copies of
 * one directory may get the same ceiling. The ceiling grows by more than this, so later runs have higher ids.
 */
const RUN_SPREAD = 1 << 18;

export interface RunCheckOptions {
  readonly env: Env;
  readonly engine: Engine;
  readonly state: KeyspaceState;
  readonly identity: Identity;
  readonly mayHaveLostWrites: boolean;
  readonly hasLostRecords: boolean;
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  readonly owner: Owner;
  /** Called if this data directory turns out to be an older copy. */
  outdated(): void;
}

export class RunCheck {
  readonly rollCall: RollCall;
  private readonly options: RunCheckOptions;
  private readonly run: number;
  private readonly own: OwnRuns;
  private readonly progress: WriteProgress;
  private readonly peers: PeerProgress;
  private isOutdated = false;

  /** Registers the bus handlers. */
  constructor(options: RunCheckOptions) {
    this.options = options;
    const { env, engine: store, identity, keeper: view, owner, state } = options;
    const { timers } = env;
    const run = (this.run = identity.hlc.durableCeiling - Math.floor(env.random.next() * RUN_SPREAD));
    this.own = new OwnRuns({
      values: store,
      run,
      sequence: identity.sequenceBefore,
      isRecovering: options.mayHaveLostWrites,
    });
    const tell = (member: MemberId, payload: Uint8Array): void => this.tell(member, payload);
    this.progress = new WriteProgress({ timers, store, view, run, actor: identity.actor, tell });
    state.listen(this.progress);
    this.peers = new PeerProgress({ timers, store, write: (batch) => owner.remembered.writeLocalRecords(batch) });
    this.rollCall = new RollCall({
      env,
      view,
      recall: owner.recall,
      isNeighbour: (member) => options.bus.neighbours.has(view.nameOf(member)),
      ask: (member, answered) => this.ask(member, answered),
    });
    this.serve();
  }

  /** Loads the stored state. Call it before the bus listens. Rejects with an `EngineError` or a `DiskError`. */
  async load(): Promise<void> {
    await this.own.begin();
    await this.peers.load(this.options.keeper.topology?.members.map(({ identity }) => identity) ?? []);
  }

  close(): void {
    this.rollCall.close();
    this.progress.close();
    this.peers.close();
  }

  /** Whether this run's recovery may proceed without an unreachable member. */
  isExcused(member: MemberId): boolean {
    const { hasLostRecords, keeper, mayHaveLostWrites } = this.options;
    return mayHaveLostWrites && !hasLostRecords && this.own.excused.includes(member) && !keeper.isHealthy(member);
  }

  private serve(): void {
    const { bus, calls, engine, env, keeper } = this.options;
    const { peers, progress } = this;
    const known = new KnownRuns({ values: engine, log: env.log });
    calls.serve(busMethod.RUN, ({ from, message }, answer) => {
      const run = decodeRun(message.payload);
      const seen = peers.of(from);
      // The sender is recovering anyway, so the progress of its earlier runs no longer matters.
      if (run.isRecovering && seen.report.length > 0 && decodeProgress(seen.report).run !== run.first) {
        peers.take(from, EMPTY);
      }
      known.take(from, run, (laterRun) => answer(encodeRunAnswer(laterRun, seen)));
    });
    calls.hear(busMethod.PROGRESS, (report, from) => peers.take(from, report));
    keeper.onTopology((next, previous) => progress.topologyChanged(next, previous));
    bus.onHealth((name, isHealthy) => {
      progress.membersChanged();
      if (isHealthy) this.rollCall.reached(name);
      else peers.lost(name, bus.hasJustClosed(name));
    });
  }

  /** Sends a progress report at the start of its frame, so the member stores it together with that frame's rows. */
  private tell(member: MemberId, payload: Uint8Array): void {
    const { bus, keeper } = this.options;
    const { epoch } = keeper;
    const outgoing = { method: busMethod.PROGRESS, priority: priority.CONTROL, deadlineMs: Infinity, epoch, payload };
    bus.notice(keeper.nameOf(member), outgoing);
  }

  private ask(member: MemberId, answered: (answer: RunAnswer) => void): void {
    const { bus, env, identity, keeper, mayHaveLostWrites: isRecovering } = this.options;
    const { hlc, ceilingBefore: before } = identity;
    const payload = encodeRun({ before, first: this.run, newest: hlc.durableCeiling, isRecovering });
    const deadlineMs = monotonicMs(env.clock) + ANSWER_MS;
    const outgoing = { method: busMethod.RUN, priority: priority.CONTROL, deadlineMs, epoch: keeper.epoch, payload };
    bus.request(keeper.nameOf(member), outgoing, (outcome) => {
      if (outcome.kind !== 'answered') answered('missed');
      else if (outcome.message.method === METHOD_ANSWERED) answered(this.judge(member, outcome.message.payload));
      else answered(outcome.message.method === METHOD_FAILED ? 'none' : 'missed');
    });
  }

  private judge(member: MemberId, answer: Uint8Array): RunAnswer {
    const { isLater, witnessed } = decodeRunAnswer(answer);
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
   * reporting member saw the end of the run from which the directory was copied, and knows of no other run.
   */
  private uninvolved({ progress, hasEnded, laterRun }: Witnessed): MemberId[] {
    const end = progress === undefined ? undefined : this.own.endOf(progress.run);
    if (progress === undefined || end === undefined || !hasEnded || this.progress.hasWritten) return [];
    if (laterRun !== 0 && laterRun !== progress.run) return [];
    const { keeper } = this.options;
    return [...progress.absent].filter(([id, last]) => last <= end && !keeper.isHealthy(id)).map(([id]) => id);
  }

  private end(excused: readonly MemberId[]): void {
    if (this.isOutdated) return;
    this.isOutdated = true;
    // Without this record the next run waits for all members, which is safe.
    if (excused.length > 0) this.own.excuse(excused).catch(() => undefined);
    this.options.outdated();
  }
}
