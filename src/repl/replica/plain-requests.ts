/**
 * A shortcut for the two most common requests, which are answered straight from their bytes without allocating objects.
 * It applies the same rule as acceptor.ts and writes the same records as replica-rows.ts;
 * test/repl/replica/plain-requests.test.ts compares the two paths.
 *
 * A request is *plain* if no flush marker has deleted its row, and it is one of these:
 * - A digest READ, which asks only for the version, of a cached row (held-rows.ts).
 * - An ACCEPT that will succeed, of a short string without deadline, lock or siblings. The old row must be absent or
 *   consist only of a head, without entries in a secondary index.
 *
 * For any other request, this class changes no row and leaves the request to the general path (row-requests.ts).
 *
 * Requires: the node may vote on the row's slot.
 */

import { Copier, copyInto, latin1, writeLatin1 } from '../../util/bytes.ts';
import { readU16 } from '../../util/big-endian.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Batch, Found, lookup, type Store } from '../../engine/store.ts';
import { type BallotClock, takesDirect } from '../register/acceptor.ts';
import {
  Head,
  headFlag,
  headLength,
  MAX_INLINE_BYTES,
  readHead,
  rowType,
  writeHead,
} from '../../keyspace/rows/head.ts';
import { type HeldRows, isSelfContained } from './held-rows.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import {
  AcceptPlaces,
  encodeDigest,
  findAccept,
  isDigestRequest,
  nameEndOf,
  nameStartOf,
} from '../register/replica-codec.ts';
import type { OwnProposals } from './own-proposals.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import {
  compareVersions,
  equalVersions,
  readVersionInto,
  type Version,
  type VersionCell,
} from '../../keyspace/versions/version.ts';
import { SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { isIndexable } from '../../keyspace/rows/row-writer.ts';
import { isPlainString, MODIFIED_AT, STATE_HEADER_BYTES } from '../../keyspace/state/row-state.ts';

/** If a row is not cached and its name is longer than this, its request takes the general path (row-requests.ts). */
const MAX_NAME_BYTES = 256;

export class PlainRequests {
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly promises: PromiseTable;
  private readonly remembered: HeldRows;
  private readonly proposals: OwnProposals;
  private readonly clock: BallotClock;
  private readonly batch: Batch;
  private readonly copier = new Copier();
  private readonly places = new AcceptPlaces();
  private readonly head = new Head();
  /** Scratch space for looking up rows that are not cached. */
  private readonly name = new Uint8Array(MAX_NAME_BYTES);
  private readonly found = new Found();
  private readonly stored = new Head();
  private readonly isCopying: () => boolean;
  /**
   * The versions in the current ACCEPT: its ballot, the ballot to promise next, the version of the row's last
   * modification, and the version on which a fast-path write builds.
   */
  private readonly ballot: VersionCell = { stamp: 0, actor: 0 };
  private readonly next: VersionCell = { stamp: 0, actor: 0 };
  private readonly modified: VersionCell = { stamp: 0, actor: 0 };
  private readonly builtOn: VersionCell = { stamp: 0, actor: 0 };
  /**
   * The WAL sequence number that must be durable before the caller sends the answer of the last `digest` or `accept`.
   */
  sequence = 0;

  constructor(options: {
    store: Store;
    state: KeyspaceState;
    promises: PromiseTable;
    remembered: HeldRows;
    proposals: OwnProposals;
    clock: BallotClock;
    /** Whether large collections are being copied to this node (row-copies.ts). */
    isCopying: () => boolean;
  }) {
    this.isCopying = options.isCopying;
    this.store = options.store;
    this.state = options.state;
    this.promises = options.promises;
    this.remembered = options.remembered;
    this.proposals = options.proposals;
    this.clock = options.clock;
    this.batch = options.store.newBatch();
    this.head.type = rowType.STRING;
  }

  /**
   * Returns the encoded answer if bytes[start, end) is a READ that asks only for the version of a cached row. Returns
   * undefined for any other request.
   */
  digest(bytes: Uint8Array, start: number, end: number): Uint8Array | undefined {
    if (!isDigestRequest(bytes, start, end)) return undefined;
    const nameStart = nameStartOf(start);
    const { remembered } = this;
    const at = remembered.records.findBytes(bytes, nameStart, nameEndOf(bytes, start, end));
    if (!remembered.recall(at) || !this.isUnmarked(bytes, nameStart, remembered.head)) return undefined;
    this.sequence = remembered.sequence;
    return encodeDigest(remembered.head.stamp, remembered.head.actor);
  }

  /** Whether the row is an ordinary key (not in the system database) that no flush marker has deleted. */
  private isUnmarked(bytes: Uint8Array, nameStart: number, { stamp, actor }: Head): boolean {
    const { flushMarks, slotMarks } = this.state;
    const database = bytes[nameStart + 2] as number;
    const mark = flushMarks[database] as number;
    if (database === SYSTEM_DATABASE || (mark !== 0 && stamp <= mark)) return false;
    const slot = ((bytes[nameStart] as number) << 8) | (bytes[nameStart + 1] as number);
    return !slotMarks.covers(slot, database, stamp, actor);
  }

  /**
   * Reads the row's head from the store; an absent row reads as deleted, with a zero version. Returns undefined if the
   * row needs the general path.
   */
  private storedHead(bytes: Uint8Array, nameStart: number, nameEnd: number): Head | undefined {
    const { name, found, stored } = this;
    if (nameEnd - nameStart > MAX_NAME_BYTES || this.isCopying()) return undefined;
    try {
      const outcome = this.store.get(name, copyInto(name, 0, bytes, nameStart, nameEnd), found, true);
      if (outcome === lookup.MISS) return undefined;
      stored.reset();
      if (outcome === lookup.FOUND) readHead(stored, found.bytes, found.start, found.end + found.omitted);
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      return undefined;
    }
    return isSelfContained(stored) ? stored : undefined;
  }

  /**
   * Accepts the request in bytes[start, end) if it is an ACCEPT of a short string that needs no special handling; the
   * top of this file has the conditions. Returns false for any other request. Also returns false if the engine refuses
   * the write; the row is then unchanged, but its promise has been raised.
   */
  accept(bytes: Uint8Array, start: number, end: number): boolean {
    const { places } = this;
    if (!findAccept(bytes, start, end, places) || !isShortString(bytes, places.state, end)) return false;
    readVersionInto(this.ballot, bytes, places.ballot);
    readVersionInto(this.next, bytes, places.next);
    if (places.builtOn >= 0) readVersionInto(this.builtOn, bytes, places.builtOn);
    else if (this.proposals.mayHoldBack(readU16(bytes, places.nameStart), this.ballot)) return false;
    return this.take(bytes, bytes, end);
  }

  /** Like `accept`, for the write of a batch that has claimed the row. */
  acceptClaimed(row: RowName, { stamp, actor }: Version, value: Uint8Array): boolean {
    const { places, name, ballot, next } = this;
    if (row.length > MAX_NAME_BYTES || !isShortString(value, 0, value.length)) return false;
    places.nameStart = places.state = 0;
    places.nameEnd = writeLatin1(name, 0, row);
    places.builtOn = -1;
    ballot.stamp = next.stamp = stamp;
    ballot.actor = next.actor = actor;
    return this.take(name, value, value.length);
  }

  /** Decides the current ACCEPT. `places` locates its name in `bytes`, and its state in value[…end). */
  private take(bytes: Uint8Array, value: Uint8Array, end: number): boolean {
    const { places, state, promises, remembered, head, ballot, next, modified } = this;
    const { nameStart, nameEnd } = places;
    const valueStart = places.state + STATE_HEADER_BYTES;
    let at = remembered.records.findBytes(bytes, nameStart, nameEnd);
    const before = remembered.recall(at) ? remembered.head : this.storedHead(bytes, nameStart, nameEnd);
    if (before === undefined || !this.isUnmarked(bytes, nameStart, before)) return false;
    if (state.indexes !== undefined && isIndexable(before.type)) return false;
    const slot = ((bytes[nameStart] as number) << 8) | (bytes[nameStart + 1] as number);
    readVersionInto(modified, value, places.state + MODIFIED_AT);
    if (
      compareVersions(ballot, before) <= 0 ||
      !Number.isSafeInteger(ballot.stamp) ||
      !Number.isSafeInteger(next.stamp) ||
      !Number.isSafeInteger(modified.stamp)
    )
      return false;
    if (places.builtOn >= 0) {
      if (!takesDirect(ballot, this.builtOn, before, promises.reservedAt(at, slot, before))) return false;
    }
    if (promises.isAboveAt(at, slot, ballot) || !this.clock.observe(next.stamp)) return false;
    if (at < 0) at = promises.add(latin1(bytes, nameStart, nameEnd));
    promises.raiseAt(at, slot, next);
    head.stamp = ballot.stamp;
    head.actor = ballot.actor;
    head.modifiedStamp = modified.stamp;
    head.modifiedActor = modified.actor;
    head.flags = before.type === rowType.DELETED ? headFlag.BORN : 0;
    if (!equalVersions(modified, ballot)) head.flags |= headFlag.MODIFIED;
    head.valueEnd = end - valueStart;
    this.putHead(bytes, value, valueStart, end);
    if (before.type === rowType.DELETED) state.order?.putKey(this.batch, bytes, nameStart, nameEnd, true);
    remembered.noteOtherWrites();
    try {
      state.changes?.putString(this.batch, bytes, nameStart, nameEnd, before, head);
      this.sequence = this.store.write(this.batch);
    } catch (thrown) {
      if (!isStorageError(thrown)) throw thrown;
      return false;
    }
    state.counts.sizes?.replace(bytes[nameStart + 2] as number, slot, nameEnd - nameStart, before, head);
    remembered.remember(at, head, this.sequence);
    state.wrote(bytes, nameStart, nameEnd, before.stamp === 0 ? undefined : before, head);
    return true;
  }

  private putHead(bytes: Uint8Array, value: Uint8Array, valueStart: number, valueEnd: number): void {
    const { nameStart, nameEnd } = this.places;
    const { batch, head, copier } = this;
    batch.clear();
    const keyLength = nameEnd - nameStart;
    const offset = batch.reservePut(keyLength, headLength(head.flags, valueEnd - valueStart));
    const target = batch.bytes;
    const headAt = copier.copy(target, offset, bytes, nameStart, nameEnd);
    const valueAt = headAt + headLength(head.flags, 0);
    // A state of its own is copied whole, which needs no view. The head is at least as long as the state's header,
    // and overwrites it.
    if (value === bytes) copier.copy(target, valueAt, value, valueStart, valueEnd);
    else target.set(value, valueAt - STATE_HEADER_BYTES);
    writeHead(target, headAt, head);
  }
}

function isShortString(bytes: Uint8Array, start: number, end: number): boolean {
  return isPlainString(bytes, start, end) && end - start - STATE_HEADER_BYTES <= MAX_INLINE_BYTES;
}
