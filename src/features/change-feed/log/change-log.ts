/**
 * The change log of one node: which of its rows have changed, in the order of their arrival (docs/design/changes.md).
 *
 * Invariants:
 * - An entry is in the batch of its row, and its position is above every stamp that this node's clock has issued
 *   before.
 * - Above `floor`, and above the position since which a prefix is recorded, no entry of that prefix is missing.
 */

import { wire } from '../../../util/wire.ts';
import { isStorageError } from '../../../engine/engine-error.ts';
import { type Batch, lookup, type Store } from '../../../engine/store.ts';
import { minOf } from '../../../util/arrays.ts';
import { type Bytes, latin1 } from '../../../util/bytes.ts';
import type { Head } from '../../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../../keyspace/rows/keyspace-state.ts';
import { readNow } from '../../../keyspace/rows/read-now.ts';
import {
  databaseOfHead,
  escapedPrefix,
  hasPrefix,
  localKey,
  slotOfHead,
  SYSTEM_DATABASE,
} from '../../../keyspace/rows/row-key.ts';
import { isMarkRow } from '../../../keyspace/rows/row-name.ts';
import type { ChangeHook, WrittenRow } from '../../../keyspace/rows/row-writer.ts';
import type { Hlc } from '../../../keyspace/versions/hlc.ts';
import { entryKey, entryKind, EntryWriter, readEntry, type StoredEntry } from './change-entry.ts';
import { detailsOf, FUNCTIONS_ROW } from './row-details.ts';
import { changedElements, hasSameModification, kindOfChange } from './row-change.ts';

/** Above all positions. */
export const NEVER = Number.MAX_SAFE_INTEGER;

const STATE_KEY = localKey('change-log');

const logState = wire.struct({
  prefixes: wire.list(wire.struct({ prefix: wire.name, since: wire.u64 })),
  /** Entries up to this position may be missing. */
  floor: wire.u64,
  /** The last position at which some slot had only one replica, or NEVER while one has. */
  soleUntil: wire.u64,
  /** The position since which the log has all that followers need. It is missing while there are none. */
  followedSince: wire.optional(wire.u64),
});
type LogState = ReturnType<typeof logState.decode>;

/** Trimmed entries that are skipped per tick, which takes about a millisecond. */
const MAX_PASSED = 10_000;

/** Both bounds are exclusive. */
interface Positions {
  readonly after?: number;
  readonly before?: number;
  readonly reverse?: boolean;
}

/** What a log is to record: the keys of some prefixes for consumers, and all keys with their details for followers. */
export interface Recording {
  readonly prefixes: readonly string[];
  readonly isFollowed: boolean;
}

export class ChangeLog implements ChangeHook {
  stored: LogState = { prefixes: [], floor: 0, soleUntil: 0, followedSince: undefined };
  /** A row that a bulk copy brings gets no entry if it was last written before this stamp. */
  copiesSince = 0;
  /** Entries above this position were made since the node started. */
  loadedUpTo = 0;
  private escaped: readonly Uint8Array[] = [];
  private readonly writer = new EntryWriter();
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly hlc: Hlc;

  constructor(store: Store, state: KeyspaceState, hlc: Hlc) {
    this.store = store;
    this.state = state;
    this.hlc = hlc;
  }

  /** The `offset` of the next entry. */
  get endOffset(): number {
    return this.writer.offset;
  }

  private get isFollowed(): boolean {
    return this.stored.followedSince !== undefined;
  }

  /** Must be called before any row is written. */
  async load(): Promise<void> {
    this.loadedUpTo = this.hlc.newest;
    const bytes = await readNow(this.store, STATE_KEY);
    if (bytes === undefined) return;
    this.adopt(logState.decode(bytes));
    const last = await this.find({ reverse: true });
    this.writer.offset = last === undefined ? 0 : last.offset + last.bytes;
  }

  /** Returns the position since which all keys with this prefix are recorded, or NEVER. */
  sinceOf(wanted: string): number {
    return minOf(
      this.stored.prefixes.flatMap(({ prefix, since }) => (wanted.startsWith(prefix) ? [since] : [])),
      NEVER,
    );
  }

  /** Records what is wanted from now on. `isSole` says whether some slot has only one replica. Throws `EngineError`. */
  follow({ prefixes: wanted, isFollowed }: Recording, isSole: boolean): void {
    const { stored } = this;
    const wasSole = stored.soleUntil === NEVER;
    const isOff = wanted.length === 0 && !isFollowed;
    const isSame =
      isFollowed === this.isFollowed &&
      wanted.length === stored.prefixes.length &&
      stored.prefixes.every(({ prefix }) => wanted.includes(prefix));
    if (isSame && (isSole === wasSole || isOff)) return;
    const now = this.hlc.next();
    const prefixes = wanted.map((prefix) => ({ prefix, since: Math.min(now, this.sinceOf(prefix)) }));
    const soleUntil = isSole ? NEVER : Math.min(now, stored.soleUntil);
    const followedSince = isFollowed ? (stored.followedSince ?? now) : undefined;
    this.save({ ...stored, prefixes, soleUntil, followedSince }, isOff ? now : undefined);
  }

  /** Deletes the entries up to a position. Throws `EngineError`. */
  trim(upTo: number): void {
    this.save({ ...this.stored, floor: Math.max(upTo, this.stored.floor) }, upTo);
  }

