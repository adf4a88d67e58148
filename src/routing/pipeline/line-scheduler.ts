/**
 * Runs the lines of all connections (pipeline-order.ts). A command with nothing before or behind it starts at once. Other
 * lines start at the end of the tick, when their input has been read, and short ones share a batch.
 *
 * Invariant: an open line is in exactly one place: it runs, is ready, or follows a batch.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { BatchStyle } from '../../repl/batch/batch-message.ts';
import type { BatchProposer } from '../../repl/batch/batch-proposer.ts';
import type { ReplicaSet } from '../../repl/batch/batch-row.ts';
import type { ChosenReplicas, ReplicaChoice } from '../../repl/batch/replica-choice.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Ran } from '../../dispatch/effects/run.ts';
import type { Server } from '../../dispatch/server-state.ts';
import { leaseOver, route, type Shortcut } from '../route.ts';
import { type BatchPlan, chainLength, contendedSlots, type PlanView } from './batch-plan.ts';
import type { ChainNode } from './chain-node.ts';
import { ChainedBatch, type ChainedBatchDeps } from './chained-batch.ts';
import { ClaimedBatch, type ClaimedBatchDeps } from './claimed-batch.ts';
import { CommandRunner } from './command-runner.ts';
import { callsOf, type Line, type Lines, type OrderedCommand, PipelineOrder, Queued } from './pipeline-order.ts';
import { InFlight } from '../../repl/register/in-flight.ts';
import { BusyRows } from './busy-rows.ts';
import type { Order } from '../../dispatch/cluster/client-cluster.ts';
import type { LeaseAddress } from '../../repl/lease/round-work.ts';
import type { SeveralRowsDeps } from '../cluster-deps.ts';
import { mustRunHere } from '../transaction-runner.ts';
import { needsPreparing } from './line-entries.ts';
import { RelayedLine } from './relayed-line.ts';
import { isScript } from '../cluster-plan.ts';

/** A batch takes no further line once it has this many commands or keys. */
const FULL_BATCH = 128;

/** The most full batches that start in one tick, so that other nodes are answered in between. */
const BATCHES_PER_TICK = 4;

export interface LineSchedulerDeps {
  readonly runs: SeveralRowsDeps;
  readonly server: Server;
  readonly view: ClusterView;
  /** Without it, no batch has claims. */
  readonly proposer: BatchProposer | undefined;
  readonly chain: ChainNode | undefined;
  /** Runs commands as one transaction. Resolves to the result of each, or to undefined if nothing ran. */
  transact(client: Client, calls: readonly OrderedCommand[], isOneWrite: boolean): Promise<readonly Ran[] | undefined>;
}

export class LineScheduler implements Lines, PlanView {
  readonly runner: CommandRunner;
  /** Counters for INFO. */
  readonly counts = { batches: 0, batchedCommands: 0, chainedBatches: 0 };
  private readonly deps: LineSchedulerDeps;
  private readonly batchDeps: ClaimedBatchDeps | undefined;
  private readonly chainDeps: ChainedBatchDeps | undefined;
  private readonly pipelines = new WeakMap<Client, PipelineOrder>();
  private readonly ready: Line[] = [];
  /** The batches that still take lines in this tick. */
  private filling: ClaimedBatch[] = [];
  /** The rows that this node's batches have claimed exclusively. */
  private readonly writing = new InFlight<RowName, ClaimedBatch>();
  /** Those that they hold for reading. */
  private readonly sharing = new InFlight<RowName, ClaimedBatch>();
  private readonly busy = new BusyRows();
  /** The rows that are too large even for a batch that only reads. */
  private readonly unreadable = new BusyRows();
  /** For this tick. */
  private choice: ReplicaChoice | undefined = undefined;
  /** The commands that may still start in this tick. A batch with claims and a transaction count as full. */
  private room = 0;
  private nowMs = 0;
  private mayWrite = false;
  private isUpgraded: boolean | undefined = undefined;

