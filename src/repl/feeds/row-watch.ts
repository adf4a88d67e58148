/**
 * Keeps the subscriptions of this node's blocked clients alive, and says when a row must be polled because a notice of
 * a write may have been lost (docs/design/feeds.md). The replicas' side is row-interest.ts.
 *
 * Twice a second this node asks each replica which of its subscribed rows have been written (CHECK_ROWS). So the cost
 * of waiting follows the number of nodes and of writes, not the number of rows. Each replica is in one of three states:
 *
 * ```
 * lapsed ── a complete answer: subscribe again ─▶ renewed ── a complete answer: poll its rows ─▶ confirmed
 *    ▲──────── an incomplete answer, no answer, or a new topology ───────┴───────────────────────────┘
 * ```
 *
 * A row is *covered* if a quorum of its replicas is confirmed, and so is every other replica that is reachable. Every
 * write reaches a quorum, so a confirmed replica reports it.
 *
 * Invariants:
 * - A row that is not covered is polled once a second. A replica that runs an earlier release refuses CHECK_ROWS, so it
 *   never becomes confirmed.
 * - A replica's rows are polled when it becomes confirmed, and when it ceases to be.
 * - Each replica has at most one check in flight.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Timer } from '../../env/env.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../register/quorum.ts';
import { type Checked, CHECK_ROWS } from './row-interest.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Jobs } from '../../util/jobs.ts';
import { assert } from '../../util/assert.ts';

const CHECK_MS = 500;

/**
 * How often this node renews its subscriptions to the rows that blocked clients wait for, and how long a replica keeps
 * a subscription.
 */
const RENEW_MS = 3_000;
const SUBSCRIPTION_MS = 10_000;

/** How often an awaited row is polled while its replicas cannot be relied on to report every write. */
const UNCOVERED_POLL_MS = 1_000;

/**
 * The shortest interval at which an awaited row is polled even though its replicas report their writes. Polling is
 * still needed because replicas do not report a write that leaves the modification version unchanged, such as XGROUP
 * SETID. The proposer of such a write does send a notice, but it may be unable to reach this node. One row is polled
 * every `CHECK_MS`.
 */
const COVERED_POLL_MS = 60_000;

export interface RowWatchDeps {
  readonly jobs: Pick<Jobs, 'every'>;
  readonly view: Pick<ClusterView, 'replicas' | 'isHealthy'>;
  /** Reads the monotonic clock. */
  nowMs(): number;
  /** Subscribes to the rows at their replicas. Returns, for each replica, the number of rows subscribed to there. */
  want(rows: Iterable<RowName>, durationMs: number): ReadonlyMap<MemberId, number>;
  readonly peers: Pick<Peers, 'call'>;
  /** Whether a client is waiting for the row. */
  isAwaited(row: RowName): boolean;
  /** Makes the clients that are blocked on the row look at it again, because it may have changed without a notice. */
  poll(row: RowName): void;
}

interface Replica {
  readonly id: MemberId;
  state: 'lapsed' | 'renewed' | 'confirmed';
  /** How many row subscriptions this node has sent to the replica since it last asked the replica for changed rows. */
  sent: number;
  isChecking: boolean;
}

export interface WatchedRow {
  /** Whether a client has begun to wait for the row since the subscriptions were last renewed. */
  isRecent: boolean;
  /**
   * Whether the row is probably still absent: since it was last seen empty, no blocked command has found it, and no
   * replica has reported a write to it. This is only a guess.
   */
  isQuiet: boolean;
}

export class RowWatch {
  private readonly deps: RowWatchDeps;
  /**
   * The rows to which this node subscribes. A row stays for one more renewal after its last client stops waiting,
   * because a queue worker usually blocks on the same key again at once.
   */
  private readonly rows = new Map<RowName, WatchedRow>();
  private readonly replicas = new Map<MemberId, Replica>();
  private timer: Timer | undefined = undefined;
  private renewAtMs = 0;
  private pollUncoveredAtMs = 0;
  private pollCoveredAtMs = 0;
  /** The rows that the slow background poll (see `COVERED_POLL_MS`) has yet to visit in its current pass. */
  private unpolled: RowName[] = [];

  constructor(deps: RowWatchDeps) {
    this.deps = deps;
  }

  get(row: RowName): WatchedRow | undefined {
    return this.rows.get(row);
  }

  /** Subscribes to the rows until no client waits for them any more. */
  add(rows: Iterable<RowName>): void {
    const added: RowName[] = [];
    for (const row of rows) {
      const known = this.rows.get(row);
      if (known !== undefined) known.isRecent = true;
      else {
        this.rows.set(row, { isRecent: true, isQuiet: true });
        added.push(row);
      }
    }
    if (added.length === 0) return;
    this.subscribe(added);
    if (this.timer === undefined) this.start();
  }