  markIncomplete(): void {
    this.save({ ...this.stored, floor: this.hlc.next() });
  }

  putRow(batch: Batch, row: WrittenRow, isCopy: boolean): void {
    const { key, keyLength, before, after } = row;
    if (databaseOfHead(key) === SYSTEM_DATABASE) {
      if (!hasSameModification(before, after)) this.putSystemRow(batch, key, 0, keyLength, before);
      return;
    }
    if (!this.records(key, 0, keyLength) || (isCopy && after.stamp < this.copiesSince)) return;
    const position = this.hlc.next();
    const wallMs = this.hlc.wallMsOf(position);
    const elements = changedElements(row, wallMs);
    const kind = kindOfChange(row, elements, wallMs);
    if (kind !== undefined) this.putChange(batch, row, { position, kind, elements });
    const details = this.isFollowed ? detailsOf(row, kind, elements) : undefined;
    if (details === undefined) return;
    this.writer
      .describe(details.kind, after.type, after.modifiedStamp, details.elements)
      .put(batch, this.hlc.next(), key, 0, keyLength);
  }

  private putChange(
    batch: Batch,
    { key, keyLength, wasLive, after }: WrittenRow,
    { position, kind, elements }: { position: number; kind: number; elements: readonly Bytes[] | undefined },
  ): void {
    // A lock on a flushed key writes a tombstone with the version of the flush marker.
    if (
      kind === entryKind.DELETED &&
      !wasLive &&
      this.state.isFlushed(databaseOfHead(key), slotOfHead(key), after.modifiedStamp, after.modifiedActor)
    )
      return;
    this.writer.describe(kind, after.type, after.modifiedStamp, elements).put(batch, position, key, 0, keyLength);
  }

  putString(batch: Batch, head: Bytes, start: number, end: number, before: Head, after: Head): void {
    if (before.type === after.type && hasSameModification(before, after)) return;
    if (head[start + 2] === SYSTEM_DATABASE) this.putSystemRow(batch, head, start, end, before);
    else if (this.records(head, start, end)) {
      this.writer
        .describe(entryKind.WHOLE, after.type, after.modifiedStamp)
        .put(batch, this.hlc.next(), head, start, end);
    }
  }

  private putSystemRow(batch: Batch, head: Bytes, start: number, end: number, before: Head): void {
    const row = latin1(head, start, end);
    if (isMarkRow(row)) this.writer.describe(entryKind.MARKERS, 0, before.modifiedStamp);
    else if (this.isFollowed && row === FUNCTIONS_ROW) this.writer.describe(entryKind.REWRITTEN, 0, 0);
    else return;
    this.writer.put(batch, this.hlc.next(), head, start, end);
  }

  putFlush(batch: Batch, databases: ReadonlySet<number>, stamp: number): void {
    const used = Uint8Array.from(databases).filter((database) => this.state.counts.total(database) > 0);
    this.writer.describe(entryKind.FLUSH, 0, stamp).put(batch, this.hlc.next(), used, 0, used.length);
  }

  noteEviction(head: Bytes): void {
    if (!this.records(head, 0, head.length)) return;
    const batch = this.store.newBatch();
    try {
      this.writer.describe(entryKind.EVICTED, 0, NEVER).put(batch, this.hlc.next(), head, 0, head.length);
      this.store.write(batch);
    } catch (error) {
      // The deletion has its own entries, and this one only names the cause.
      if (!isStorageError(error)) throw error;
    }
  }

  /** Visits the entries that exist now, until `visit` returns false. Rejects with an `EngineError`. */
  async walk(
    { after = 0, before = NEVER, reverse = false }: Positions,
    visit: (entry: StoredEntry) => boolean,
  ): Promise<void> {
    if (after + 1 >= before) return;
    const cursor = this.store.cursor({
      lower: entryKey(after + 1),
      upper: entryKey(before),
      reverse,
      mostPassed: MAX_PASSED,
    });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else if (!visit(readEntry(cursor.key, cursor.value))) return;
      }
    } finally {
      cursor.close();
    }
  }

  /** Returns the first entry that `walk` would visit. */
  async find(positions: Positions): Promise<StoredEntry | undefined> {
    let found: StoredEntry | undefined;
    await this.walk(positions, (entry) => {
      found = entry;
      return false;
    });
    return found;
  }

  /** Whether the log has an entry at this position, or may have trimmed one. Rejects with an `EngineError`. */
  async hasHad(position: number): Promise<boolean> {
    return (await readNow(this.store, entryKey(position))) !== undefined || position <= this.stored.floor;
  }

  private records(head: Bytes, start: number, end: number): boolean {
    if (this.isFollowed) return true;
    for (const prefix of this.escaped) if (hasPrefix(head, end, prefix, start)) return true;
    return false;
  }

  private save(next: LogState, trimmedUpTo?: number): void {
    const batch = this.store.newBatch();
    if (trimmedUpTo !== undefined) batch.deleteRange(entryKey(0), entryKey(trimmedUpTo + 1));
    batch.put(STATE_KEY, logState.encode(next));
    this.store.write(batch, true);
    this.adopt(next);
  }

  private adopt(next: LogState): void {
    this.stored = next;
    this.escaped = next.prefixes.map(({ prefix }) => escapedPrefix(prefix));
    this.state.changes = next.prefixes.length === 0 && !this.isFollowed ? undefined : this;
  }
}