  constructor(deps: LineSchedulerDeps) {
    const { runs, server, view, proposer, chain } = deps;
    this.deps = deps;
    this.runner = new CommandRunner(runs);
    const advance = (line: Line, count: number): void => this.advance(line, count);
    this.chainDeps = chain && { runs, server, view, node: chain, advance };
    this.batchDeps = proposer && {
      runs,
      server,
      proposer,
      runner: this.runner,
      avoid: (row, batchMs, isForReads) =>
        (isForReads ? this.unreadable : this.busy).note(row, batchMs, runs.coordinator.nowMs()),
      advance,
      released: (batch) => this.released(batch),
    };
  }

  /** The number of batches with claims that have not ended. */
  get pending(): number {
    return this.deps.proposer?.pending ?? 0;
  }

  pipelineOf(client: Client): PipelineOrder {
    let pipeline = this.pipelines.get(client);
    if (pipeline === undefined) this.pipelines.set(client, (pipeline = new PipelineOrder()));
    return pipeline;
  }

  add(call: OrderedCommand, order: Order): void {
    const { cluster, connection } = call.client;
    const pipeline = this.pipelineOf(call.client);
    cluster.count++;
    const earlier = pipeline.lineOf(call);
    if (earlier !== undefined) {
      earlier.waiting.push(new Queued(call));
      return;
    }
    const line = pipeline.open(call, order);
    if (connection.hasMoreInput === true ? call.batching !== 'none' : this.prefersBatch(call) || this.isLeased(call)) {
      line.waiting.push(new Queued(call));
      this.schedule(line);
    } else {
      line.alone = call;
      call.begin(false);
    }
  }

  remove(call: OrderedCommand): void {
    const line = this.pipelineOf(call.client).lineOf(call);
    call.client.cluster.count--;
    if (line?.alone !== call) return;
    line.alone = undefined;
    this.resume(line);
  }

  /** A batch is the cheapest atomic read of several keys. And a command that ran alone would disturb the batches on its key. */
  private prefersBatch(call: OrderedCommand): boolean {
    const { row } = call;
    return (row === undefined || call.prefersBatch === true || this.writing.has(row)) && call.batching === 'claims';
  }

  private isLeased(call: OrderedCommand): boolean {
    return !call.isRead && leaseOver(call.rows, this.deps.runs.routeView) !== undefined && call.batching !== 'none';
  }

  advance(line: Line, count: number): void {
    this.counts.batchedCommands += count;
    line.waiting.splice(0, count);
    this.resume(line);
  }

  private resume(line: Line): void {
    line.hasYielded = false;
    if (line.waiting.length > 0) this.schedule(line);
    else line.pipeline.close(line);
  }

  private schedule(line: Line): void {
    if (this.ready.push(line) === 1) this.deps.server.env.timers.atTickEnd(this.startReady);
  }

  /** Renews what the plans of one tick may take as given. */
  private lookAround(): void {
    const { runs, server } = this.deps;
    this.nowMs = runs.coordinator.nowMs();
    this.mayWrite = server.config.get('cluster-direct-changes') && runs.coordinator.mayBegin(this.nowMs);
    this.isUpgraded = undefined;
    this.choice = undefined;
  }

  /** Returns the shortcuts that a pipeline would now try for a write of the row, in that order. */
  shortcutsOf(row: RowName): Shortcut[] {
    this.lookAround();
    const shortcuts: Shortcut[] = this.mayWrite && this.deps.chain?.isOn === true ? ['chain'] : [];
    if (this.mayClaim(row, true) && !this.isBusy(row) && this.leaseholderOf(row) === undefined) shortcuts.push('batch');
    return shortcuts;
  }

  private readonly startReady = (): void => {
    const { server, proposer } = this.deps;
    const { ready } = this;
    if (proposer?.isClosed === true) return;
    this.lookAround();
    this.room = BATCHES_PER_TICK * FULL_BATCH;
    // A command that ends at once makes its line ready again, but that is for the next tick.
    const { length } = ready;
    let started = 0;
    while (started < length && this.room > 0) this.start(ready[started++] as Line);
    for (const batch of this.filling) this.propose(batch);
    ready.splice(0, started);
    if (ready.length > 0) server.env.timers.atTickEnd(this.startReady);
    this.deps.runs.relay.flush();
  };