  /** Sends all subscriptions again. */
  renew(): void {
    this.subscribe(this.rows.keys());
  }

  /** Asks the replicas which rows have been written. */
  checkAll(): void {
    for (const replica of this.replicas.values()) this.check(replica);
  }

  /** Called when the topology has changed, so that rows may have other replicas. */
  moved(): void {
    for (const replica of this.replicas.values()) replica.state = 'lapsed';
    this.renew();
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.rows.clear();
    this.replicas.clear();
    this.unpolled = [];
  }

  private start(): void {
    const nowMs = this.deps.nowMs();
    this.renewAtMs = nowMs + RENEW_MS;
    this.pollUncoveredAtMs = nowMs + UNCOVERED_POLL_MS;
    this.pollCoveredAtMs = nowMs + COVERED_POLL_MS;
    this.timer = this.deps.jobs.every({ name: 'row-watch', intervalMs: CHECK_MS }, () => this.tick());
  }

  private subscribe(rows: Iterable<RowName>): void {
    for (const [id, count] of this.deps.want(rows, SUBSCRIPTION_MS)) {
      const replica = this.replicas.get(id);
      if (replica === undefined) this.replicas.set(id, { id, state: 'lapsed', sent: count, isChecking: false });
      else replica.sent += count;
    }
  }

  private tick(): void {
    const nowMs = this.deps.nowMs();
    if (nowMs >= this.renewAtMs) {
      this.renewAtMs = nowMs + RENEW_MS;
      this.dropUnused();
      this.renew();
    }
    if (this.rows.size === 0) {
      this.close();
      return;
    }
    this.checkAll();
    if (nowMs >= this.pollUncoveredAtMs) {
      this.pollUncoveredAtMs = nowMs + UNCOVERED_POLL_MS - CHECK_MS / 2;
      this.pollUncovered();
    }
    this.pollNextCovered(nowMs);
  }

  private dropUnused(): void {
    for (const [row, watched] of this.rows) {
      if (!watched.isRecent && !this.deps.isAwaited(row)) this.rows.delete(row);
      watched.isRecent = false;
    }
  }

  private check(replica: Replica): void {
    if (!this.deps.view.isHealthy(replica.id)) {
      this.lapse(replica);
      return;
    }
    if (replica.isChecking) return;
    replica.isChecking = true;
    const { sent } = replica;
    replica.sent = 0;
    this.deps.peers.call(replica.id, CHECK_ROWS, sent, {}, (answer) => {
      assert(replica.isChecking, 'a replica has at most one check in flight');
      replica.isChecking = false;
      if (this.replicas.get(replica.id) === replica) this.answered(replica, answer);
    });
  }

  private answered(replica: Replica, checked: Checked | undefined): void {
    if (checked?.isComplete !== true) this.lapse(replica);
    else if (replica.state === 'confirmed') for (const row of checked.rows) this.deps.poll(row);
    else if (replica.state === 'renewed') {
      replica.state = 'confirmed';
      this.pollRowsOf(replica);
    } else {
      replica.state = 'renewed';
      this.renew();
      this.check(replica);
    }
  }

  /**
   * Stops relying on the replica to report writes. If this node relied on it until now, the replica's rows are polled
   * once, because it may have proposed a write and died before it sent the notice.
   */
  private lapse(replica: Replica): void {
    if (replica.state === 'confirmed') this.pollRowsOf(replica);
    replica.state = 'lapsed';
  }

  private pollRowsOf({ id }: Replica): void {
    for (const row of this.rows.keys()) {
      if (tallyOf(this.deps.view.replicas(slotOfRow(row))).bitOf(id) !== 0) this.deps.poll(row);
    }
  }

  private pollUncovered(): void {
    if ([...this.replicas.values()].every(({ state }) => state === 'confirmed')) return;
    for (const row of this.rows.keys()) if (!this.isCovered(row)) this.deps.poll(row);
  }

  private isCovered(row: RowName): boolean {
    const { view } = this.deps;
    const tally = tallyOf(view.replicas(slotOfRow(row)));
    let confirmed = 0;
    for (const member of tally.members) {
      if (this.replicas.get(member)?.state === 'confirmed') confirmed |= tally.bitOf(member);
      else if (view.isHealthy(member)) return false;
    }
    return tally.isQuorum(confirmed);
  }

  private pollNextCovered(nowMs: number): void {
    if (this.unpolled.length === 0 && nowMs >= this.pollCoveredAtMs) {
      this.pollCoveredAtMs = nowMs + COVERED_POLL_MS;
      this.unpolled = [...this.rows.keys()];
    }
    const row = this.unpolled.pop();
    if (row !== undefined) this.deps.poll(row);
  }
}
