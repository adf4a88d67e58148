/**
 * Reads and changes the entries of one linked row in a view (keyspace/linked/link-header.ts has the layout). Every
 * change of entries goes through `save`, which keeps the visible value, the log and the header in step with them.
 *
 * Usage: construct it, `load` and `save` elements, and call `seal`. All methods may throw `Miss`.
 *
 * Invariants:
 * - The tag ELEMENT holds exactly the values that the entries of `header.shownKind` show.
 * - Each field or member with a record has one position in the log, and a change moves it to the end.
 * - A local change marks the row as unsent for every peer. A merge marks nothing, so states do not travel in circles.
 */

import { copyOf, EMPTY, equalBytes, pooledBytes, pooledCopy } from '../../util/bytes.ts';
import { ByteReader } from '../../util/byte-cursor.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { PackedElements } from '../../keyspace/cells/element-pack.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT, Elements, keyAfter } from '../../keyspace/cells/elements.ts';
import {
  decodeLinkHeader,
  elementKind,
  type Kind,
  type KindTotal,
  LinkHeader,
  LOG,
  RECORD,
  siblingsOfHeader,
} from '../../keyspace/linked/link-header.ts';
import { type Edits, type EditedElements, NO_CHANGES, type RowEdits } from '../../keyspace/linked/row-edits.ts';
import type { CentreFacts } from '../../keyspace/rows/centre.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { memberOf } from '../../commands/collections/member-key.ts';
import { ORDER, scoreOf, SortedSet } from '../../commands/sorted-sets/sorted-set-row.ts';
import { adoptedEntries, type Entries, garbageAt, isLive, NO_ENTRIES } from './entries.ts';
import { isSingle, removeOfKind, shownValue, SINGLE_KINDS, typeOfKind } from './kinds.ts';
import { encodeRecord, readEntries, toggleDigest } from './record.ts';

/** The entries of a collection with up to this many elements are cut one by one when it is deleted. */
const CUT_ONE_BY_ONE = 128;

/** A row remembers this many deletions that the garbage collector has not passed. A further one extends the newest. */
const MAX_CLEARS = 8;

const STAMP_BYTES = 8;

/** An element as it was loaded. */
export interface LinkedElement {
  readonly kind: Kind;
  readonly key: Uint8Array;
  /** The key of its record. */
  readonly id: Uint8Array;
  readonly entries: Entries;
  readonly hasRecord: boolean;
  readonly position: number;
  /** The stamp of its last change by this centre, or 0. */
  readonly localAt: number;
}

export class LinkedRow {
  readonly view: View;
  readonly row: Row;
  readonly elements: Elements;
  /** What handlers have done to the stored elements. The entries do not reflect that yet. */
  readonly edits: Edits;
  readonly header: LinkHeader;
  readonly centre: CentreFacts;
  /** Whether commands see a change. */
  isSeen = false;
  private localStamp = 0;

  /** `elements` are the row's stored ones. Without them the row starts anew. */
  constructor(view: View, row: Row, elements?: EditedElements, header = new LinkHeader()) {
    this.view = view;
    this.row = row;
    this.centre = view.keyspace.centre.current();
    this.elements = elements ?? new Elements(row, PackedElements.NONE, 0, EMPTY);
    this.edits = elements?.takeEdits() ?? NO_CHANGES;
    this.header = header;
  }

  /** Opens a row that is stored in the linked format. */
  static open(view: View, row: Row): LinkedRow {
    const stored = view.storedElements(row);
    return new LinkedRow(view, row, stored, decodeLinkHeader(stored.storedMeta));
  }

  /** The stamp of this view's local changes. Asking for it marks the row as unsent. */
  get stamp(): number {
    if (this.localStamp !== 0) return this.localStamp;
    const { header, view, centre } = this;
    const stamp = Math.max(view.keyspace.newVersion(view.nowMs).stamp, header.clock + 1, centre.floor + 1);
    header.clock = header.changedAt = this.localStamp = stamp;
    for (const peer of centre.peers) {
      if (header.markOf(peer) === undefined) header.marks.push({ peer, since: stamp, sentUpTo: header.position });
    }
    return stamp;
  }

  /** Whether some element other than the deadline has a value. */
  get hasValues(): boolean {
    return this.header.kinds.some(({ kind, count }) => count > 0 && kind !== elementKind.DEADLINE);
  }

