/**
 * Decides which transactions of a node run together. One whose rows are free runs at once and by itself. Others gather
 * while they wait for their rows (row-queue.ts), and run as one when these are free (transaction-batch.ts).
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

/** How often, in ms, deadlines are looked at while transactions wait: a timer for each would outlive it by far. */
const OVERDUE_MS = 50;

export class TransactionBatcher {
  private readonly deps: BatcherDeps;
  private readonly runOne: (transaction: TransactionRun, ticket?: Ticket) => Promise<TransactionOutcome>;
  private readonly queue = new RowQueue<Waiting>();
  /** Those that have neither begun nor given up. */
  private readonly waiting = new Set<Waiting>();
  private isWatching = false;

  /** `runOne`: runs one transaction, which has its turn at its rows or has to `enter`. */
  constructor(deps: BatcherDeps, runOne: TransactionBatcher['runOne']) {
    this.deps = deps;
    this.runOne = runOne;
  }

  /** Waits for rows by itself; undefined: until it was too late. */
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

  /** Waits for its rows, and runs with all others that have come meanwhile. */
  private gather(run: TransactionRun): Promise<Fate> {
    return new Promise((resolve) => {
      const one: Waiting = { run, end: resolve };
      this.waiting.add(one);
      if (!this.isWatching) void this.endOverdue();
      const place = this.queue.gather([...run.rows.keys()], one);
      if (place !== undefined) void place.reach().then((gathered) => this.begin(gathered, place));
    });
  }

  /** Runs as long as any transaction waits. */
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
