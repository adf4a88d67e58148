/**
 * Lists and counts the keys of the whole cluster (SCAN, KEYS, DBSIZE), by merging the answers of a quorum of each
 * slot's replicas.
 *
 * - A replica's list includes tombstones, and the highest version of each row wins. Lists have a size limit, so the
 *   merged result ends where the first truncated list ends. If only some replicas list a row, the others may have
 *   removed it for a FLUSHALL or FLUSHDB, so the slot's flush marker is read.
 * - A count adds up live rows. Where the replicas' counts or digests differ, the slot is listed if it is small;
 *   otherwise the highest count is used.
 *
 * Replicas also name their locked rows (replica/client-lists.ts). If the transaction of a lock is decided, this node
 * resolves its locks, which applies the committed writes, and asks the replicas once more.
 *
 * The result has every row that was committed at a quorum before the call and still exists. It is not a snapshot: each
 * slot and replica is read at a different moment, and SCAN and DBSIZE promise no more than that.
 *
 * Invariants: a call asks each member at most once per round, and its rounds, rows and slots are bounded.
 */

import type { MemberId } from '../../cluster/member.ts';
import { sleep, type Timers } from '../../env/env.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { markRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../register/quorum.ts';
import {
  type ListedRow,
  MAX_LISTED,
  type RowList,
  slotRanges,
  type SlotRange,
  LIST,
  COUNT,
} from '../replica/slot-list.ts';
import { type WithLocks, CLIENT_LIST, CLIENT_COUNT } from '../replica/client-lists.ts';
import { marksOf } from '../replica/flush-core.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import { compareVersions, versionText } from '../../keyspace/versions/version.ts';
import type { Locks } from '../../keyspace/rows/locked-rows.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { Resolution } from '../transactions/row-locking.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { ReadOutcome } from '../coordinator/row-tasks.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Method } from '../../cluster/rpc.ts';

/**
 * How many rounds of requests to the replicas are tried before listing or counting keys fails. A replica that did not
 * answer is replaced by another in the next round. If there is no other, the same replica is asked again: while slots
 * move, it may simply not have known the request's topology epoch yet.
 */
const MAX_ROUNDS = 8;

/** The delay before the replicas are asked a second time. It doubles with each further round. */
const RETRY_MS = 20;

/** How long one member may take to answer. It may have to read from disk. */
const ROUND_TIMEOUT_MS = 5_000;

/**
 * If replicas disagree on the number of keys in some slots, this node lists those slots to get the exact number. This
 * is the most pages that it reads. Pages include tombstones, so even a few live rows may need several.
 */
const MAX_COUNTED_PAGES = 8;

/** How many of a transaction's row locks are resolved concurrently before keys are listed or counted. */
const LOCKS_AT_ONCE = 256;

const NO_LOCKS: Locks = new Map();

/** What one member has answered for some slots. */
interface SlotsAnswer<T = unknown> extends WithLocks<T> {
  readonly ranges: readonly SlotRange[];
}

/** The numbers of keys per slot that the replicas have reported. */
interface ReportedCounts {
  readonly highest: Uint32Array;
  /** The slots for which the replicas reported different counts. */
  readonly disputed: readonly number[];
  /** The slots in `disputed`, plus those for which the replicas reported equal counts but different digests. */
  readonly differing: readonly number[];
}

/** A LIST or COUNT of some slots, and its variant that also reports locked rows. */
interface SlotsQuestion<Request, Answer> {
  readonly plain: Method<Request, Answer>;
  readonly withLocks: Method<Request, WithLocks<Answer>>;
  request(ranges: readonly SlotRange[]): Request;
}

/**
 * Resolves transaction locks for SCAN, KEYS and DBSIZE, whose results must include the writes of committed transactions
 * even if the rows are still locked.
 */
export interface ListedLocks {
  /**
   * Removes the lock from the row, and applies the transaction's write if it committed. Leaves the lock in place if the
   * transaction is still undecided.
   */
  resolveLock(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution>;
}

export interface ListOptions {
  /** The slots [from, end). */
  readonly slots: SlotRange;
  /** The number under which the database is stored. After SWAPDB it may differ from the number that clients select. */
  readonly database: number;
  readonly limit: number;
  readonly after: RowName | undefined;
}

export interface MergedRows {
  /** The live rows, sorted by name. */
  readonly rows: readonly ListedRow[];
  /** The position at which the next call continues, or undefined if there are no more rows. */
  readonly after: RowName | undefined;
}

export class RowLists {
  private readonly view: ClusterView;
  private readonly peers: Pick<Peers, 'ask'>;
  private readonly coordinator: Pick<Coordinator, 'read' | 'nowMs'>;
  private readonly timers: Pick<Timers, 'after'>;
  private readonly locks: ListedLocks;

