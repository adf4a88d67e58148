/**
 * Fetches and uploads the values of one transaction that are too large for one message (large-values.ts). It fetches
 * the values that the commands read and this node lacks, and uploads the values that they write.
 */

import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { Upload } from '../keyspace/state/row-upload.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { Held } from '../repl/register/register-deps.ts';
import type { Writes } from '../repl/transactions/row-op.ts';
import type { InParts } from '../repl/transactions/transaction-run.ts';
import { upload, type UploaderOptions } from '../repl/transactions/uploader.ts';
import { LockedWork } from './long-work.ts';

/** What fetching and uploading large values needs from the node. */
export interface TransferDeps extends UploaderOptions {
  nowMs(): number;
  /**
   * Copies this version of a row, or a newer one, into this node's store. Resolves to true if it has copied elements,
   * and otherwise to false after a short wait. Never rejects.
   */
  fetch(row: RowName, version: Version): Promise<boolean>;
  /** Returns the copy of the row that `fetch` has made, or undefined if there is none or it has been discarded. */
  fetched(row: RowName): Held<Uint8Array> | undefined;
}

export const NO_UPLOADS: ReadonlyMap<RowName, Upload> = new Map();

export class ValueTransfers implements InParts {
  readonly longWork: LockedWork;
  /** The large values that the last run of the transaction's commands has written, and that must be uploaded. */
  uploads = NO_UPLOADS;
  private transfersMs = 0;
  private readonly deps: TransferDeps;
  private readonly lockedAt: ReadonlyMap<RowName, Version>;

  /** `lockedAt` has the version under which the transaction has locked each row. */
  constructor(deps: TransferDeps, lockedAt: ReadonlyMap<RowName, Version>) {
    this.deps = deps;
    this.lockedAt = lockedAt;
    this.longWork = new LockedWork(deps.env.timers, () => deps.nowMs());
  }

  get spentMs(): number {
    return this.transfersMs + this.longWork.spentMs;
  }

  fetched(row: RowName): Held<Uint8Array> | undefined {
    return this.deps.fetched(row);
  }

  async fetch(row: RowName): Promise<void> {
    const startMs = this.deps.nowMs();
    if (await this.deps.fetch(row, this.lockedAt.get(row) as Version)) this.transfersMs += this.deps.nowMs() - startMs;
  }

  async upload(writes: Writes, { id }: RowLock): Promise<Writes | undefined> {
    const { deps } = this;
    const startMs = deps.nowMs();
    const scans = [...this.uploads].map(([row, open]) => ({ row, scan: open() }));
    this.uploads = NO_UPLOADS;
    const uploaded = new Map(writes);
    try {
      for (const { row, scan } of scans) {
        const name = { row, id, lockedAt: this.lockedAt.get(row) as Version };
        const state = await upload(deps, name, writes.get(row) as Uint8Array, scan);
        if (state === undefined) return undefined;
        uploaded.set(row, state);
      }
    } finally {
      for (const { scan } of scans) scan.close();
    }
    this.transfersMs += deps.nowMs() - startMs;
    return uploaded;
  }
}
