/**
 * Assembles the replication of one node: its replica, its coordinator, and the parts that deliver missed writes to
 * other replicas. One method creates each part.
 */

import { utf8 } from '../util/bytes.ts';
import { busMethod, METHOD_FAILED } from '../cluster/bus-method.ts';
import { priority } from '../cluster/frame.ts';
import type { Bus } from '../cluster/bus.ts';
import type { MemberId } from '../cluster/member.ts';
import { distinctReplicas } from '../cluster/replicas.ts';
import type { Config } from '../config/config.ts';
import type { Engine } from '../engine/engine.ts';
import type { Env } from '../env/env.ts';
import type { ChangeFeed } from '../repl/feeds/change-feed.ts';
import { Coordinator } from '../repl/coordinator/coordinator.ts';
import { Forwarder } from '../repl/forwarding/forward.ts';
import { Hints } from '../repl/handoff/hints.ts';
import { Ledger } from '../repl/eventual/ledger.ts';
import { type Deliver, LevelRunner } from '../repl/eventual/level-runner.ts';
import type { Conflicts } from '../repl/eventual/conflicts.ts';
import type { KeepHint } from '../repl/coordinator/missed-writes.ts';
import { NewReplicas } from '../repl/eventual/new-replicas.ts';
import { ParkedWrites } from '../repl/handoff/parked-writes.ts';
import type { Outcomes } from '../repl/forwarding/outcomes.ts';
import { answerClientList } from '../repl/replica/client-lists.ts';
import { ClusterExpiry } from '../repl/replica/cluster-expiry.ts';
import { Replica } from '../repl/replica/replica.ts';
import { ReplicaEndpoint } from '../repl/replica/replica-endpoint.ts';
import type { RollCall } from '../repl/recovery/roll-call.ts';
import { RowCopies } from '../repl/replica/row-copies.ts';
import { SlotRecovery } from '../repl/recovery/slot-recovery.ts';
import { isJournalRow, slotOfRow } from '../keyspace/rows/row-name.ts';
import { ceilingVersion, type Version } from '../keyspace/versions/version.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { Server } from '../run/server-state.ts';
import type { MemberCalls } from './cluster-calls.ts';
import { newLostWrites } from './cluster-ledger.ts';
import { newOutcomes } from './cluster-outcomes.ts';
import { NodeRepair } from './cluster-repair.ts';
import { newLeaving } from './cluster-leaving.ts';
import type { Leaving } from '../repl/topology/leaving.ts';
import { newPendingRunner, newPendingWrites } from './cluster-siblings.ts';
import type { PendingWrites } from '../repl/handoff/pending-writes.ts';
import type { PendingRunner } from '../run/cluster/pending-run.ts';
import { newRemoteStreams, newTransfers, newUploads } from './cluster-large-values.ts';
import type { RemoteStreams } from '../run/cluster/remote-streams.ts';
import type { Uploads } from '../repl/replica/uploads.ts';
import type { TransferDeps } from '../run/cluster/value-transfers.ts';
import type { Identity } from './identity.ts';
import { RollbackCheck } from './rollback-check.ts';

/** The parts that every node has, whether or not it is in a cluster. */
export interface NodeStorage {
  readonly env: Env;
  readonly config: Config;
  readonly engine: Engine;
  readonly state: KeyspaceState;
  readonly identity: Identity;
  readonly server: Server;
  /** Whether writes that this node acknowledged in earlier runs may have been lost (see boot.ts). */
  readonly mayHaveLostWrites: boolean;
  /** Whether a repair has lost records. */
  readonly hasLostRecords: boolean;
}

interface ClusterRowsOptions extends NodeStorage {
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly calls: MemberCalls;
  /** Reports writes to other nodes, for client-side caching. */
  readonly feed: ChangeFeed;
  /** The highest ballot that earlier runs can have promised. */
  readonly promisedBefore: Version;
  /** Called when a node is reachable again. */
  reached(name: string): void;
  /** Returns the topology epoch that a node last gossiped, or 0 if there is none. */
  epochOf(name: string): number;
  /** Called if the data directory turns out to be an older copy. */
  outdated(): void;
}