  constructor(options: {
    locks: ListedLocks;
    view: ClusterView;
    peers: Pick<Peers, 'ask'>;
    coordinator: RowLists['coordinator'];
    timers: Pick<Timers, 'after'>;
  }) {
    this.view = options.view;
    this.timers = options.timers;
    this.locks = options.locks;
    this.peers = options.peers;
    this.coordinator = options.coordinator;
  }

  /**
   * Lists the live rows of the slots by merging the lists of a quorum of replicas. Returns undefined if some slot had
   * no quorum.
   */
  list({ slots, ...options }: ListOptions): Promise<MergedRows | undefined> {
    return this.listOf(slotsIn(slots), options);
  }

  private async listOf(
    wanted: readonly number[],
    options: Omit<ListOptions, 'slots'>,
  ): Promise<MergedRows | undefined> {
    const lists = await this.ofQuorums(wanted, {
      plain: LIST,
      withLocks: CLIENT_LIST,
      request: (slots) => ({ ...options, slots, deleted: true }),
    });
    if (lists === undefined) return undefined;
    const { rows, after } = mergeLists(lists.map(({ plain }) => plain));
    const asked = new Uint8Array(SLOT_COUNT);
    for (const { from, end } of lists.flatMap(({ ranges }) => ranges)) {
      for (let slot = from; slot < end; slot++) asked[slot] = (asked[slot] as number) + 1;
    }
    const bySlot = new Map<number, MergedRow[]>();
    for (const each of rows) {
      const slot = slotOfRow(each.row.name);
      if (bySlot.get(slot)?.push(each) === undefined) bySlot.set(slot, [each]);
    }
    const kept = await Promise.all(
      [...bySlot].map(([slot, ofSlot]) => this.unflushed(slot, options.database, ofSlot, asked[slot] as number)),
    );
    return kept.includes(undefined) ? undefined : { rows: kept.flat() as ListedRow[], after };
  }

  /**
   * Returns the rows in `merged` that no FLUSHALL or FLUSHDB has deleted, or undefined if the slot's flush markers
   * cannot be read. `asked` is the number of replicas that listed the slot. If all of them listed every row, the
   * markers need not be read.
   */
  private async unflushed(
    slot: number,
    database: number,
    merged: readonly MergedRow[],
    asked: number,
  ): Promise<readonly ListedRow[] | undefined> {
    const rows = merged.map(({ row }) => row);
    if (merged.every(({ lists }) => lists === asked)) return rows;
    const { coordinator } = this;
    const read = await new Promise<ReadOutcome>((resolve) =>
      coordinator.read(markRowOf(slot), 'whole', coordinator.nowMs() + ROUND_TIMEOUT_MS, resolve),
    );
    if (read.kind !== 'done') return undefined;
    const marks = marksOf(read.state).filter((each) => each.database === database || each.database === EVERY_DATABASE);
    return rows.filter(({ version }) => marks.every(({ mark }) => compareVersions(version, mark) > 0));
  }

  /** Returns the number of live rows in each slot of [from, end), or undefined if some slot had no quorum. */
  async counts(slots: SlotRange, database: number): Promise<Uint32Array | undefined> {
    const reported = await this.reportedCounts(slots, database);
    if (reported === undefined) return undefined;
    const { highest: counts } = reported;
    const isShort = (some: readonly number[]): boolean =>
      some.reduce((sum, slot) => sum + (counts[slot - slots.from] as number), 0) <= MAX_LISTED;
    const disputed = [reported.differing, reported.disputed].find(isShort);
    if (disputed === undefined || disputed.length === 0) return counts;
    // The replicas disagree, usually because one has not yet received an acknowledged deletion. So list the rows of
    // those slots and count them exactly.
    const exact = counts.slice();
    for (const slot of disputed) exact[slot - slots.from] = 0;
    let after: RowName | undefined;
    for (let page = 0; page < MAX_COUNTED_PAGES; page++) {
      const listed = await this.listOf(disputed, { database, limit: MAX_LISTED, after });
      if (listed === undefined) break;
      for (const { name } of listed.rows) {
        const at = slotOfRow(name) - slots.from;
        exact[at] = (exact[at] as number) + 1;
      }
      ({ after } = listed);
      if (after === undefined) return exact;
    }
    return counts;
  }