  totalOf(kind: Kind): KindTotal {
    const { kinds } = this.header;
    let total = kinds.find((each) => each.kind === kind);
    if (total === undefined) kinds.push((total = { kind, count: 0, newest: 0 }));
    return total;
  }

  load(kind: Kind, key: Uint8Array = EMPTY): LinkedElement {
    return this.loadWith(kind, key, kind === this.header.shownKind ? this.elements.get(ELEMENT, key) : undefined);
  }

  /** Like `load`, for an element whose visible value a handler has changed already. `shown` is its earlier value. */
  loadWith(kind: Kind, key: Uint8Array, shown: Uint8Array | undefined): LinkedElement {
    const { header } = this;
    const id = pooledBytes(1 + key.length);
    id[0] = kind;
    id.set(key, 1);
    const record = this.elements.get(RECORD, id);
    if (record === undefined) {
      const isAdopted = header.adoptedAt !== 0 && shown !== undefined;
      const entries = isAdopted ? adoptedEntries(this.centre.id, header.adoptedAt, shown) : NO_ENTRIES;
      return { kind, key, id, entries, hasRecord: false, position: 0, localAt: 0 };
    }
    const from = new ByteReader(record);
    const position = from.u64();
    let localAt = from.u64();
    let entries = readEntries(from, kind === elementKind.SIBLINGS ? header.siblings : shown);
    const clear = isSingle(kind) ? undefined : header.clears.find((each) => position <= each.position);
    if (clear !== undefined && entries.some(isLive)) {
      entries = removeOfKind(kind, entries, clear.at);
      localAt = clear.at;
    }
    return { kind, key, id, entries, hasRecord: true, position, localAt };
  }

  /** Like `load`, for the key of a record. */
  loadId(id: Uint8Array): LinkedElement {
    return this.load(id[0] as Kind, id.subarray(1));
  }

  /**
   * Replaces the element's entries. `isLocal` says that this centre has changed them. Requires: the element was loaded
   * after the last change of its record.
   */
  save(element: LinkedElement, entries: Entries, isLocal: boolean): void {
    const { kind, key, id, hasRecord } = element;
    const { header } = this;
    const isAdopted = !hasRecord && element.entries.length > 0;
    const localAt = isLocal || isAdopted ? this.stamp : element.localAt;
    const value = shownValue(kind, entries);
    if (kind === elementKind.DEADLINE) this.setDeadline(value);
    else if (value !== undefined && !this.hasValues) header.shownKind = kind;
    this.totalOf(kind).count += Number(value !== undefined) - Number(element.entries.some(isLive));
    if (hasRecord) toggleDigest(header, id, element.entries);
    toggleDigest(header, id, entries);
    const isShown = kind === header.shownKind;
    this.putRecord(element, entries, localAt, isShown ? value : undefined);
    if (isShown) this.show(kind, key, value);
    // KV.GET also shows the values that GET does not.
    if (kind === elementKind.SIBLINGS) this.isSeen = true;
  }

  /** Cuts all entries of the element. */
  remove(element: LinkedElement): void {
    const { kind, entries } = element;
    if (entries.some(isLive)) this.save(element, removeOfKind(kind, entries, this.stamp), true);
  }

  /**
   * Cuts all entries of the row, as DEL does, at a cost that does not grow with a large collection. It skips the single
   * elements of the kinds `kept`, because the caller is about to overwrite them.
   */
  clear(kept: readonly Kind[] = []): void {
    const { header } = this;
    const live = header.kinds.filter(({ count }) => count > 0);
    for (const kind of SINGLE_KINDS) {
      if (!kept.includes(kind) && live.some((total) => total.kind === kind)) this.remove(this.load(kind));
    }
    const collections = live.filter(({ kind }) => !isSingle(kind));
    if (collections.some(({ kind, count }) => kind !== header.shownKind || count > CUT_ONE_BY_ONE))
      this.clearLog(collections);
    else if (collections.length > 0)
      for (const key of this.keysOf(ELEMENT)) this.remove(this.load(header.shownKind as Kind, key));
    header.adoptedAt = 0;
  }