export class ClusterRows {
  readonly uploads: Uploads;
  readonly transfers: TransferDeps;
  readonly streams: RemoteStreams;
  readonly copies: RowCopies;
  readonly replica: Replica;
  readonly runs: RollbackCheck;
  readonly rollCall: RollCall;
  readonly recovery: SlotRecovery;
  readonly hints: Hints;
  readonly coordinator: Coordinator;
  readonly repair: NodeRepair;
  readonly parked: ParkedWrites;
  /** Answers the requests of other coordinators. */
  readonly endpoint: ReplicaEndpoint;
  readonly expiry: ClusterExpiry;
  readonly levelRunner: LevelRunner;
  readonly pending: PendingWrites;
  readonly pendingRunner: PendingRunner;
  readonly leaving: Leaving;
  readonly forwarder: Forwarder;
  private readonly options: ClusterRowsOptions;
  private readonly ledger = new Ledger();
  readonly outcomes: Outcomes;
  private readonly lostWrites: Conflicts;

  constructor(options: ClusterRowsOptions) {
    this.options = options;
    this.uploads = newUploads({ ...options, store: options.engine, keyspace: options.server.keyspace }, this);
    this.copies = this.newCopies();
    this.replica = this.newReplica();
    this.runs = new RollbackCheck({ ...options, replica: this.replica });
    this.rollCall = this.runs.rollCall;
    this.recovery = this.newRecovery();
    this.hints = this.newHints();
    this.outcomes = newOutcomes(options);
    this.coordinator = this.newCoordinator();
    const { coordinator, ledger } = this;
    this.transfers = newTransfers(options, this);
    this.streams = newRemoteStreams(options, coordinator);
    this.lostWrites = newLostWrites({ ...options, coordinator, ledger });
    this.repair = this.newRepair();
    this.parked = this.newParked();
    this.endpoint = this.newEndpoint();
    this.serveClientLists();
    this.expiry = this.newExpiry();
    this.levelRunner = this.newLevelRunner();
    this.leaving = newLeaving(options, this);
    this.pending = newPendingWrites(options, this);
    this.pendingRunner = newPendingRunner(options, this);
    options.bus.onHealth((name, healthy) => {
      if (!healthy) return;
      // The peer may have coordinated rows of this node in the meantime.
      this.coordinator.forgetBallots();
      options.reached(name);
    });
    this.forwarder = this.newForwarder();
    this.coordinator.hasStandIn = (slot) => this.forwarder.coordinatorOf(slot) !== options.keeper.self;
  }

  // --- this node's copies ------------------------------------------------------------------------------------------

  private newCopies(): RowCopies {
    const { config, engine, env, keeper, server } = this.options;
    const { keyspace } = server;
    const copies = new RowCopies({
      env,
      store: engine,
      memory: keyspace.cells,
      limit: () => config.get('cluster-copy-threshold'),
      sources: (row) => distinctReplicas(keeper.replicas(slotOfRow(row))).filter((id) => id !== keeper.self),
      ask: (to, request, answered) => this.ask(to, request, answered),
      cellsAhead: (row, version) => keyspace.cellsAhead(row, version),
      endCellsAhead: (ahead) => keyspace.endCellsAhead(ahead),
      settle: (row) => this.coordinator.repairByNoOpWrite(row),
      uploads: this.uploads,
    });
    copies.deltas.maxBytes = server.memoryPlan.otherCacheBytes;
    return copies;
  }

  private newReplica(): Replica {
    const { env, engine, feed, identity, keeper, mayHaveLostWrites, promisedBefore, server, state } = this.options;
    return new Replica({
      env,
      store: engine,
      state,
      hlc: identity.hlc,
      promisedBefore,
      view: keeper,
      cells: server.keyspace.cells,
      mayHaveLostWrites,
      awaitsRollCall: true,
      feed,
      copies: this.copies,
    });
  }

  /** Creates the recovery of writes that this node may have lost. */
  private newRecovery(): SlotRecovery {
    const { env, hasLostRecords, keeper, promisedBefore } = this.options;
    return new SlotRecovery({
      env,
      view: keeper,
      replica: this.replica,
      promisedBefore,
      hasLostRecords,
      isExcused: (member) => this.runs.isExcused(member),
      complete: (slots) => this.repair.damage.count(slots),
      visit: (slot, see) => this.repair.visit(slot, see),
      adoptFloors: (floors) => this.repair.adoptFloors(floors),
      ask: (to, request, answered) => this.ask(to, request, answered),
    });
  }

