/**
 * Puts a question about whole slots to a quorum of each slot's replicas.
 *
 * Replicas also name their locked rows (replica/client-lists.ts). If the transaction of a lock is decided, this node
 * resolves its locks, which applies the committed writes, and asks the replicas once more.
 *
 * Invariants: a call asks each member at most once per round, and its rounds are bounded.
 */

import { retryMs } from '../../background/retry.ts';
import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { CallOptions, Peers } from '../../cluster/peers.ts';
import type { Method } from '../../cluster/rpc.ts';
import { sleep, type Timers } from '../../env/env.ts';
import type { Locks } from '../../keyspace/rows/locked-rows.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { versionText } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { CLIENT_COUNT, CLIENT_LIST, COUNT_SUMS, type WithLocks } from '../replica/client-lists.ts';
import type { CountSum } from '../replica/count-sums.ts';
import { COUNT, joinedRanges, LIST, type ListRequest, type RowList, type SlotRange } from '../replica/slot-list.ts';
import type { Resolution } from '../transactions/row-locking.ts';
import { type QuorumPlan, QuorumPlans } from './quorum-plans.ts';

/**
 * How many rounds of requests to the replicas are tried before listing or counting keys fails. A replica that did not
 * answer is replaced by another in the next round. If there is no other, the same replica is asked again: while slots
 * move, it may simply not have known the request's topology epoch yet.
 */
const MAX_ROUNDS = 8;

/** So many times, a prompt member that has refused is asked again, rather than a late one in its place. */
const MAX_FORGIVEN = 2;

/** How long one member may take to answer. It may have to read from disk. */
export const ROUND_TIMEOUT_MS = 5_000;

/** Each round gives a late member this many times as long as the one before. */
const LATE_BACKOFF = 3;

/** How many of a transaction's row locks are resolved concurrently before keys are listed or counted. */
const LOCKS_AT_ONCE = 256;

const NO_LOCKS: Locks = new Map();

/** What one member has answered for some slots. */
export interface SlotsAnswer<T = unknown> extends WithLocks<T> {
  /** Each range was put to one whole quorum, so the ranges of two answers are equal or disjoint. */
  readonly ranges: readonly SlotRange[];
}

/** Asks one member. Resolves to undefined if it does not answer. */
type SlotsQuestion<A> = (
  to: MemberId,
  ranges: readonly SlotRange[],
  options: CallOptions,
) => Promise<WithLocks<A> | undefined>;

/**
 * Resolves transaction locks for SCAN, KEYS and DBSIZE, whose results must include the writes of committed transactions
 * even if the rows are still locked.
 */
export interface ListedLocks {
  /**
   * Removes a transaction's lock from the rows, and applies its writes if it committed. Leaves the lock in place if the
   * transaction is still undecided.
   */
  resolveLocks(rows: readonly RowName[], lock: RowLock, deadlineMs: number): Promise<Resolution>;
}

export class SlotQuorums {
  private readonly view: ClusterView;
  private readonly peers: Pick<Peers, 'ask'>;
  private readonly coordinator: Pick<Coordinator, 'nowMs'>;
  private readonly timers: Pick<Timers, 'after'>;
  private readonly locks: ListedLocks;
  private readonly plans: QuorumPlans;

  constructor(options: {
    locks: ListedLocks;
    view: ClusterView;
    peers: Pick<Peers, 'ask'>;
    coordinator: SlotQuorums['coordinator'];
    timers: Pick<Timers, 'after'>;
  }) {
    this.view = options.view;
    this.plans = new QuorumPlans(options.view);
    this.timers = options.timers;
    this.locks = options.locks;
    this.peers = options.peers;
    this.coordinator = options.coordinator;
  }

  /**
   * Returns the replicas' lists, or undefined if some slot had no quorum. An earlier release is always asked for its
   * tombstones, because it would otherwise pass any number of them in one request.
   */
  lists(request: ListRequest): Promise<SlotsAnswer<RowList>[] | undefined> {
    const requestOf = (slots: readonly SlotRange[], to: MemberId): ListRequest => ({
      ...request,
      slots,
      deleted: request.deleted || !this.view.supports(to, 'count-sums'),
    });
    return this.ofQuorums(request.slots, this.questionOf(LIST, CLIENT_LIST, requestOf));
  }

  /** Returns the replicas' counts and digests of each slot, or undefined if some slot had no quorum. */
  counts(ranges: readonly SlotRange[], database: number): Promise<SlotsAnswer<readonly number[]>[] | undefined> {
    return this.ofQuorums(
      ranges,
      this.questionOf(COUNT, CLIENT_COUNT, (slots) => ({ slots, database, bySlot: true })),
    );
  }

  /**
   * Returns the replicas' sums, or undefined if some slot had no quorum. A member that may not know the request is not
   * asked, and its answer has no sums. The locks in the answers are not resolved, so the sum of a block that has one may
   * lack a committed write.
   */
  sums(ranges: readonly SlotRange[], database: number): Promise<SlotsAnswer<readonly CountSum[]>[] | undefined> {
    return this.askQuorums(ranges, (to, slots, options) =>
      this.view.supports(to, 'count-sums')
        ? this.peers.ask(to, COUNT_SUMS, { database, slots }, options)
        : Promise.resolve({ plain: [], locks: NO_LOCKS, digests: [] }),
    );
  }

  /**
   * Returns the answers of a quorum of each slot's replicas, or undefined if that fails. The answers include the writes
   * of every transaction that committed before the call.
   */
  private async ofQuorums<A>(
    slots: readonly SlotRange[],
    question: SlotsQuestion<A>,
  ): Promise<SlotsAnswer<A>[] | undefined> {
    const answers = await this.askQuorums(slots, question);
    if (answers === undefined) return undefined;
    const resolution = await this.endLocks(answers);
    if (resolution === 'failed') return undefined;
    // If any lock was removed, its transaction's write may have just been applied, so ask the replicas again. Locks in
    // the new answers can be ignored, because their transactions were undecided when the call began.
    return resolution === 'standing' ? answers : await this.askQuorums(slots, question);
  }

