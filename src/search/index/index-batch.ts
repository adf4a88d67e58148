/** The changes of indexes in one batch. They reach the totals and tails in memory only if the store accepts the batch. */

import { type Bytes, copyInto, EMPTY, equalBytes } from '../../util/bytes.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { RECORD_KEY_AT, recordKey, recordKind, writeRecordKey } from './index-keys.ts';
import { keyHash } from './local-search.ts';
import { total } from './slot-totals.ts';
import type { StoredIndex } from './stored-index.ts';
import { putEntryChanges, type TermsChange } from './entries/terms-record.ts';
import { termCountOf, termsKind, textLengthOf } from './record-header.ts';
import { type KeyChange, keyRecordOf, type LoggedChange, type SegmentSet } from './segments/segment-set.ts';

export type IndexChange = TermsChange & KeyChange;

/** What one key adds to the totals of its slot. */
interface TotalsChange {
  readonly index: StoredIndex;
  readonly slot: number;
  readonly records: number;
  readonly documents: number;
  readonly failures: number;
  readonly entries: number;
  readonly textLength: number;
  readonly keyHash: number;
}

export class IndexBatch {
  /** The work that the large documents of this batch have taken. */
  spent = 0;
  private readonly store: Store;
  private changes: TotalsChange[] = [];
  private logged: [SegmentSet, LoggedChange][] = [];
  /** The written keys that were or are pending, or that a running step of the backfill must leave out. */
  private written: { readonly index: StoredIndex; readonly key: ByteText; readonly isPending: boolean }[] = [];

  constructor(store: Store) {
    this.store = store;
  }

  clear(): void {
    this.spent = 0;
    if (this.logged.length > 0) this.logged = [];
    if (this.changes.length > 0) this.changes = [];
    if (this.written.length > 0) this.written = [];
  }

  /** Replaces a key's record and what that names. The key is then no longer pending. */
  putTerms(batch: Batch, index: StoredIndex, slot: number, change: IndexChange): void {
    const { key, before } = change;
    const wasPending = index.pending.size > 0 && index.pending.has(key);
    if (wasPending) batch.delete(recordKey(index.number, recordKind.PENDING, slot, key));
    if (wasPending || index.changed !== undefined) this.written.push({ index, key, isPending: false });
    const after = this.putContents(batch, index, change);
    if (before === undefined || after === undefined ? before === after : equalBytes(before, after)) return;
    const length = RECORD_KEY_AT + key.length;
    const offset = after === undefined ? batch.reserveDelete(length) : batch.reservePut(length, after.length);
    const at = writeRecordKey(batch.bytes, offset, index.number, recordKind.TERMS, slot, key);
    if (after !== undefined) copyInto(batch.bytes, at, after);
    this.count(index, slot, key, before, after);
  }

  /** Leaves the key's entries as they are, for the backfill to correct. */
  putPending(batch: Batch, index: StoredIndex, slot: number, key: ByteText): void {
    index.pending.set(key, slot);
    this.written.push({ index, key, isPending: true });
    batch.put(recordKey(index.number, recordKind.PENDING, slot, key), EMPTY);
  }

  /** Adds the totals and the unwritten progress of `indexes`, and writes the batch. Throws `EngineError`. */
  write(batch: Batch, indexes: readonly StoredIndex[], frees: boolean): number {
    const { changes } = this;
    for (const change of changes) addToTotals(change, 1);
    let sequence: number;
    try {
      let last: TotalsChange | undefined;
      for (const change of changes) {
        const { index, slot } = change;
        if (slot !== last?.slot || index !== last.index) index.totals.put(batch, index.number, slot);
        last = change;
      }
      for (const index of indexes) if (index.isProgressUnwritten) index.putProgress(batch);
      sequence = this.store.write(batch, frees);
    } catch (error) {
      for (const change of changes) addToTotals(change, -1);
      throw error;
    }
    for (const [segments, change] of this.logged.splice(0)) segments.apply(change);
    for (const index of indexes) index.isProgressUnwritten = false;
    for (const { index, key, isPending } of this.written) {
      if (!isPending) index.pending.delete(key);
      index.changed?.keys.add(key);
    }
    return sequence;
  }

  /** Returns the key's new record. */
  private putContents(batch: Batch, index: StoredIndex, change: IndexChange): Bytes | undefined {
    const { segments } = index;
    const { before, after } = change;
    if (segments === undefined) putEntryChanges(batch, index, change);
    if (segments === undefined || (before ?? after) === undefined) return after;
    const logged = segments.log(batch, change);
    this.logged.push([segments, logged]);
    return after && keyRecordOf(after, logged.serial);
  }

  private count(index: StoredIndex, slot: number, key: ByteText, before?: Bytes, after?: Bytes): void {
    const [was, is] = [before?.[0], after?.[0]];
    const entries = (after === undefined ? 0 : termCountOf(after)) - (before === undefined ? 0 : termCountOf(before));
    const textLength =
      (after === undefined ? 0 : textLengthOf(after)) - (before === undefined ? 0 : textLengthOf(before));
    if (was === is && entries === 0 && textLength === 0) return;
    const documents = Number(is === termsKind.DOCUMENT) - Number(was === termsKind.DOCUMENT);
    this.changes.push({
      index,
      slot,
      records: Number(is !== undefined) - Number(was !== undefined),
      documents,
      failures: Number(is === termsKind.FAILURE) - Number(was === termsKind.FAILURE),
      entries,
      textLength,
      keyHash: documents === 0 ? 0 : documents * keyHash(key),
    });
  }
}

function addToTotals(change: TotalsChange, sign: 1 | -1): void {
  const { slot } = change;
  const { totals } = change.index;
  totals.add(slot, total.RECORDS, sign * change.records);
  totals.add(slot, total.DOCUMENTS, sign * change.documents);
  totals.add(slot, total.FAILURES, sign * change.failures);
  totals.add(slot, total.ENTRIES, sign * change.entries);
  totals.add(slot, total.TEXT_LENGTH, sign * change.textLength);
  totals.add(slot, total.KEY_HASH, sign * change.keyHash);
}