  /**
   * Returns, for each slot, the highest number of live rows that any replica of a quorum reports, or undefined if some
   * slot had no quorum. The number is never 0 for a slot with an acknowledged row. `counts` cannot promise that,
   * because it honours a deletion that only one replica holds and that may never be chosen.
   */
  async highestCounts(slots: SlotRange, database: number): Promise<Uint32Array | undefined> {
    return (await this.reportedCounts(slots, database))?.highest;
  }

  private async reportedCounts(slots: SlotRange, database: number): Promise<ReportedCounts | undefined> {
    const wanted = slotsIn(slots);
    const answers = await this.ofQuorums(wanted, {
      plain: COUNT,
      withLocks: CLIENT_COUNT,
      request: (ranges) => ({ slots: ranges, database, bySlot: true }),
    });
    if (answers === undefined) return undefined;
    const highest = new Uint32Array(slots.end - slots.from);
    const lowest = new Float64Array(highest.length).fill(Number.POSITIVE_INFINITY);
    const firstDigests = new Uint32Array(highest.length);
    const differs = new Uint8Array(highest.length);
    for (const { ranges, plain: counts, digests } of answers) {
      let at = 0;
      for (const { from, end } of ranges) {
        for (let slot = from; slot < end; slot++) {
          const digest = digests[at] ?? 0;
          const count = counts[at++] ?? 0;
          const i = slot - slots.from;
          if (firstDigests[i] === 0) firstDigests[i] = digest;
          else if (digest !== 0 && digest !== firstDigests[i] && count > 0) differs[i] = 1;
          highest[i] = Math.max(highest[i] as number, count);
          lowest[i] = Math.min(lowest[i] as number, count);
        }
      }
    }
    const disputed = wanted.filter((_, i) => lowest[i] !== highest[i]);
    return { highest, disputed, differing: wanted.filter((_, i) => lowest[i] !== highest[i] || differs[i] === 1) };
  }

  /**
   * Returns the answers of a quorum of each slot's replicas, or undefined if that fails. The answers include the writes
   * of every transaction that committed before the call.
   */
  private async ofQuorums<Q, A>(
    slots: readonly number[],
    question: SlotsQuestion<Q, A>,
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
    const byTransaction = new Map<string, Map<RowName, RowLock>>();
    for (const { locks } of answers) {
      for (const [row, lock] of locks) {
        const id = versionText(lock.id);
        byTransaction.set(id, (byTransaction.get(id) ?? new Map<RowName, RowLock>()).set(row, lock));
      }
    }
    return combined(await Promise.all([...byTransaction.values()].map((locks) => this.endLocksOfOne([...locks]))));
  }

  /**
   * Resolves the locks of one transaction. The first lock is tried alone, to see whether the transaction is decided.
   */
  private async endLocksOfOne(locks: readonly (readonly [RowName, RowLock])[]): Promise<Resolution> {
    let resolution: Resolution = 'gone';
    for (let at = 0, count = 1; at < locks.length && resolution === 'gone'; at += count, count = LOCKS_AT_ONCE) {
      const deadlineMs = this.coordinator.nowMs() + ROUND_TIMEOUT_MS;
      const ending = locks.slice(at, at + count).map(([row, lock]) => this.resolve(row, lock, deadlineMs));
      resolution = combined(await Promise.all(ending));
    }
    return resolution;
  }

