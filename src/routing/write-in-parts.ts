/**
 * What a transaction *in parts* does beyond an ordinary one (docs/design/long-writes.md). It fetches the large values that
 * its commands read and this node lacks, runs their long changes, and uploads the values that they write. Its deadline
 * moves on for as long as it makes progress.
 */

import { LongWrite } from '../keyspace/cells/long-write.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { Upload } from '../keyspace/state/row-upload.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { Held } from '../repl/register/register-deps.ts';
import type { Writes } from '../repl/transactions/row-op.ts';
import type { InParts } from '../repl/transactions/transaction-run.ts';
import { upload, type UploaderOptions } from '../repl/transactions/uploader.ts';
import type { OwnWrite, RunningWrites } from './running-writes.ts';

/** What a transaction in parts needs from the node. */
export interface TransferDeps extends UploaderOptions {
  readonly keyspace: Keyspace;
  readonly running: RunningWrites;
  nowMs(): number;
  requestTimeoutMs(): number;
  /** Resolves when other commands have run and the store accepts writes. */
  rest(): Promise<void>;
  /**
   * Copies this version of a row, or a newer one, into this node's store. Resolves to true if it has copied elements,
   * and otherwise to false after a short wait. `onPart` is called for each part that arrives. With `isOverdue`, a replica
   * no longer counts on getting the version by itself. Never rejects.
   */
  fetch(row: RowName, version: Version, onPart: () => void, isOverdue: boolean): Promise<boolean>;
  /** Returns the copy of the row that `fetch` has made, or undefined if there is none or it has been discarded. */
  fetched(row: RowName): Held<Uint8Array> | undefined;
}

export const NO_UPLOADS: ReadonlyMap<RowName, Upload> = new Map();

/** The progress of later attempts does not count, so a transaction that keeps losing its locks ends. */
const MAX_PATIENT_ATTEMPTS = 3;

/**
 * Nor do the parts of later fetches of one row. If another transaction has broken the lock and replaced the value, each fetch
 * brings a version that this one cannot use.
 */
const MAX_PATIENT_FETCHES = 10;

/**
 * How long a transaction waits for its lock to reach this node's own replica. One that has just restarted, or has missed a
 * lease's entry, may not get it for seconds, while the key stays locked for the clients of all nodes.
 */
const OWN_REPLICA_MS = 100;

export class WriteInParts implements InParts, OwnWrite {
  /** The large values that the last run of the transaction's commands has written, and that must be uploaded. */
  uploads = NO_UPLOADS;
  /** The long changes of the present attempt. Once its locks are gone, a row may change and keep its modification version. */
  long: LongWrite | undefined = undefined;
  id = ZERO_VERSION;
  readonly slots = new Set<number>();
  progressMs = -Infinity;
  attempts = 0;
  private readonly copied = new Set<RowName>();
  /** When the present attempt first lacked each row. */
  private readonly lackedMs = new Map<RowName, number>();
  /** How many fetches of each row have brought parts in the present attempt. */
  private readonly fetches = new Map<RowName, number>();
  private readonly deps: TransferDeps;
  private readonly lockedAt: ReadonlyMap<RowName, Version>;

  /** `lockedAt` has the version under which the transaction has locked each row. */
  constructor(deps: TransferDeps, lockedAt: ReadonlyMap<RowName, Version>) {
    this.deps = deps;
    this.lockedAt = lockedAt;
  }

  get deadlineMs(): number {
    return this.progressMs + this.deps.requestTimeoutMs();
  }

  begin({ id }: RowLock): void {
    const { keyspace, running } = this.deps;
    this.end();
    this.attempts++;
    this.id = id;
    this.long = new LongWrite({ keyspace, rest: this.rest, lockedAt: (row) => this.lockedAt.get(row) as Version });
    running.begin(this);
  }

  end(hasFailed = true): void {
    this.long?.end();
    this.long = undefined;
    this.slots.clear();
    this.lackedMs.clear();
    this.fetches.clear();
    this.deps.running.end(this, hasFailed);
  }

  readonly noteProgress = (): void => {
    if (this.attempts <= MAX_PATIENT_ATTEMPTS) this.progressMs = this.deps.nowMs();
  };

  locked(row: RowName): void {
    const { size } = this.slots;
    this.slots.add(slotOfRow(row));
    // A transaction that waits for a copy locks the same row again and again.
    if (this.slots.size > size || !this.lockedAt.has(row)) this.noteProgress();
  }

  readonly rest = async (): Promise<void> => {
    this.noteProgress();
    // A fetched copy is dropped if nobody asks for it.
    for (const row of this.copied) this.deps.fetched(row);
    await this.deps.rest();
  };

  fetched(row: RowName): Held<Uint8Array> | undefined {
    return this.deps.fetched(row);
  }

  async fetch(row: RowName): Promise<void> {
    const nowMs = this.deps.nowMs();
    const sinceMs = this.lackedMs.get(row) ?? nowMs;
    this.lackedMs.set(row, sinceMs);
    const version = this.lockedAt.get(row) as Version;
    const earlier = this.fetches.get(row) ?? 0;
    const onPart = (): void => {
      this.fetches.set(row, earlier + 1);
      if (earlier < MAX_PATIENT_FETCHES) this.noteProgress();
    };
    if (await this.deps.fetch(row, version, onPart, nowMs - sinceMs >= OWN_REPLICA_MS)) this.copied.add(row);
  }

  async upload(writes: Writes, { id }: RowLock): Promise<Writes | undefined> {
    if (this.uploads.size === 0) return writes;
    const sources = [...this.uploads].map(([row, each]) => ({ row, scan: each.open(), cells: each.cells }));
    this.uploads = NO_UPLOADS;
    const uploaded = new Map(writes);
    try {
      for (const { row, scan, cells } of sources) {
        const name = { row, id, lockedAt: this.lockedAt.get(row) as Version };
        const value = { state: writes.get(row) as Uint8Array, scan, cells };
        const state = await upload(this.deps, name, value, this.noteProgress);
        if (state === undefined) return undefined;
        uploaded.set(row, state);
      }
    } finally {
      for (const { scan } of sources) scan.close();
    }
    return uploaded;
  }
}