  /**
   * Resolves all locks that the answers report. Returns `failed` if some lock could not be resolved, and otherwise
   * `gone` if at least one lock was removed. Returns `standing` if there are no locks or all their transactions are
   * undecided.
   */
  private async endLocks(answers: readonly SlotsAnswer[]): Promise<Resolution> {
    const byTransaction = new Map<string, { readonly lock: RowLock; readonly rows: Set<RowName> }>();
    for (const { locks } of answers) {
      for (const [row, lock] of locks) {
        const id = versionText(lock.id);
        const locked = byTransaction.get(id) ?? { lock, rows: new Set<RowName>() };
        byTransaction.set(id, locked);
        locked.rows.add(row);
      }
    }
    const ending = [...byTransaction.values()].map(({ lock, rows }) => this.endLocksOfOne([...rows], lock));
    return combined(await Promise.all(ending));
  }

  private async endLocksOfOne(rows: readonly RowName[], lock: RowLock): Promise<Resolution> {
    let resolution: Resolution = 'gone';
    for (let at = 0; at < rows.length && resolution === 'gone'; at += LOCKS_AT_ONCE)
      resolution = await this.resolve(rows.slice(at, at + LOCKS_AT_ONCE), lock);
    return resolution;
  }

  /**
   * Resolves locks of one transaction, and retries for a round's time. Retrying is safe because the operation is idempotent,
   * and useful because it fails for a short time after a node has died.
   */
  private async resolve(rows: readonly RowName[], lock: RowLock): Promise<Resolution> {
    const deadlineMs = this.coordinator.nowMs() + ROUND_TIMEOUT_MS;
    for (;;) {
      const resolution = await this.locks.resolveLocks(rows, lock, deadlineMs);
      if (resolution !== 'failed' || this.coordinator.nowMs() >= deadlineMs) return resolution;
      await this.backOff(2 * retryMs.REQUEST);
    }
  }

  /**
   * Asks a quorum of the replicas of each slot. Members that are late or do not answer are replaced if possible. The question
   * itself may be what makes a member late, so only one round is given up for that.
   */
  private async askQuorums<A>(
    slots: readonly SlotRange[],
    question: SlotsQuestion<A>,
  ): Promise<SlotsAnswer<A>[] | undefined> {
    const failed = new Set<MemberId>();
    let hasHedged = false;
    let forgiven = 0;
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const isHedge: boolean = !hasHedged && [...failed].some((member) => this.view.isLate(member));
      hasHedged ||= isHedge;
      if (round > 0 && !isHedge) await this.backOff(2 * retryMs.REQUEST * 2 ** (round - 1));
      const { topology } = this.view;
      if (topology === undefined) continue;
      let byMember = this.plans.of(topology.slots, slots, failed);
      const needsLate = failed.size > 0 && [...(byMember?.keys() ?? [])].some((member) => !isPrompt(this.view, member));
      if (byMember === undefined || (needsLate && forgiven++ < MAX_FORGIVEN)) {
        failed.clear();
        byMember = this.plans.of(topology.slots, slots, failed) as QuorumPlan;
      }
      const answers = await Promise.all(
        [...byMember].map(async ([member, ranges]) => {
          // A member that is late already was chosen for want of another.
          const isLate = member !== this.view.self && this.view.isLate(member);
          const timeoutMs = isLate ? this.lateTimeoutMs(member, round) : ROUND_TIMEOUT_MS;
          const untilLate = !hasHedged && !this.view.isLate(member);
          const answer = await question(member, ranges, { epoch: topology.epoch, timeoutMs, untilLate });
          if (answer === undefined) failed.add(member);
          return answer && { plain: answer.plain, locks: answer.locks, digests: answer.digests, ranges };
        }),
      );
      const given = answers.filter((answer) => answer !== undefined);
      if (given.length === answers.length) return given;
    }
    return undefined;
  }

  /** The other choice may have been late by mistake, so it is worth planning again soon. */
  private lateTimeoutMs(member: MemberId, round: number): number {
    return Math.min(2 * this.view.patienceMs(member) * LATE_BACKOFF ** round, ROUND_TIMEOUT_MS);
  }

  private backOff(ms: number): Promise<void> {
    return sleep(this.timers, ms);
  }

  private questionOf<Q, A>(
    bare: Method<Q, A>,
    withLocks: Method<Q, WithLocks<A>>,
    requestOf: (ranges: readonly SlotRange[], to: MemberId) => Q,
  ): SlotsQuestion<A> {
    return async (to, ranges, options) => {
      const request = requestOf(joinedRanges(ranges), to);
      // CLIENT_LIST wraps the request, and makes the replica also report its locked rows. Earlier releases do not know
      // it, so they get the bare request. The release of a member that seems unreachable is unknown, so it gets
      // CLIENT_LIST: that at worst fails, whereas an answer without locks could miss a committed transaction.
      const isEarlierRelease = this.view.isHealthy(to) && !this.view.supports(to, 'client-lists');
      if (!isEarlierRelease) return await this.peers.ask(to, withLocks, request, options);
      const plain = await this.peers.ask(to, bare, request, options);
      return plain === undefined ? undefined : { plain, locks: NO_LOCKS, digests: [] };
    };
  }
}

function combined(resolutions: readonly Resolution[]): Resolution {
  if (resolutions.includes('failed')) return 'failed';
  return resolutions.includes('gone') ? 'gone' : 'standing';
}