  /** Notes in the header that all records in the log are cut. Their cuts are sent and collected in slices. */
  private clearLog(collections: readonly KindTotal[]): void {
    const { header, stamp } = this;
    const alreadyCut = header.clears.at(-1)?.position ?? 0;
    if (header.clears.length === MAX_CLEARS) header.clears.pop();
    header.clears.push({ position: header.position, at: stamp });
    for (const mark of header.marks) mark.sentUpTo = Math.min(mark.sentUpTo, alreadyCut);
    this.noteGarbage(stamp, alreadyCut);
    for (const total of collections) total.count = 0;
    header.digestHigh = header.digestLow = 0;
    for (const kind of SINGLE_KINDS) {
      const { id, entries } = this.load(kind);
      toggleDigest(header, id, entries);
    }
    if (!isSingle(header.shownKind)) for (const tag of [ELEMENT, ORDER]) dropTag(this.elements, tag);
    this.isSeen = true;
  }

  /** Records that a collection which was written before its policy consists of this centre's writes at that stamp. */
  beginAdoption(kind: Kind, count: number, stamp: number): void {
    const { header } = this;
    header.shownKind = kind;
    header.adoptedAt = header.clock = stamp;
    Object.assign(this.totalOf(kind), { count, newest: stamp });
  }

  /** Gives records to the next `most` elements of a collection that is being converted. */
  adopt(most: number): void {
    const { header } = this;
    if (header.adoptedAt === 0) return;
    const keys = this.keysOf(ELEMENT, { lower: header.adoptFrom }, most);
    for (const key of keys) {
      const element = this.load(header.shownKind as Kind, key);
      if (!element.hasRecord) this.save(element, element.entries, true);
    }
    if (keys.length < most) header.adoptedAt = 0;
    else header.adoptFrom = keyAfter(keys.at(-1) as Uint8Array);
  }

  /**
   * Shows the kind with the newest write, among those that have values. If that is another kind than before, it rewrites
   * all elements of both, and calls `hidden` for those that commands no longer see.
   */
  chooseKind(hidden: (element: LinkedElement) => void): void {
    const { header } = this;
    const [winner] = header.kinds
      .filter(({ kind, count }) => count > 0 && kind !== elementKind.DEADLINE)
      .sort((a, b) => b.newest - a.newest || b.kind - a.kind);
    if (winner === undefined || winner.kind === header.shownKind) return;
    this.adopt(Infinity);
    for (const key of this.keysOf(ELEMENT)) {
      const element = this.load(header.shownKind as Kind, key);
      hidden(element);
      this.elements.replace(RECORD, element.id, encodeRecord(element.position, element.localAt, element.entries));
      this.show(element.kind, key, undefined);
    }
    header.shownKind = winner.kind;
    for (const id of this.keysOf(RECORD, {
      lower: Uint8Array.of(winner.kind),
      upper: Uint8Array.of(winner.kind + 1),
    })) {
      const { kind, key, entries } = this.loadId(id);
      this.show(kind, key, shownValue(kind, entries));
    }
  }

  /** Returns up to `most` positions of the log after `after`, each with the key of its record. */
  logAfter(after: number, most: number): { readonly position: number; readonly id: Uint8Array }[] {
    const found: { position: number; id: Uint8Array }[] = [];
    if (after >= this.header.position) return found;
    this.elements.each(LOG, { lower: stampBytes(after + 1) }, (key, id) => {
      return found.push({ position: readStamp(key, 0), id: pooledCopy(id) }) < most;
    });
    return found;
  }

  /** Replaces a record with one that has lost wholly cut entries. Unlike `save`, it keeps its position in the log. */
  shrink({ kind, key, id, position, localAt }: LinkedElement, entries: Entries): void {
    const { elements } = this;
    if (entries.length > 0) {
      const shown = kind === this.header.shownKind ? elements.get(ELEMENT, key) : undefined;
      elements.replace(RECORD, id, encodeRecord(position, localAt, entries, shown));
      return;
    }
    elements.drop(RECORD, id);
    if (!isSingle(kind)) elements.drop(LOG, stampBytes(position));
  }