  private newParked(): ParkedWrites {
    const { env, identity, keeper } = this.options;
    const { replica, hints, keepHint } = this;
    return new ParkedWrites({ timers: env.timers, view: keeper, clock: identity.hlc, replica, hints, keepHint });
  }

  private newEndpoint(): ReplicaEndpoint {
    const { env, engine, keeper, state } = this.options;
    return new ReplicaEndpoint({
      env,
      replica: this.replica,
      parked: this.parked,
      store: engine,
      state,
      view: keeper,
      heard: (from, epoch) => keeper.heard(from, epoch),
    });
  }

  private serveClientLists(): void {
    this.options.calls.serve(busMethod.CLIENT_LIST, ({ message }, answer) => {
      this.answerHere(busMethod.CLIENT_LIST, message.payload, message.epoch).then(
        (told) => ('failed' in told ? answer(utf8(told.failed), METHOD_FAILED) : answer(told)),
        (error: unknown) => answer(utf8(String(error)), METHOD_FAILED),
      );
    });
  }

  /** Answers a request about whole slots. Rejects with a `DamagedError` or an `EngineError`. */
  private answerHere(method: number, payload: Uint8Array, epoch: number): ReturnType<ReplicaEndpoint['answerSelf']> {
    const { endpoint, replica } = this;
    if (method !== busMethod.CLIENT_LIST) return endpoint.answerSelf(method, payload, epoch);
    const answer = (plain: number, request: Uint8Array) => endpoint.answerSelf(plain, request, epoch);
    return answerClientList({ replica, locked: this.options.state.locked, trees: this.repair.trees, answer }, payload);
  }

  /** Creates the sweeper of expired replicated rows. */
  private newExpiry(): ClusterExpiry {
    const { coordinator } = this;
    const { engine, env, keeper, server, state } = this.options;
    const inMs = (timeoutMs: number): number => coordinator.nowMs() + timeoutMs;
    return new ClusterExpiry({
      store: engine,
      state,
      view: keeper,
      leaseholderOf: (slot) => this.forwarder.leases?.leaseholderOf(slot),
      change: (row, change, timeoutMs, done) => coordinator.change(row, change, inMs(timeoutMs), done),
      changeHead: (row, change, timeoutMs, done) => coordinator.changeHead(row, change, inMs(timeoutMs), done),
      nowMs: () => env.clock.wallMs(),
      onExpired: (row) => {
        server.keyspace.expiredRows++;
        server.keyspace.onExpired?.(Buffer.from(row, 'latin1'));
      },
      onExpiredFields: (row, fields, isGone) => {
        server.keyspace.expiredFields += fields;
        server.keyspace.onExpiredFields?.(Buffer.from(row, 'latin1'), isGone);
      },
    });
  }

  // --- changes that it coordinates ---------------------------------------------------------------------------------

  private newCoordinator(): Coordinator {
    const { bus, config, env, identity, keeper } = this.options;
    return new Coordinator({
      env,
      view: keeper,
      bus,
      replica: this.replica,
      hlc: identity.hlc,
      actor: identity.actor,
      takesDirect: (member) =>
        config.get('cluster-direct-changes') && keeper.isHealthy(member) && keeper.supports(member, 'fast-path'),
      edges: this.outcomes.edges,
      keepHint: this.keepHint,
      giveUp: (target, slot) => this.repair.suspect(target, [slot]),
      copies: this.copies,
    });
  }

  private newLevelRunner(): LevelRunner {
    const { coordinator } = this;
    const { engine, env, identity, keeper } = this.options;
    const newReplicas = new NewReplicas({ view: keeper, nowMs: () => coordinator.nowMs() });
    return new LevelRunner({
      env,
      view: keeper,
      coordinator,
      hlc: identity.hlc,
      actor: identity.actor,
      ledger: this.ledger,
      onWrite: () => this.repair.weakWrites.announce(),
      hasNewReplica: (slot) => newReplicas.has(slot),
      deliver: this.newEventualDelivery(),
      keepHint: this.keepHint,
      whenKept: (run) => this.replica.whenDurable(engine.lastSequence, run),
      centreOf: (id) => keeper.topology?.members.find((member) => member.id === id)?.dataCentre ?? '',
    });
  }

