/**
 * Decides which of this node's transactions run together. A transaction whose rows are free runs immediately and alone.
 * The others queue for their rows (row-queue.ts), and run as a batch once the rows are free (transaction-batch.ts).
 *
 * Rows that several transactions of a batch share are contended, and will probably be needed again at once. So the next
 * batch locks them in advance, in the same writes that apply this batch, and only then decides who belongs to it:
 *
 * ```
 * batch 1   run ─ commit ─ apply ─ reply
 * batch 2                  lock ────────── wait for the clients of batch 1 ─ run ─ commit ─ apply ─ reply
 * ```
 *
 * The wait is the commit delay of a database's group commit. Without it, the clients of one batch would always just miss
 * the next, so that every batch would be half as large and every transaction would wait for two.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { type Gathering, RowQueue, type Ticket } from './row-queue.ts';
import { type Fate, TransactionBatch } from './transaction-batch.ts';
import type { TransactionOutcome, TransactionRun } from './transaction-run.ts';

interface BatcherDeps {
  nowMs(): number;
  wallMs(): number;
  sleep(ms: number): Promise<void>;
}

/** Two-phase commit, as the batcher uses it. `Locks` are locks that were taken in advance. */
interface Committer<Locks> {
  /**
   * Runs one transaction. A ticket shows that the transaction has reached the front of its rows' queues. If `runOne` is
   * given no ticket, it must get one from `enter`. The transaction takes over the locks in `ahead`.
   */
  runOne(transaction: TransactionRun, ticket?: Ticket, ahead?: Locks): Promise<TransactionOutcome>;
  /** Locks rows for a transaction that is not known yet. Resolves to undefined if that fails. */
  lockAhead(rows: readonly RowName[]): Promise<Locks | undefined>;
  /** Removes locks that no transaction has taken over, and then leaves the queue. */
  unlockAhead(locks: Locks, ticket: Ticket): void;
}

/** What a batch that locks in advance needs to know about the batch before it. */
interface Predecessor {
  readonly batch: TransactionBatch;
  readonly size: number;
  readonly startMs: number;
  readonly ended: Promise<TransactionOutcome>;
}

interface Waiting {
  readonly run: TransactionRun;
  readonly end: (fate: Fate | Promise<Fate>) => void;
}

/**
 * How often the deadlines of waiting transactions are checked. A timer per transaction would cost more, because it
 * would far outlive its transaction.
 */
const OVERDUE_MS = 50;

/**
 * The commit delay is at most this share of the time that the previous batch took, and at most MAX_DELAY_MS. That limits
 * what the waiting transactions, and other writers of the locked rows, lose if the awaited clients do not come back.
 */
const DELAY_SHARE = 0.5;
const MAX_DELAY_MS = 10;

export class TransactionBatcher<Locks> {
  private readonly deps: BatcherDeps;
  private readonly committer: Committer<Locks>;
  private readonly queue = new RowQueue<Waiting>();
  /** The queued transactions that have neither started nor timed out. */
  private readonly waiting = new Set<Waiting>();
  private isWatching = false;

  constructor(deps: BatcherDeps, committer: Committer<Locks>) {
    this.deps = deps;
    this.committer = committer;
  }

  /**
   * Queues a transaction for the rows without joining a batch. Resolves to undefined if the rows are not free by the
   * deadline.
   */
  enter(rows: readonly RowName[], deadlineMs: number): Promise<Ticket | undefined> {
    return this.queue.enter(rows, () => this.deps.sleep(deadlineMs - this.deps.nowMs()));
  }

  async run(transaction: TransactionRun): Promise<TransactionOutcome> {
    while (!this.queue.isFree(transaction.rows.keys())) {
      const fate = await this.gather(transaction);
      if (fate !== 'next' && fate !== 'alone') return fate;
      if (this.deps.nowMs() >= transaction.deadlineMs) return 'no-quorum';
      if (fate === 'alone') break;
    }
    return this.committer.runOne(transaction);
  }

  /**
   * Waits until the transaction's rows are free, then runs it in one batch with the transactions that have joined its
   * queue entry meanwhile.
   */
  private gather(run: TransactionRun): Promise<Fate> {
    return new Promise((resolve) => {
      const one: Waiting = { run, end: resolve };
      this.waiting.add(one);
      if (!this.isWatching) void this.endOverdue();
      const entry = this.queue.gather([...run.rows.keys()], one);
      if (entry !== undefined) void entry.reach().then((gathered) => this.begin(gathered, entry));
    });
  }

  /** Fails waiting transactions at their deadlines. The loop runs as long as any transaction waits. */
  private async endOverdue(): Promise<void> {
    this.isWatching = true;
    while (this.waiting.size > 0) {
      await this.deps.sleep(OVERDUE_MS);
      const nowMs = this.deps.nowMs();
      for (const one of this.waiting) {
        if (one.run.deadlineMs > nowMs) continue;
        this.waiting.delete(one);
        one.end('no-quorum');
      }
    }
    this.isWatching = false;
  }

  private begin(gathered: readonly Waiting[], ticket: Ticket, ahead?: Locks): void {
    const { committer, deps } = this;
    const all = gathered.filter((one) => this.waiting.delete(one));
    const [first] = all;
    if (first === undefined) {
      if (ahead === undefined) ticket.leave();
      else committer.unlockAhead(ahead, ticket);
      return;
    }
    // Locks that were taken in advance have not been compared with the versions of WATCH. A batch does that itself.
    if (all.length === 1 && ahead === undefined) {
      first.end(committer.runOne(first.run, ticket));
      return;
    }
    const batch = new TransactionBatch(
      all.map(({ run }) => run),
      deps,
    );
    // Scripts that compute their keys must be known before anything is locked, to find out what to lock.
    const next = batch.run.scouts === true ? undefined : this.queue.reserve(batch.sharedRows, ticket);
    const startMs = deps.nowMs();
    const ended = committer.runOne(batch.run, ticket, ahead);
    for (const { run, end } of all) end(ended.then((outcome) => batch.fateOf(run, outcome)));
    if (next !== undefined) void this.follow({ batch, size: all.length, startMs, ended }, next);
  }

  /** Runs the batch that follows another on its contended rows, and locks them in advance if that one has committed. */
  private async follow({ batch, size, startMs, ended }: Predecessor, entry: Gathering<Waiting>): Promise<void> {
    const { committer, deps } = this;
    await entry.reachFront();
    if (!batch.isCommitted || batch.run.isLeased?.() === true) {
      this.begin(entry.close(), entry);
      return;
    }
    const locking = committer.lockAhead(entry.rows);
    await ended;
    const filled = entry.fill(entry.size + size);
    const delayed = deps.sleep(Math.min(DELAY_SHARE * (deps.nowMs() - startMs), MAX_DELAY_MS));
    const ahead = await locking;
    if (ahead !== undefined) await Promise.race([filled, delayed]);
    this.begin(entry.close(), entry, ahead);
  }
}