  private start(line: Line, mayChain = this.mayWrite && this.deps.chain?.isOn === true): void {
    const { runs } = this.deps;
    const { call, isLocal } = line.waiting[0] as Queued;
    if (isLocal) {
      this.runLocal(line);
      return;
    }
    const mayBeSingle = line.hasYielded || this.prefersBatch(call);
    const way = route({ kind: 'line', line, plans: this, mayBeSingle, mayChain }, runs.routeView);
    if (way.path === 'lease') {
      this.counts.batches++;
      this.room -= Math.min(way.count, FULL_BATCH);
      runs.relay.add(way.lease, new RelayedLine(runs, this, line, way.count));
      return;
    }
    if (way.path === 'chain') {
      if (!this.startChain(line)) this.start(line, false);
      return;
    }
    const contended = contendedSlots(line.waiting, this);
    if (contended !== undefined) runs.relay.leases?.starter.noteContention(contended);
    if ('count' in way) void this.transact(line, way.count, way.path === 'coordinator');
    else if (way.path !== 'batch' || !this.join(line, way.plan)) {
      line.waiting.shift();
      line.alone = call;
      call.begin(true);
    }
  }

  private runLocal(line: Line): void {
    const count = line.waiting.findIndex(({ isLocal }) => !isLocal);
    const front = line.waiting.splice(0, count < 0 ? line.waiting.length : count);
    this.resume(line);
    for (const { call } of front) call.end([]);
  }

  /** Returns false if the front of the line must run in another way. */
  private startChain(line: Line): boolean {
    const chainDeps = this.chainDeps as ChainedBatchDeps;
    const { chains } = line;
    const count = chains.isPaused ? 0 : chainLength(line);
    if (count === 0 || !new ChainedBatch(chainDeps, line, count).start()) {
      chains.note(!chains.isPaused);
      return false;
    }
    this.counts.batches++;
    this.counts.chainedBatches++;
    this.room -= Math.min(count, FULL_BATCH);
    return true;
  }

  // --- batches with claims -------------------------------------------------------------------------------------------

  /** Returns false if the clock issues no ballots. */
  private join(line: Line, { kind, count }: BatchPlan): boolean {
    if (kind !== 'writes' && this.joinLate(line, count)) return true;
    // Lines that need the rows of a running batch wait for it here, so that they can then share one batch.
    const running = line.hasYielded
      ? undefined
      : (this.holderOf(this.writing, line, count) ??
        (line.isCautious && kind !== 'writes' ? this.holderOf(this.sharing, line, count) : undefined));
    if (running !== undefined) {
      line.hasYielded = true;
      running.waiting.push(line);
      return true;
    }
    // A direct batch could pass a busy coordinator by, which would then have to fetch the whole value.
    const isThorough = line.isCautious || (kind === 'writes' && this.busy.suspects(line.waiting, this.nowMs));
    const style = kind === 'writes' ? (isThorough ? 'hold' : 'direct') : this.styleOfReads(line, kind);
    const choice = style === 'look' && !isThorough ? 'majority' : 'all';
    const open = this.filling.find((each) => each.style === style && each.isThorough === isThorough);
    let batch: ClaimedBatch;
    try {
      batch = open ?? new ClaimedBatch(this.batchDeps as ClaimedBatchDeps, style, isThorough);
      batch.add(line, count, (row) => this.replicasOf(row)?.[choice] as ReplicaSet);
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      return false;
    }
    if (open === undefined) this.filling.push(batch);
    if (Math.max(batch.commands, batch.rows.length) >= FULL_BATCH) this.propose(batch);
    return true;
  }

  /** Adds reads to a batch that is already claiming their rows, if there is one. */
  private joinLate(line: Line, count: number): boolean {
    const batch = this.holderOf(this.sharing, line, 1);
    if (batch === undefined || batch.commands >= FULL_BATCH || !batch.takesLate(line.waiting.slice(0, count)))
      return false;
    batch.add(line, count, (row) => this.replicasOf(row)?.all as ReplicaSet);
    return true;
  }

