/**
 * Implements a node's three roles in finding the outcome of a forwarded write (docs/design/forwarding.md): as the
 * client's node (the origin), as the write's coordinator, and as a replica that keeps the key's recent history (its
 * lineage).
 *
 * The origin looks for a write of one key in that key's lineage. It looks for a parcel or a transaction in the
 * lineages of the journals whose leases may have run it (outcome-finder.ts). A two-phase commit is decided in a
 * transaction record that the origin cannot know. So before it commits, the coordinator announces its answer and its
 * lock, which names that record, to the origin. The origin agrees only if it is still waiting for the transaction. If
 * the answer is then lost, the origin reads the record.
 *
 * The bus method is OUTCOME, and numbers are big-endian. A one-way message carries edges, the records of which a
 * lineage consists (edge-log.ts). A request is one of:
 *
 * ```
 * query      u8 1 | as in edge-log.ts                        answer: edges
 * announce   u8 2 | u64 id | 24 bytes lock | the answer      answer: u8 1 go ahead, 0 do not commit
 * pass       u8 3 | u64 stamp                                answer: u8 1 if the clock has passed it
 * ```
 */

import { EMPTY, copyOf } from '../../util/bytes.ts';
import { allReachableSupport, type ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { type Env, monotonicMs, sleep, stampMs } from '../../env/env.ts';
import { WideSpans } from '../replica/span.ts';
import { type Hlc, MAX_AHEAD_MS, msOfStamp } from '../../keyspace/versions/hlc.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { equalVersions } from '../../keyspace/versions/version.ts';
import { LOCK_BYTES, readLock, type RowLock, writeLock } from '../../keyspace/state/row-lock.ts';
import { MAX_RECEIPT_BYTES } from '../lineage/edge.ts';
import { type EdgeQuery, readQuery, writeQuery } from '../lineage/edge-log.ts';
import { EdgeRecorder } from '../lineage/edge-recorder.ts';
import { listOfRuns, type OwnRun } from './own-runs.ts';
import { type Fence, type Outcome, OutcomeFinder } from './outcome-finder.ts';
import { NO_ANCHOR, NOT_EXPIRED, type TrackedRequest } from './tracked-request.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { type Hooks, hook } from '../../util/hooks.ts';
import { assert } from '../../util/assert.ts';
import { AnnouncedCommits, OPEN_REQUESTS } from './announced-commits.ts';
import { collectEdges } from './edge-queries.ts';
import { RequestWindows } from './request-windows.ts';
import { modifiedBeforeFlush } from './flush-gaps.ts';
import { FIRST_HOMES } from '../replica/wide-homes.ts';

const wireLock = wire.field<RowLock>(
  (writer, lock) => {
    const bytes = new Uint8Array(LOCK_BYTES);
    writeLock(bytes, 0, lock);
    writer.raw(bytes);
  },
  (reader) => readLock(reader.raw(LOCK_BYTES), 0),
);

export const OUTCOME = method({
  name: 'OUTCOME',
  number: 45,
  tag: 1,
  since: '9acbb08',
  route: "client's node → all",
  purpose: 'find out whether a forwarded write took effect',
  request: wire.field<EdgeQuery>(writeQuery, readQuery),
  answer: wire.rest,
});

export const ANNOUNCE = method({
  name: 'ANNOUNCE',
  number: 45,
  tag: 2,
  since: '9acbb08',
  needs: 'write-outcomes',
  route: "transaction's node → client's node",
  purpose: 'ask whether a forwarded transaction may commit',
  request: wire.struct({ id: wire.u64, lock: wireLock, answer: wire.rest }),
  answer: wire.flag,
});

export const PASS_STAMP = method({
  name: 'PASS_STAMP',
  number: 45,
  tag: 3,
  since: 'c29f7863',
  needs: 'hedging',
  route: "client's node → replicas",
  purpose: 'advance the clock past the expiry of a forwarded write',
  request: wire.u64,
  answer: wire.flag,
});

export const EDGES = notice({
  name: 'EDGES',
  number: 45,
  since: '9acbb08',
  needs: 'write-outcomes',
  route: 'proposer → replicas',
  purpose: 'record which forwarded writes a version includes',
  request: wire.rest,
});

/**
 * After coordinators have returned a request this many times without running it, the request is sent without an expiry,
 * so that it cannot starve. Its outcome can then not be looked up.
 */
const MAX_POSTPONED = 9;

const QUERY_TIMEOUT_MS = 1_000;

/**
 * How long a coordinator waits for the client's node to agree to a commit. The timeout is shorter than the time after
 * which other nodes abort an undecided transaction.
 */
const ANNOUNCE_TIMEOUT_MS = 400;

export type WriteKind = 'row' | 'transaction';

/** What the client's node remembers of a forwarded write, so that it can find the outcome if the answer is lost. */
export interface Tracking extends TrackedRequest {
  readonly kind: WriteKind;
  readonly row: RowName;
  readonly beganMs: number;
  readonly expiresMs: number;
  /**
   * The two-phase commit that the coordinator last announced for this request, if any. The coordinator announces a new
   * commit only after the previous one was aborted.
   */
  announced: { readonly lock: RowLock; readonly answer: Uint8Array } | undefined;
}

/** What the search for the outcome of an uncertain write needs from the transaction layer. */
export interface OutcomeRegisters {
  writeNothing(row: RowName, deadlineMs: number): Promise<Fence | undefined>;
  /** Returns the decision of the lock's transaction. An undecided transaction is aborted first. */
  decisionOf(lock: RowLock, deadlineMs: number): Promise<'committed' | 'aborted' | 'unknown'>;
}

export interface OutcomesDeps {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly view: ClusterView;
  readonly hlc: Hlc;
  readonly hooks: Hooks;
  readonly peers: Pick<Peers, 'ask' | 'tell'>;
}

export const OUTCOME_REGISTERS = hook<OutcomeRegisters>('outcome registers', 'cluster');

export class Outcomes {
  readonly edges: EdgeRecorder;
  readonly commits: AnnouncedCommits;
  private readonly registers: () => OutcomeRegisters;
  private readonly deps: OutcomesDeps;
  private readonly finder: OutcomeFinder;
  private readonly spans: WideSpans;
  /**
   * The transactions that this node has forwarded and still waits for, by request id. Only these may still commit by
   * two-phase commit.
   */
  private readonly awaited = new Map<number, Tracking>();
  /** The announced transactions whose records this node is reading. */
  private readonly lookups = new Set<{ readonly id: number }>();
  private readonly windows: RequestWindows;
  /** Counters for INFO, since the node started. */
  readonly counts = { outcomesApplied: 0, outcomesRetried: 0, outcomesUnknown: 0, forwardsPostponed: 0 };

  constructor(deps: OutcomesDeps) {
    const { env, view, hlc } = deps;
    this.deps = deps;
    this.registers = deps.hooks.later(OUTCOME_REGISTERS);
    this.spans = new WideSpans(view);
    const nowMs = (): number => this.nowMs();
    const send = (to: MemberId, edges: Uint8Array): void => {
      if (this.isAble(to)) deps.peers.tell(to, EDGES, edges);
    };
    this.edges = new EdgeRecorder({ view, hlc, nowMs, send });
    this.windows = new RequestWindows(view);
    this.commits = new AnnouncedCommits({
      nowMs,
      sleep: (ms) => sleep(env.timers, ms),
      askOpen: async (origin, ids) =>
        view.isHealthy(origin) ? await deps.peers.ask(origin, OPEN_REQUESTS, ids) : undefined,
    });
    this.finder = new OutcomeFinder({
      nowMs,
      sleep: (ms) => sleep(env.timers, Math.ceil(ms)),
      look: (row, deadlineMs) => this.registers().writeNothing(row, deadlineMs),
      beforeFlush: (row, mark) => modifiedBeforeFlush(deps, row, mark),
      pass: (row, stamp) => this.pass(row, stamp),
      ask: (query, isThorough) =>
        collectEdges(view, query, isThorough, (member) => this.edgesAt(member, query, !isThorough)),
    });
  }

  close(): void {
    this.finder.close();
    this.commits.close();
  }

  // --- as the origin -----------------------------------------------------------------------------------------------

  /**
   * Gives a request an id and an expiry, so that its outcome can be found later. Returns undefined if the request has
   * to be sent without them. Otherwise the caller must call `release` when it stops waiting for the answer.
   * `runMs` is how long the request may take to send and to run, if that is known.
   */
  track(
    target: MemberId,
    row: RowName,
    kind: WriteKind,
    postponed: number,
    runMs = Number.POSITIVE_INFINITY,
    anchor?: number,
  ): Tracking | undefined {
    // All nodes that are not members have the id 0, so one of them could take another's receipt for its own.
    const isMember = this.deps.view.self !== 0;
    const id = isMember && postponed < MAX_POSTPONED && this.isAble(target) ? this.newId() : undefined;
    if (id === undefined) return undefined;
    const { view, env } = this.deps;
    const mayHedge = view.replicas(slotOfRow(row)).current.length > 2 && view.supports(target, 'hedging');
    const windowMs = this.windows.next(target, mayHedge ? runMs : Number.POSITIVE_INFINITY, postponed);
    const beganMs = this.nowMs();
    const tracking: Tracking = {
      origin: this.deps.view.self,
      id,
      expiry: this.windows.expiryOf(target, id, windowMs, stampMs(env.clock)),
      anchor: kind === 'row' ? NO_ANCHOR : (anchor ?? this.anchorOf(row)),
      kind,
      row,
      beganMs,
      expiresMs: beganMs + windowMs,
      announced: undefined,
    };
    if (kind === 'transaction') this.awaited.set(id, tracking);
    return tracking;
  }

  /**
   * Stops waiting for the answer to a forwarded request. If the coordinator later asks for permission to commit the
   * request by two-phase commit, this node refuses.
   */
  release({ kind, id }: Tracking): void {
    if (kind === 'transaction') this.awaited.delete(id);
  }

  /**
   * Records that `target` has returned a request without running it. `stamp` is the target's newest HLC timestamp,
   * which shows how far its clock is ahead.
   */
  postponed(target: MemberId, stamp: number): void {
    this.counts.forwardsPostponed++;
    if (stamp !== NOT_EXPIRED) this.windows.expired(target, stamp, stampMs(this.deps.env.clock));
  }

  /** Whether every write leaves an edge. Otherwise a hedge could make a write uncertain that would have been answered. */
  get mayHedge(): boolean {
    return allReachableSupport(this.deps.view, 'hedging');
  }

  /**
   * Finds out whether a forwarded write whose answer was lost took effect, and what the answer was. The caller must
   * have called `release`, so that this node agrees to no further two-phase commit of the write. A hedge passes
   * `isWanted`, which ends the search once the answer has come after all.
   */
  async ofForwarded(tracking: Tracking, deadlineMs: number, isWanted?: () => boolean): Promise<Outcome<Uint8Array>> {
    const { id, announced } = tracking;
    assert(!this.awaited.has(id), 'a transaction may no longer commit while its outcome is looked up');
    let outcome: Outcome<Uint8Array>;
    if (announced === undefined) {
      outcome = await this.finder.find({
        ...tracking,
        registers: registersOf(tracking),
        coveredRow: tracking.kind === 'row' ? undefined : tracking.row,
        since: id,
        isWanted,
        deadlineMs,
        match: (_modified, receipts) => receipts.find((receipt) => receipt.id === id)?.answer,
      });
    } else {
      const lookup = { id };
      this.lookups.add(lookup);
      const decision = await this.registers().decisionOf(announced.lock, deadlineMs);
      this.lookups.delete(lookup);
      if (decision === 'committed') outcome = { result: announced.answer };
      else outcome = decision === 'aborted' ? 'not-applied' : 'unknown';
    }
    if (typeof outcome === 'object' && outcome.result.length === 0) outcome = 'unknown';
    return isWanted !== undefined && outcome === 'unknown' ? outcome : this.counted(outcome);
  }

  /** Finds the outcome of a write that this node has proposed itself, and will not propose again. */
  async ofOwn<T>(newest: OwnRun<T>, deadlineMs: number): Promise<Outcome<OwnRun<T>>> {
    const runs = listOfRuns(newest);
    if (!runs.every(({ isTraceable }) => isTraceable)) return this.counted<OwnRun<T>>('unknown');
    const since = runs.reduce((least, { modified }) => Math.min(least, modified.stamp), newest.modified.stamp) - 1;
    const nowMs = this.nowMs();
    const outcome = await this.finder.find({
      registers: [...new Set(runs.map(({ register }) => register))],
      origin: this.deps.view.self,
      coveredRow: newest.coveredRow,
      since,
      expiry: runs.reduce((most, { modified }) => Math.max(most, modified.stamp), 0),
      beganMs: nowMs - Math.max(0, stampMs(this.deps.env.clock) - msOfStamp(since)),
      expiresMs: nowMs,
      deadlineMs,
      match: (modified) => modified && runs.find((run) => equalVersions(run.modified, modified)),
    });
    return this.counted(outcome);
  }

  private counted<T>(outcome: Outcome<T>): Outcome<T> {
    if (outcome === 'unknown') this.counts.outcomesUnknown++;
    else if (outcome === 'not-applied') this.counts.outcomesRetried++;
    else this.counts.outcomesApplied++;
    return outcome;
  }

  private edgesAt(member: MemberId, query: EdgeQuery, untilLate: boolean): Promise<Uint8Array | undefined> {
    if (member === this.deps.view.self) return Promise.resolve(this.edgesFor(query));
    return this.deps.peers.ask(member, OUTCOME, query, { timeoutMs: QUERY_TIMEOUT_MS, untilLate });
  }

  private pass(row: RowName, stamp: number): void {
    const { view, peers } = this.deps;
    for (const member of view.replicas(slotOfRow(row)).current) void peers.ask(member, PASS_STAMP, stamp);
  }

  // --- as the coordinator ------------------------------------------------------------------------------------------

  /**
   * Asks the client's node whether a forwarded transaction may commit under this lock, with this answer. Resolves to
   * false if that node refuses, is late, or does not respond.
   */
  async announce(
    { origin, id }: TrackedRequest,
    lock: RowLock,
    answer: Uint8Array,
    deadlineMs: number,
  ): Promise<boolean> {
    if (this.deps.view.supports(origin, 'hedging')) this.commits.add(lock, { origin, id, deadlineMs });
    const request = { id, lock, answer: answer.length <= MAX_RECEIPT_BYTES ? answer : EMPTY };
    const timeoutMs = ANNOUNCE_TIMEOUT_MS + this.deps.view.remoteRttMs();
    return (await this.deps.peers.ask(origin, ANNOUNCE, request, { timeoutMs, untilLate: true })) === true;
  }

  // --- for the bus -------------------------------------------------------------------------------------------------

  serve(peers: Peers): void {
    peers.serve(OUTCOME, (query) => this.edgesFor(query));
    peers.serve(ANNOUNCE, ({ id, lock, answer }) => {
      const tracking = this.awaited.get(id);
      if (tracking === undefined) return false;
      tracking.announced = { lock, answer: copyOf(answer) };
      return true;
    });
    peers.serve(PASS_STAMP, (stamp) => this.deps.hlc.observe(stamp));
    peers.serve(OPEN_REQUESTS, (ids) => {
      const sought = new Set(Array.from(this.lookups, ({ id }) => id));
      return ids.filter((id) => this.awaited.has(id) || sought.has(id));
    });
    peers.hear(EDGES, (edges) => this.edges.log.append(edges, this.nowMs()));
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  private edgesFor(query: EdgeQuery): Uint8Array {
    this.edges.flush();
    return this.edges.log.answer(query, this.nowMs());
  }

  /** Returns the home slot of the wide lease under which an earlier release would run a transaction on the key. */
  private anchorOf(row: RowName): number {
    const home = this.spans.around(slotOfRow(row))?.home ?? NO_ANCHOR;
    return home < FIRST_HOMES ? home : NO_ANCHOR;
  }

  private isAble(member: MemberId): boolean {
    return this.deps.view.isHealthy(member) && this.deps.view.supports(member, 'write-outcomes');
  }

  /**
   * Returns a new request id, which is an HLC timestamp. Returns undefined if the HLC is so far from the stamp time
   * that other nodes would refuse the id, or if the HLC cannot write its upper bound to disk.
   */
  private newId(): number | undefined {
    const { hlc, env } = this.deps;
    // After a crash, an id would push the coordinator's clock to the limit of what its peers accept.
    if (!hlc.isReady) return undefined;
    try {
      const wallMs = env.clock.wallMs();
      const id = hlc.next(wallMs);
      return Math.abs(msOfStamp(id) - stampMs(env.clock, wallMs)) <= MAX_AHEAD_MS ? id : undefined;
    } catch (thrown) {
      if (thrown instanceof EngineError && thrown.code === 'refused') return undefined;
      throw thrown;
    }
  }

  private nowMs(): number {
    return monotonicMs(this.deps.env.clock);
  }
}

function registersOf({ kind, row, anchor }: Tracking): readonly RowName[] {
  if (kind === 'row') return [row];
  const slot = slotOfRow(row);
  return anchor === NO_ANCHOR || anchor === slot ? [journalRowOf(slot)] : [journalRowOf(anchor), journalRowOf(slot)];
}
