/**
 * This node's transaction records. A record is a register that holds one transaction's decision. It is reused by one
 * transaction after another, because a register per transaction would leave a tombstone behind for every transaction. A
 * lock names its record by slot and number (`RowLock.lane`).
 *
 * Invariant: a record belongs to one transaction at a time. The caller releases it only when that transaction has
 * aborted, or has committed and written all its rows.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { assert } from '../../util/assert.ts';
import { transactionRecordRow } from '../../keyspace/state/row-lock.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { ReadOutcome } from '../coordinator/row-tasks.ts';

/** The maximum number of transaction records per node. Further transactions wait for a free one. */
const MAX_RECORDS = 1024;

/** At most this many released records are kept for other nodes, so that a dead node cannot use up the pool. */
const MAX_KEPT = MAX_RECORDS / 2;

export interface RecordPoolDeps {
  /** Makes a quorum read. */
  read(row: RowName, deadlineMs: number): Promise<ReadOutcome>;
  /** Picks a slot for a transaction record, preferably one that this node coordinates. */
  homeSlot(): number;
  nowMs(): number;
  sleep(ms: number): Promise<void>;
}

export interface TransactionRecord {
  readonly number: number;
  slot: number;
  /** Whether a read has confirmed that the record holds no decision from before this node last started. */
  isChecked: boolean;
  isInUse: boolean;
}

export class RecordPool {
  private readonly deps: RecordPoolDeps;
  private readonly free: TransactionRecord[] = [];
  private readonly waiting: (() => void)[] = [];
  private created = 0;
  private kept = 0;
  private readonly life = new Lifetime();

  constructor(deps: RecordPoolDeps) {
    this.deps = deps;
  }

  get inUse(): number {
    return this.created - this.free.length - this.kept;
  }

  close(): void {
    this.life.end();
  }

  /**
   * Waits for a free transaction record. Resolves to undefined if none is free by the deadline, or if the pool is
   * closed.
   */
  async take(deadlineMs: number): Promise<TransactionRecord | undefined> {
    const { deps } = this;
    for (;;) {
      const record = this.free.pop();
      if (record !== undefined) {
        record.isInUse = true;
        return record;
      }
      if (this.created < MAX_RECORDS) {
        return { number: this.created++, slot: deps.homeSlot(), isChecked: false, isInUse: true };
      }
      if (deps.nowMs() >= deadlineMs || this.life.isOver) return undefined;
      await Promise.race([
        new Promise<void>((resolve) => this.waiting.push(resolve)),
        deps.sleep(deadlineMs - deps.nowMs()),
      ]);
    }
  }

  /**
   * Checks a transaction record before this process first uses it. The record may hold a decision from before this
   * node's start, which is still needed to resolve locks that remain. Such a record is not overwritten: `record` is
   * pointed at another slot, and checked again. Returns false if the check could not finish by the deadline.
   */
  async checkUnused(record: TransactionRecord, id: Version, deadlineMs: number): Promise<boolean> {
    const { deps } = this;
    while (!record.isChecked) {
      const outcome = await deps.read(transactionRecordRow({ id, slot: record.slot, lane: record.number }), deadlineMs);
      if (outcome.kind !== 'done' || deps.nowMs() >= deadlineMs) return false;
      if (outcome.state === undefined) record.isChecked = true;
      else record.slot = deps.homeSlot();
    }
    return true;
  }

  /** The record is not reused before `keptUntil` resolves. */
  release(record: TransactionRecord, keptUntil?: Promise<unknown>): void {
    assert(record.isInUse, 'a transaction record must be released only once');
    record.isInUse = false;
    if (keptUntil === undefined || this.kept >= MAX_KEPT) {
      this.reuse(record);
      return;
    }
    this.kept++;
    void keptUntil.then(() => {
      this.kept--;
      this.reuse(record);
    });
  }

  private reuse(record: TransactionRecord): void {
    this.free.push(record);
    this.waiting.shift()?.();
  }
}
