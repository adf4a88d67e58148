/**
 * Decides which of this node's transactions run together. A transaction whose rows are free runs immediately and alone.
 * The others queue for their rows (row-queue.ts), and run as a batch once the rows are free (transaction-batch.ts).
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { RowQueue, type Ticket } from './row-queue.ts';
import { type Fate, TransactionBatch } from './transaction-batch.ts';
import type { TransactionOutcome, TransactionRun } from './transaction-run.ts';

interface BatcherDeps {
  nowMs(): number;
  wallMs(): number;
  sleep(ms: number): Promise<void>;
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

export class TransactionBatcher {
  private readonly deps: BatcherDeps;
  private readonly runOne: (transaction: TransactionRun, ticket?: Ticket) => Promise<TransactionOutcome>;
  private readonly queue = new RowQueue<Waiting>();
  /** The queued transactions that have neither started nor timed out. */
  private readonly waiting = new Set<Waiting>();
  private isWatching = false;

  /**
   * `runOne` runs one transaction. A ticket shows that the transaction has reached the front of its rows' queues. If
   * `runOne` is given no ticket, it must get one from `enter`.
   */
  constructor(deps: BatcherDeps, runOne: TransactionBatcher['runOne']) {
    this.deps = deps;
    this.runOne = runOne;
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
    return this.runOne(transaction);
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

  private begin(gathered: readonly Waiting[], ticket: Ticket): void {
    const all = gathered.filter((one) => this.waiting.delete(one));
    const [first] = all;
    if (first === undefined) ticket.leave();
    else if (all.length === 1) first.end(this.runOne(first.run, ticket));
    else {
      const batch = new TransactionBatch(
        all.map(({ run }) => run),
        this.deps,
      );
      const ended = this.runOne(batch.run, ticket);
      for (const { run, end } of all) end(ended.then((outcome) => batch.fateOf(run, outcome)));
    }
  }
}