  /**
   * Resolves one lock, and retries until the deadline. Retrying is safe because the operation is idempotent, and useful
   * because it fails for a short time after a node has died.
   */
  private async resolve(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution> {
    for (;;) {
      const resolution = await this.locks.resolveLock(row, lock, deadlineMs);
      if (resolution !== 'failed' || this.coordinator.nowMs() >= deadlineMs) return resolution;
      await this.backOff(RETRY_MS);
    }
  }

  /** Asks a quorum of the replicas of each slot. Members that do not answer are replaced if possible. */
  private async askQuorums<Q, A>(
    slots: readonly number[],
    question: SlotsQuestion<Q, A>,
  ): Promise<SlotsAnswer<A>[] | undefined> {
    const failed = new Set<MemberId>();
    for (let round = 0; round < MAX_ROUNDS; round++) {
      if (round > 0) await this.backOff(RETRY_MS * 2 ** (round - 1));
      let byMember = this.quorums(slots, failed);
      if (byMember === undefined) {
        failed.clear();
        byMember = this.quorums(slots, failed) as Map<MemberId, number[]>;
      }
      const epoch = this.view.topology?.epoch ?? 0;
      const answers = await Promise.all(
        [...byMember].map(async ([member, of]) => {
          const ranges = slotRanges(of);
          const answer = await this.askWithLocks(member, question, question.request(ranges), epoch);
          if (answer === undefined) failed.add(member);
          return answer && { ...answer, ranges };
        }),
      );
      const given = answers.filter((answer) => answer !== undefined);
      if (given.length === answers.length) return given;
    }
    return undefined;
  }

  private backOff(ms: number): Promise<void> {
    return sleep(this.timers, ms);
  }

  private async askWithLocks<Q, A>(
    to: MemberId,
    question: SlotsQuestion<Q, A>,
    request: Q,
    epoch: number,
  ): Promise<WithLocks<A> | undefined> {
    const options = { epoch, timeoutMs: ROUND_TIMEOUT_MS };
    // CLIENT_LIST wraps the request, and makes the replica also report its locked rows. Earlier releases do not know
    // it, so they get the bare request. The release of a member that seems unreachable is unknown, so it gets
    // CLIENT_LIST: that at worst fails, whereas an answer without locks could miss a committed transaction.
    const isEarlierRelease = this.view.isHealthy(to) && !this.view.supports(to, 'client-lists');
    if (isEarlierRelease) {
      const plain = await this.peers.ask(to, question.plain, request, options);
      return plain === undefined ? undefined : { plain, locks: NO_LOCKS, digests: [] };
    }
    return await this.peers.ask(to, question.withLocks, request, options);
  }

  /**
   * Chooses a quorum of replicas for each slot, avoiding the members in `failed`. Returns the slots to request from
   * each member, or undefined if some slot has too few replicas left.
   */
  private quorums(slots: readonly number[], failed: ReadonlySet<MemberId>): Map<MemberId, number[]> | undefined {
    const chosen = new Map<Replicas, readonly MemberId[] | undefined>();
    const byMember = new Map<MemberId, number[]>();
    for (const slot of slots) {
      const replicas = this.view.replicas(slot);
      if (!chosen.has(replicas)) chosen.set(replicas, this.quorumOf(replicas, failed));
      const members = chosen.get(replicas);
      if (members === undefined) return undefined;
      for (const member of members) {
        const of = byMember.get(member);
        if (of === undefined) byMember.set(member, [slot]);
        else of.push(slot);
      }
    }
    return byMember;
  }

  private quorumOf(replicas: Replicas, failed: ReadonlySet<MemberId>): readonly MemberId[] | undefined {
    const tally = tallyOf(replicas);
    const cost = (id: MemberId): number => (id === this.view.self ? -1 : Number(!this.view.isHealthy(id)));
    const ranked = distinctReplicas(replicas)
      .filter((id) => !failed.has(id))
      .sort((a, b) => cost(a) - cost(b));
    let mask = 0;
    for (const [i, id] of ranked.entries()) {
      mask |= tally.bitOf(id);
      if (tally.isQuorum(mask)) return ranked.slice(0, i + 1);
    }
    return undefined;
  }
}

function combined(resolutions: readonly Resolution[]): Resolution {
  if (resolutions.includes('failed')) return 'failed';
  return resolutions.includes('gone') ? 'gone' : 'standing';
}

function slotsIn({ from, end }: SlotRange): number[] {
  const slots: number[] = [];
  for (let slot = from; slot < end; slot++) slots.push(slot);
  return slots;
}

/**
 * A row in the highest version that any replica has listed, and the number of replicas that listed it in any version.
 */
interface MergedRow {
  row: ListedRow;
  lists: number;
}

/**
 * Merges the replicas' lists, keeping the highest version of each row. Returns the live rows, sorted by name. If any
 * list was truncated, the result ends at the earliest truncation, which is returned as `after`.
 */
function mergeLists(lists: readonly RowList[]): { readonly rows: MergedRow[]; readonly after: RowName | undefined } {
  let frontier: RowName | undefined;
  for (const { rows, complete } of lists) {
    const last = rows.at(-1)?.name;
    if (!complete && last !== undefined && (frontier === undefined || last < frontier)) frontier = last;
  }
  const best = new Map<RowName, MergedRow>();
  for (const { rows } of lists) {
    for (const row of rows) {
      if (frontier !== undefined && row.name > frontier) break;
      const known = best.get(row.name);
      if (known === undefined) best.set(row.name, { row, lists: 1 });
      else {
        known.lists++;
        if (compareVersions(row.version, known.row.version) > 0) known.row = row;
      }
    }
  }
  const rows = [...best.values()].filter(({ row }) => row.type !== 0);
  rows.sort((a, b) => (a.row.name < b.row.name ? -1 : 1));
  return { rows, after: frontier };
}