  /** Returns the sender of requests below quorum. A member without the capability gets an ordinary request. */
  private newEventualDelivery(): Deliver {
    const { coordinator, parked } = this;
    const { keeper } = this.options;
    return (to, request, answered) => {
      if (to === keeper.self && parked.concerns(request)) parked.ask(request, keeper.epoch, answered);
      else {
        const sent = keeper.supports(to, 'eventual-requests') ? request : { ...request, isEventual: false };
        coordinator.deliver(to, sent, priority.CLIENT, answered);
      }
    };
  }

  private newForwarder(): Forwarder {
    const { bus, env, keeper } = this.options;
    return new Forwarder({
      env,
      view: keeper,
      bus,
      replica: this.replica,
      mayCoordinate: (slot) => this.coordinator.mayCoordinate(slot),
      outcomes: this.outcomes,
    });
  }

  // --- what others have missed -------------------------------------------------------------------------------------

  private newHints(): Hints {
    const { engine, env, keeper, server } = this.options;
    return new Hints({
      env,
      store: engine,
      write: (batch) => this.replica.remembered.writeLocalRecords(batch),
      view: keeper,
      send: (to, request, answered) => {
        const isWeak = this.hints.looseVersion(to, request.row) !== undefined;
        this.lostWrites.deliver(to, request, isWeak, (answer) => server.backups.afterMoment(() => answered(answer)));
      },
      settle: (row) => this.coordinator.repairByNoOpWrite(row),
      bring: (target, hint, done) =>
        this.repair.late.bring(target, hint, (isDone) => server.backups.afterMoment(() => done(isDone))),
    });
  }

  private readonly keepHint: KeepHint = (target, row, version, rowState, loose) => {
    if (isJournalRow(row)) {
      // Keep no hint for a journal. What the target lacks are the rows of its entries, so the slot needs repair.
      this.repair.suspect(target, [slotOfRow(row)]);
      return true;
    }
    if (loose === true) this.lostWrites.noteMissed(target, row, version);
    const isRefused = this.repair.isFenced(row, version) || (loose === true && this.leaving.isOn);
    const isKept = !isRefused && this.hints.keep(target, row, version, rowState, loose);
    if (!isKept) this.repair.suspect(target, [slotOfRow(row)]);
    return isKept;
  };

  private newRepair(): NodeRepair {
    const { calls, engine, env, identity, keeper, server, state } = this.options;
    const { coordinator, hints, replica } = this;
    const ask: ClusterRows['ask'] = (to, request, answered) => this.ask(to, request, answered);
    return new NodeRepair({
      env,
      engine,
      keeper,
      calls,
      coordinator,
      hints,
      replica,
      state,
      ask,
      ledger: this.ledger,
      hasPendingWrites: (floor, slots) => this.pending.holdsBack(floor, slots),
      epochOf: (name) => this.options.epochOf(name),
      lost: (slots) => {
        replica.recall.markRecovering(slots);
        this.recovery.lost(slots, ceilingVersion(identity.hlc.newest));
        void this.recovery.run();
        server.backups.mayLackWrites = true;
      },
      regained: () => {
        server.backups.mayLackWrites = false;
      },
    });
  }

  /** Sends a request to a member, which may be this node. Calls `answered` once, with undefined if none came. */
  ask(
    to: MemberId,
    request: { method: number; payload: Uint8Array; epoch: number; timeoutMs: number },
    answered: (payload: Uint8Array | undefined) => void,
  ): void {
    const { method, payload, epoch, timeoutMs } = request;
    if (to === this.options.keeper.self) {
      this.answerHere(method, payload, epoch).then(
        (told) => answered('failed' in told ? undefined : told),
        () => answered(undefined),
      );
      return;
    }
    const deadlineMs = this.coordinator.nowMs() + timeoutMs;
    const outgoing = { method, priority: priority.REPAIR, deadlineMs, epoch, payload };
    this.options.calls.request(this.options.keeper.nameOf(to), outgoing, answered);
  }
}