  /** A pause of a lease holds up the writes of other keys too, so it is only for a read that has failed without one. */
  private styleOfReads({ isCautious, waiting }: Line, kind: BatchPlan['kind']): BatchStyle {
    const needsClaims = isCautious && (kind === 'reads' || (waiting[0] as Queued).failures > 0);
    if (!needsClaims || !this.mayWrite) return 'look';
    if (this.deps.proposer?.mayShare === true) return 'share';
    return kind === 'reads' ? 'hold' : 'look';
  }

  private holderOf(held: InFlight<RowName, ClaimedBatch>, { waiting }: Line, count: number): ClaimedBatch | undefined {
    for (let i = 0; i < count && held.size > 0; i++) {
      for (const row of (waiting[i] as Queued).rows) {
        const batch = held.get(row);
        if (batch !== undefined) return batch;
      }
    }
    return undefined;
  }

  private propose(batch: ClaimedBatch): void {
    this.filling = this.filling.filter((each) => each !== batch);
    this.counts.batches++;
    this.room -= FULL_BATCH;
    for (const { row, ballot } of batch.rows) if (ballot !== undefined) this.writing.set(row, batch);
    if (batch.style === 'share') for (const { row } of batch.rows) this.sharing.set(row, batch);
    this.deps.proposer?.propose(batch);
  }

  private released(batch: ClaimedBatch): void {
    const { writing, sharing } = this;
    if (batch.style === 'share') for (const { row } of batch.rows) if (sharing.get(row) === batch) sharing.delete(row);
    for (const { row, ballot } of batch.rows)
      if (ballot !== undefined && writing.get(row) === batch) writing.delete(row);
    for (const line of batch.waiting) this.schedule(line);
  }

  private replicasOf(row: RowName): ChosenReplicas | null {
    const { view, proposer } = this.deps;
    return (this.choice ??= proposer?.chooseReplicas())?.of(view.replicas(slotOfRow(row))) ?? null;
  }

  // --- transactions --------------------------------------------------------------------------------------------------

  private async transact(line: Line, count: number, isOneWrite: boolean): Promise<void> {
    const batch = line.waiting.slice(0, count);
    const calls = batch.map(({ call }) => call);
    this.counts.batches++;
    this.room -= isOneWrite ? count : FULL_BATCH;
    const results = await this.deps.transact((calls[0] as OrderedCommand).client, calls, isOneWrite);
    if (results === undefined) for (const each of batch) each.mayTransact = false;
    this.advance(line, results?.length ?? 0);
    results?.forEach((ran, i) => calls[i]?.end(ran));
  }

  // --- PlanView ------------------------------------------------------------------------------------------------------

  leaseholderOf(row: RowName): MemberId | undefined {
    return this.deps.runs.routeView.leaseholderOf(slotOfRow(row));
  }

  mayClaim(row: RowName, writes: boolean): boolean {
    return (!writes || this.mayWrite) && !this.unreadable.has(row, this.nowMs) && this.replicasOf(row) !== null;
  }

  isBusy(row: RowName): boolean {
    return this.busy.has(row, this.nowMs);
  }

  mayRelay({ call }: Queued, { holder }: LeaseAddress): boolean {
    const { runs, server } = this.deps;
    const calls = callsOf(call);
    for (const each of calls) {
      if (!isScript(each.command)) continue;
      if (needsPreparing(server, each) || (holder !== runs.self && mustRunHere(call.client, calls))) return false;
    }
    return !runs.handler.large.isLargeRequest(calls);
  }

  mayTransact({ call, rows, isLocal, needsTransaction }: Queued): boolean {
    const { runs, server, view, proposer } = this.deps;
    const { client, command } = call;
    if (call.hasTrait?.('ASKS_WHOLE') === true) return false;
    if (isScript(command) || isLocal) return true;
    if (call.group !== undefined && needsTransaction && proposer?.mayShare !== true) return false;
    // A transaction applies policies and seals linked keys only at its end, and does not record its reads in a session.
    if (!runs.levels.storesAsWritten || server.keyspace.linkedKeys.isOn || client.cluster.hasToken) return false;
    // It may be forwarded to any member that is up.
    const knows = ({ id }: Member): boolean => !view.isHealthy(id) || view.supports(id, 'claims');
    this.isUpgraded ??= view.topology?.members.every(knows) === true;
    return this.isUpgraded && rows.every((row) => this.replicasOf(row) !== null);
  }
}