  /** Stages the row. One that has no entries and nothing to send becomes an ordinary tombstone. */
  seal(): void {
    const { row, header, view } = this;
    const link = row.link as RowEdits;
    const { hasValues } = this;
    const { linkedKeys } = view.keyspace;
    if (linkedKeys.covers(row.head, row.headLength)) header.epoch = linkedKeys.epoch;
    const isEmpty = !hasValues && header.digest === 0 && header.garbageAt === 0 && header.marks.length === 0;
    const { deadlineMs } = header;
    const isVisible = hasValues && (deadlineMs === 0 || deadlineMs > view.expiryMs);
    this.elements.meta = header.encode();
    row.isSeen = this.isSeen || isVisible !== row.live;
    row.live = isVisible;
    row.type = isVisible ? typeOfKind(header.shownKind as Kind) : rowType.DELETED;
    row.expiresAtMs = isVisible ? deadlineMs : 0;
    row.elements = isEmpty ? undefined : this.elements;
    // The tombstone keeps the causal context for the pending writes of this centre's nodes.
    row.siblings = isEmpty ? siblingsOfHeader(header, false) : undefined;
    row.value = row.emptied = undefined;
    row.isWrittenAhead = false;
    link.isSealed = true;
  }

  private putRecord(element: LinkedElement, entries: Entries, localAt: number, shown: Uint8Array | undefined): void {
    const { elements, header } = this;
    const { kind, id, hasRecord } = element;
    let position = 0;
    if (!isSingle(kind)) {
      if (hasRecord) elements.drop(LOG, stampBytes(element.position));
      // The log starts at a stamp, so that a late receipt for an earlier row with this key confirms none of it.
      if (header.position === 0) header.position = this.view.keyspace.newVersion(this.view.nowMs).stamp;
      position = ++header.position;
      elements.add(LOG, stampBytes(position), id);
    }
    const cutAt = garbageAt(entries);
    if (cutAt !== 0) this.noteGarbage(cutAt, isSingle(kind) ? header.position : position - 1);
    if (kind === elementKind.SIBLINGS) header.siblings = entries[0]?.value ?? EMPTY;
    const record = encodeRecord(position, localAt, entries, kind === elementKind.SIBLINGS ? header.siblings : shown);
    if (hasRecord) elements.replace(RECORD, id, record);
    else elements.add(RECORD, id, record);
  }

  /** Notes that there is garbage for a floor of `at`, after this position in the log. */
  private noteGarbage(at: number, after: number): void {
    const { header } = this;
    const isFirst = header.garbageAt === 0;
    header.garbageAt = isFirst ? at : Math.min(header.garbageAt, at);
    header.garbageAfter = isFirst ? after : Math.min(header.garbageAfter, after);
  }

  private setDeadline(value: Uint8Array | undefined): void {
    const deadlineMs = value?.length === STAMP_BYTES ? readStamp(value, 0) : 0;
    if (deadlineMs !== this.header.deadlineMs) this.isSeen = true;
    this.header.deadlineMs = deadlineMs;
  }

  private show(kind: Kind, key: Uint8Array, value: Uint8Array | undefined): void {
    const { elements } = this;
    const old = elements.get(ELEMENT, key);
    if (old === undefined || value === undefined ? old === value : equalBytes(old, value)) return;
    this.isSeen = true;
    if (kind === elementKind.SCORE) {
      if (value === undefined) new SortedSet(elements).remove(memberOf(key));
      else new SortedSet(elements).put(memberOf(key), scoreOf(value));
    } else if (value === undefined) elements.drop(ELEMENT, key);
    else if (old === undefined) elements.add(ELEMENT, key, pooledCopy(value));
    else elements.replace(ELEMENT, key, pooledCopy(value));
  }

  private keysOf(tag: number, range: TagRange = {}, most = Infinity): Uint8Array[] {
    return keysOf(this.elements, tag, range, most);
  }
}

export function stampBytes(stamp: number): Uint8Array {
  const bytes = pooledBytes(STAMP_BYTES);
  writeStamp(bytes, 0, stamp);
  return bytes;
}

/** Returns copies of the first `most` keys in a range. */
export function keysOf(elements: Elements, tag: number, range: TagRange = {}, most = Infinity): Uint8Array[] {
  const keys: Uint8Array[] = [];
  elements.each(tag, range, (key) => keys.push(copyOf(key)) < most);
  return keys;
}

/** Deletes all elements of a tag, with one range delete if they are in cells. */
export function dropTag(elements: Elements, tag: number): void {
  if (!(elements.base instanceof CellElements)) {
    for (const key of keysOf(elements, tag)) elements.drop(tag, key);
    return;
  }
  const [last] = keysOf(elements, tag, { reverse: true }, 1);
  if (last !== undefined) elements.dropRange({ tag, lower: EMPTY, upper: keyAfter(last) }, elements.count);
}
